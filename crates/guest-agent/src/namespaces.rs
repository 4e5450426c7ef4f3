//! Lets the program be process 1, although the agent is the guest's init. Commands and health checks join the program's
//! namespaces, so that they see its process numbers and mounts.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::Arc;

use rustix::thread::move_into_link_name_space;

use crate::children::Child;
use crate::{program, setup, sys};

/// The PID and mount namespaces of a new process.
#[derive(Clone, Copy)]
pub enum Namespaces {
    OfAgent,
    New,
    OfProcess(i32),
}

impl Namespaces {
    pub fn of_program() -> Namespaces {
        if setup::current().is_some_and(|setup| setup.pid_1.is_some()) { Namespaces::New } else { Namespaces::OfAgent }
    }

    pub fn of_command() -> Namespaces {
        program::namespace_leader().map_or(Namespaces::OfAgent, Namespaces::OfProcess)
    }

    /// `finish` adds the steps that give up the right to change namespaces.
    pub fn spawn(self, mut command: Command, finish: impl FnOnce(&mut Command) + Send) -> io::Result<Arc<Child>> {
        let start = move || {
            match self {
                Namespaces::OfAgent => {}
                Namespaces::New => sys::in_new_namespaces(&mut command)?,
                Namespaces::OfProcess(pid) => {
                    move_into_link_name_space(File::open(format!("/proc/{pid}/ns/pid"))?.as_fd(), None)?;
                    sys::in_mount_namespace(&mut command, File::open(format!("/proc/{pid}/ns/mnt"))?)?;
                }
            }
            finish(&mut command);
            Child::spawn(command)
        };
        if matches!(self, Namespaces::OfAgent) {
            return start();
        }
        // A PID namespace applies to all later children of a thread.
        std::thread::scope(|scope| {
            std::thread::Builder::new()
                .spawn_scoped(scope, start)?
                .join()
                .map_err(|_| io::Error::other("the start panicked"))?
        })
    }
}
