//! The calls of web consoles, balancers and lag exporters.

use anyhow::ensure;
use testkit::{Folder, Java, Process};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::java;

#[test]
fn a_console_shows_and_changes_everything() {
    Folder::scenario("console", |folder| {
        let brokers = Brokers::start(folder, &[])?;
        let mut command = Java { jars: java()?.jars.join("3.9") }.light_command("Console");
        let mut console = Process::start(command.arg(brokers.bootstrap()), "console", folder.path())?;
        ensure!(console.wait(2 * LIMIT)?.status.success(), "{}", console.last_words());
        Ok(())
    });
}
