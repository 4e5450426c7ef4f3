//! Certificates, the Unix socket, logging in from another host, and abuse of the API's port.

mod certificates;
mod hostile;
mod laptop;
mod removal;
mod socket;

use anyhow::ensure;
use testkit::{Process, Shell, wait_until};

use crate::support::{PATIENCE, isolated};

fn is_long() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// A script that runs on, once it has said `expect`.
fn background(shell: &Shell, name: &str, script: &str, expect: &str) -> anyhow::Result<Process> {
    let process = shell.start(name, script)?;
    wait_until(PATIENCE, script, || {
        ensure!(process.output().contains(expect), "it says {:?}", process.output());
        Ok(())
    })?;
    Ok(process)
}
