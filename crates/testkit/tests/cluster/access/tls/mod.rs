//! Certificates, the Unix socket, logging in from another host, and abuse of the API's port.

mod certificates;
mod hostile;
mod laptop;
mod removal;
mod socket;

use anyhow::ensure;
use testkit::{Folder, Process, Shell, rerun_in_own_network, wait_until};

use crate::support::PATIENCE;

fn is_long() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// Runs a scenario with its own network, processes and mounts.
fn isolated(name: &str, body: impl FnOnce(&Folder) -> anyhow::Result<()>) -> anyhow::Result<()> {
    if !rerun_in_own_network()? {
        Folder::scenario(name, body);
    }
    Ok(())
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
