//! What has to happen between fork and exec.
#![allow(unsafe_code)]

use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal, setsid};

/// Has the kernel signal the child when the calling thread ends.
pub(super) fn signal_at_our_end(command: &mut Command, signal: Signal) {
    let parent = getpid();
    // SAFETY: the closure only makes system calls, and does not allocate.
    unsafe {
        command.pre_exec(move || {
            set_parent_process_death_signal(Some(signal))?;
            if getppid() == Some(parent) { Ok(()) } else { Err(rustix::io::Errno::SRCH.into()) }
        });
    }
}

/// Neither Ctrl-C nor the end of the terminal reaches the child.
pub(super) fn in_own_session(command: &mut Command) {
    // SAFETY: the closure makes one system call, and does not allocate.
    unsafe { command.pre_exec(|| Ok(setsid().map(drop)?)) };
}
