//! Processes that are never left behind.
//!
//! ```text
//! guard ── lab ── test command or nodes ── whatever they start
//! ```
//!
//! Guard and lab are both subreapers: a process that detaches itself, as `peer` nodes do, becomes their child. Whichever
//! of the two outlives the other kills all its children. If both are killed at once, the kernel kills the lab's.

mod children;
pub(crate) mod output;
mod sys;
mod tree;

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};

use rpc::OpError;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

pub(crate) use self::children::{Child, Children};
pub(crate) use self::tree::descendants;
use crate::{RunDirectory, cannot};

/// Runs the process of a lab, and cleans up if it crashes. Gives its exit code.
///
/// # Errors
/// If it cannot be started, or is killed.
pub async fn guard(lab: Command, directory: &RunDirectory) -> Result<u8, OpError> {
    let mut signals = StopSignals::catch().map_err(cannot("catch signals"))?;
    let children = Children::adopt().map_err(cannot("adopt processes"))?;
    let lab = children.spawn(lab, Signal::TERM)?;
    let status = loop {
        tokio::select! {
            status = lab.ended() => break status,
            signal = signals.next() => lab.signal(signal),
        }
    };
    if status.code().is_some() {
        return Ok(exit_code(status));
    }
    children.kill_all();
    directory.clean_up();
    Err(OpError::failed_precondition(format!("muster's helper process ended ({status}); all nodes were stopped")))
}

/// Starts a process that outlives this one and its terminal. Its outputs are pipes.
///
/// # Errors
/// If it cannot be started.
pub fn start_detached(mut command: Command) -> io::Result<std::process::Child> {
    sys::in_own_session(&mut command);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

/// As a shell reports it.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)) as u8
}

pub(crate) struct StopSignals([unix::Signal; 2]);

impl StopSignals {
    pub fn catch() -> io::Result<StopSignals> {
        Ok(StopSignals([unix::signal(SignalKind::interrupt())?, unix::signal(SignalKind::terminate())?]))
    }

    pub async fn next(&mut self) -> Signal {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
        }
    }
}
