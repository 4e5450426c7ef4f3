//! What daemon and shim say to each other: JSON objects, one per line.
//!
//! A shim lives as long as its guest, so daemons of all later releases must understand it. Fields may be added, and both
//! sides ignore those that they do not know. Any other change needs a new [`VERSION`].

use std::ffi::OsString;
use std::io;

use rustix::net::{SendFlags, send};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

pub(super) const VERSION: u32 = 1;
const LINE_BYTES_MAX: usize = 1 << 20;

/// What a new shim is to run. It is sent once, by a daemon of the same binary, so it may change freely.
#[derive(Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) program: OsString,
    pub(crate) arguments: Vec<OsString>,
    pub(crate) network: guestnet::Config,
    /// The user and group id that the shim changes to.
    pub(crate) user: Option<u32>,
    /// Huge pages speed up the memory of a guest. That of a clone is a file, so they would only inflate the hypervisor.
    pub(crate) huge_pages: bool,
    /// How many replicated volumes the guest has.
    pub(crate) exports: usize,
}

/// The answer to a [`Plan`]: the hypervisor's process id, or why there is none.
pub(super) type Spawned = Result<u32, String>;

/// From the daemon: how long the guest may run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "lease", rename_all = "snake_case")]
pub(super) enum Lease {
    Unlimited,
    /// A point in time, so that a message which is delayed grants no more.
    Until {
        boottime_ns: u64,
    },
}

/// From the shim: to each daemon that connects, and whenever it changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) version: u32,
    pub(super) paused: bool,
    /// On CLOCK_BOOTTIME. None if the lease is unlimited.
    pub(super) deadline_ns: Option<u64>,
}

/// One end of a connection.
pub(super) struct Connection {
    stream: BufReader<UnixStream>,
    line: Vec<u8>,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Connection {
        Connection { stream: BufReader::new(stream), line: Vec::new() }
    }

    /// The next message. Dropping the future loses nothing.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let room = LINE_BYTES_MAX.saturating_sub(self.line.len()) as u64;
        (&mut self.stream).take(room).read_until(b'\n', &mut self.line).await?;
        if !self.line.ends_with(b"\n") {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(serde_json::from_slice(&std::mem::take(&mut self.line))?)
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.stream.write_all(&encode(message)?).await
    }

    /// Fails instead of waiting for the other side to read; the connection is then useless.
    pub(super) fn send_now(&self, message: &impl Serialize) -> io::Result<()> {
        let line = encode(message)?;
        let sent = send(self.stream.get_ref(), &line, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?;
        if sent == line.len() { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_stays_as_it_is() {
        assert_eq!(encode(&Lease::Unlimited).unwrap(), b"{\"lease\":\"unlimited\"}\n");
        assert_eq!(encode(&Lease::Until { boottime_ns: 7 }).unwrap(), b"{\"lease\":\"until\",\"boottime_ns\":7}\n");
        let status = encode(&Status { version: 1, paused: true, deadline_ns: Some(7) }).unwrap();
        assert_eq!(status, b"{\"version\":1,\"paused\":true,\"deadline_ns\":7}\n");
    }

    #[tokio::test]
    async fn new_fields_are_ignored_and_garbage_grants_nothing() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let said = b"{\"lease\":\"until\",\"boottime_ns\":7,\"new\":1}\n{}\n{\"lease\":\"unlimited\"}";
        theirs.write_all(said).await.unwrap();
        drop(theirs);
        let mut connection = Connection::new(ours);
        assert_eq!(connection.receive::<Lease>().await.unwrap(), Lease::Until { boottime_ns: 7 });
        assert!(connection.receive::<Lease>().await.is_err());
        assert!(connection.receive::<Lease>().await.is_err(), "the line has no end");
    }
}
