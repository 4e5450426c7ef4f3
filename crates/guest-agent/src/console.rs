//! A root shell on the serial console, started when somebody enters a line there.

use std::io;

use guest_protocol::Process;
use rustix::event::PollFlags;
use rustix::fs::{Mode, OFlags};
use rustix::termios::{QueueSelector, tcflush};

use crate::namespaces::Namespaces;
use crate::spawn::spawn;
use crate::{power, streams};

pub fn offer_shell() {
    while !power::is_shutting_down() {
        if let Err(error) = session() {
            return say!("the console takes no input: {error}");
        }
    }
}

fn session() -> io::Result<()> {
    // The line stays unread, for the shell.
    streams::is_ready(&io::stdin(), PollFlags::IN, None);
    // /dev/console cannot be a controlling terminal, so Ctrl-C would not work there.
    let terminal = rustix::fs::open("/dev/ttyS0", OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    let shell = Process { user: "0".into(), ..Process::default() };
    match spawn(&shell, [terminal.try_clone()?, terminal.try_clone()?, terminal], Namespaces::OfAgent) {
        Ok(child) => drop(child.wait()),
        Err(exit) => say!("{}", exit.reason),
    }
    Ok(tcflush(io::stdin(), QueueSelector::IFlush)?)
}
