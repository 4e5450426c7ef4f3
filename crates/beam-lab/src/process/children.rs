//! All children of this process, started or adopted.
//!
//! Needs a runtime with one thread: no child is then reaped between the check that it runs and a signal to its pid.

use std::collections::HashMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use parking_lot::Mutex;
use rpc::OpError;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait, waitpid};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::{sys, tree};
use crate::cannot;

type Started = HashMap<Pid, watch::Sender<Option<ExitStatus>>>;

pub(crate) struct Children {
    started: Mutex<Started>,
    /// Those of a shell that has `exec`ed this program. They are not ours to kill.
    inherited: Vec<Pid>,
}

pub(crate) struct Child {
    pub pid: Pid,
    status: watch::Receiver<Option<ExitStatus>>,
}

impl Children {
    /// From now on, this process adopts orphaned descendants, and reaps every child.
    pub fn adopt() -> io::Result<Arc<Children>> {
        set_child_subreaper(Some(getpid()))?;
        let mut ended = signal(SignalKind::child())?;
        let children = Arc::new(Children { started: Mutex::default(), inherited: tree::children() });
        let reaper = children.clone();
        tokio::spawn(async move {
            while ended.recv().await.is_some() {
                while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
                    if let Some(waiting) = reaper.started.lock().remove(&pid) {
                        waiting.send_replace(Some(ExitStatus::from_raw(status.as_raw())));
                    }
                }
            }
        });
        Ok(children)
    }

    /// The child gets the signal `at_our_end` however this process ends.
    pub fn spawn(&self, mut command: Command, at_our_end: Signal) -> Result<Child, OpError> {
        sys::signal_at_our_end(&mut command, at_our_end);
        let child = command.spawn().map_err(cannot(format!("run {:?}", command.get_program())));
        let pid = Pid::from_child(&child.map_err(|error| error.hint("check that it is installed and on the PATH"))?);
        let (sender, status) = watch::channel(None);
        self.started.lock().insert(pid, sender);
        Ok(Child { pid, status })
    }

    /// Kills generation after generation: the children of those killed become ours. Returns when all are gone.
    pub fn kill_all(&self) {
        loop {
            let mut killed = tree::children();
            killed.retain(|pid| !self.inherited.contains(pid) && kill_process(*pid, Signal::KILL).is_ok());
            if killed.is_empty() {
                return;
            }
            for pid in killed {
                let _ = waitpid(Some(pid), WaitOptions::empty());
            }
        }
    }
}

impl Child {
    pub fn is_running(&self) -> bool {
        self.status.borrow().is_none()
    }

    pub fn signal(&self, signal: Signal) {
        if self.is_running() {
            let _ = kill_process(self.pid, signal);
        }
    }

    pub async fn ended(&self) -> ExitStatus {
        let status = self.status.clone().wait_for(Option::is_some).await.ok().and_then(|status| *status);
        status.expect("the reaper keeps the sender until it has sent the status")
    }
}
