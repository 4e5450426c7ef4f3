//! Shows what a command prints, and keeps a copy.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::thread::JoinHandle;

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{OptionalActions, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize};

use crate::limits::CHUNK_BYTES;

/// An output for a child that is copied to `shown` and `log`. The thread ends when the last writer has closed it.
pub(crate) fn tee(shown: impl AsFd, log: &File) -> io::Result<(OwnedFd, JoinHandle<()>)> {
    let (mut shown, mut log) = (File::from(shown.as_fd().try_clone_to_owned()?), log.try_clone()?);
    let (reader, writer) = match shown.is_terminal().then(|| terminal_like(&shown)) {
        Some(Ok(ends)) => ends,
        _ => io::pipe().map(|(reader, writer)| (reader.into(), writer.into()))?,
    };
    let copy = move || {
        let (mut reader, mut buffer) = (File::from(reader), vec![0; CHUNK_BYTES]);
        while let Ok(length @ 1..) = reader.read(&mut buffer) {
            // Either is still useful if the other fails.
            let _ = log.write_all(&buffer[..length]);
            let _ = shown.write_all(&buffer[..length]);
        }
    };
    Ok((writer, std::thread::Builder::new().name("output".into()).spawn(copy)?))
}

/// A pseudo-terminal that passes bytes unchanged. With a pipe, test runners would drop their colours.
fn terminal_like(real: &File) -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let reader = openpt(flags)?;
    unlockpt(&reader)?;
    let writer = ioctl_tiocgptpeer(&reader, flags)?;
    let mut modes = tcgetattr(&writer)?;
    modes.make_raw();
    tcsetattr(&writer, OptionalActions::Now, &modes)?;
    tcsetwinsize(&writer, tcgetwinsize(real)?)?;
    Ok((reader, writer))
}
