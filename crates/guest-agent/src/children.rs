//! Child processes. One thread collects them all, because PID 1 also inherits every orphan.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use guest_protocol::Exit;
use rustix::event::{EventfdFlags, eventfd};
use rustix::io::Errno;
use rustix::process::{WaitId, WaitIdOptions, WaitOptions, WaitStatus, wait, waitid};

use crate::sys;
use crate::threads::Monitor;

/// Ends the reason of a failure that followed a kill for lack of memory.
pub const OUT_OF_MEMORY: &str = " after the guest ran out of memory; give the VM more with --memory-mib";

static CHILDREN: Monitor<Children> = Monitor::new(Children { started: Vec::new(), any: false });

struct Children {
    started: Vec<Arc<Child>>,
    /// Orphans count too.
    any: bool,
}

/// The leader of a process group.
pub struct Child {
    pid: i32,
    /// The count of [`oom_kills`] when it was started.
    oom_kills_before: u64,
    exit: Monitor<Option<Exit>>,
    /// Readable once it has exited.
    pub exited: OwnedFd,
}

impl Child {
    pub fn spawn(mut command: std::process::Command) -> io::Result<Arc<Child>> {
        let exited = eventfd(0, EventfdFlags::CLOEXEC)?;
        let oom_kills_before = oom_kills();
        // Under the lock, so that it is not collected before it is listed.
        CHILDREN.update(|children| {
            let child = Arc::new(Child {
                pid: command.spawn()?.id().cast_signed(),
                oom_kills_before,
                exit: Monitor::new(None),
                exited,
            });
            children.started.push(Arc::clone(&child));
            children.any = true;
            Ok(child)
        })
    }

    pub fn wait(&self) -> Exit {
        self.exit.wait(Option::is_some).clone().expect("it was waited for")
    }

    pub fn wait_at_most(&self, limit: Duration) -> Option<Exit> {
        self.exit.wait_at_most(limit, Option::is_some).clone()
    }

    pub fn running_pid(&self) -> Option<i32> {
        self.exit.lock().is_none().then_some(self.pid)
    }

    pub fn signal(&self, signal: i32) {
        if self.exit.lock().is_none() {
            sys::kill(self.pid, signal);
        }
    }

    pub fn signal_group(&self, signal: i32) {
        if self.exit.lock().is_none() {
            sys::kill(-self.pid, signal);
        }
    }
}

/// Collects children forever.
pub fn reap() {
    loop {
        drop(CHILDREN.wait(|children| children.any));
        let _ = waitid(WaitId::All, WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        CHILDREN.update(|children| match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) => {
                for child in children.started.extract_if(.., |child| child.pid == pid.as_raw_nonzero().get()) {
                    child.exit.update(|exit| *exit = Some(exit_of(status, child.oom_kills_before)));
                    let _ = rustix::io::write(&child.exited, &1u64.to_ne_bytes());
                }
            }
            Err(Errno::CHILD) => children.any = false,
            _ => {}
        });
    }
}

/// Signals every other process of the guest and waits for them. Only for PID 1.
pub fn end_all(signal: i32, limit: Duration) {
    assert!(crate::is_init(), "only init ends all processes");
    sys::kill(-1, signal);
    drop(CHILDREN.wait_at_most(limit, |children| !children.any));
}

fn exit_of(status: WaitStatus, oom_kills_before: u64) -> Exit {
    let code = status.exit_status().unwrap_or(1);
    let mut exit = match status.terminating_signal() {
        Some(signal) => Exit { code: 128 + signal, reason: format!("was killed by signal {signal}") },
        None => Exit { code, reason: format!("exited with code {code}") },
    };
    // The victim may have been a child of the process, which then fails with a code of its own.
    if exit.code != 0 && oom_kills() > oom_kills_before {
        exit.reason += OUT_OF_MEMORY;
    }
    exit
}

/// How many processes the kernel has killed for lack of memory.
fn oom_kills() -> u64 {
    let counters = std::fs::read_to_string("/proc/vmstat").unwrap_or_default();
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok()).unwrap_or(0)
}
