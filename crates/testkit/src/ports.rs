//! Ports for the nodes under test.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};

/// Below the range that the kernel gives to outgoing connections, so that none of those takes a node's port while the
/// node is down. `muster dev` and `muster demo` take spare ports from 26,000 up.
const PORTS: Range<u32> = 12_000..24_000;

/// A port that no socket of this network uses, TCP or UDP, and that this process did not give out before.
///
/// The kernel's tables are read instead of binding the port for a try: a process that another test starts at that
/// moment inherits the socket of such a try until it executes its program, and holds the port against its owner.
///
/// # Errors
/// If there is none left.
pub fn free_port() -> anyhow::Result<u16> {
    free_row(1)
}

/// The first of so many such ports in a row: for a program that takes the ports behind those that it is told, too.
///
/// # Errors
/// If there is none left.
pub fn free_row(length: u16) -> anyhow::Result<u16> {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let ports = own_ports()?;
    let count = ports.end - ports.start;
    // Test processes that share a range begin at different places.
    let start = std::process::id().wrapping_mul(2_654_435_761) % count;
    let used = used_ports()?;
    loop {
        let next = GIVEN.fetch_add(length.into(), Ordering::Relaxed);
        ensure!(next + u32::from(length) <= count, "no {length} free ports in a row are left in {ports:?}");
        let first = u16::try_from(ports.start + (start + next) % count)?;
        if u32::from(first + length) <= ports.end && used.range(first..first + length).next().is_none() {
            return Ok(first);
        }
    }
}

/// The ports that this process may use. `cargo xtask test` gives each test a range of its own, as `FIRST..END`.
fn own_ports() -> anyhow::Result<Range<u32>> {
    let Ok(text) = std::env::var("TEST_PORTS") else { return Ok(PORTS) };
    let parsed = text.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    parsed.filter(|ports| !ports.is_empty()).with_context(|| format!("TEST_PORTS is {text:?}, not FIRST..END"))
}

/// The local ports of all sockets in the network of this thread.
fn used_ports() -> anyhow::Result<BTreeSet<u16>> {
    Ok(sockets(&["tcp", "tcp6", "udp", "udp6"])?.iter().map(|socket| socket.port).collect())
}

/// The local ports of the TCP connections that a process has to port `to`.
pub(crate) fn source_ports(pid: u32, to: u16) -> anyhow::Result<BTreeSet<u16>> {
    // A process that has ended has no files.
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let files: BTreeSet<PathBuf> = files.filter_map(|file| std::fs::read_link(file.path()).ok()).collect();
    let is_wanted = |socket: &Socket| socket.remote_port == to && files.contains(&socket.file);
    Ok(sockets(&["tcp", "tcp6"])?.into_iter().filter(is_wanted).map(|socket| socket.port).collect())
}

struct Socket {
    port: u16,
    remote_port: u16,
    /// What a file descriptor of it links to.
    file: PathBuf,
}

/// The sockets in these tables of the network of this thread, proc(5).
fn sockets(tables: &[&str]) -> anyhow::Result<Vec<Socket>> {
    let mut sockets = Vec::new();
    for table in tables {
        let path = format!("/proc/thread-self/net/{table}");
        let text = match std::fs::read_to_string(&path) {
            // A machine without IPv6 has half of the tables.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            read => read.with_context(|| format!("cannot read {path}"))?,
        };
        // `  sl  local_address rem_address ...`, an address is `0100007F:2383`, and the tenth field is the inode.
        sockets.extend(text.lines().skip(1).filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let port = |at: usize| u16::from_str_radix(fields.get(at)?.rsplit_once(':')?.1, 16).ok();
            Some(Socket { port: port(1)?, remote_port: port(2)?, file: format!("socket:[{}]", fields.get(9)?).into() })
        }));
    }
    Ok(sockets)
}

/// Whether nothing accepts connections at `address`.
#[must_use]
pub fn tcp_is_closed(address: SocketAddr) -> bool {
    TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_err()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn ports_with_a_socket_are_used() -> anyhow::Result<()> {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let (tcp, udp) = (TcpListener::bind(any)?, UdpSocket::bind(any)?);
        let used = used_ports()?;
        assert!(used.contains(&tcp.local_addr()?.port()) && used.contains(&udp.local_addr()?.port()), "{used:?}");
        Ok(())
    }

    #[test]
    fn ports_are_given_out_once() {
        let ports: BTreeSet<_> = (0..50).map(|_| free_port().expect("ports are free")).collect();
        assert_eq!(ports.len(), 50);
        assert!(ports.iter().all(|port| tcp_is_closed(SocketAddr::from(([127, 0, 0, 1], *port)))));
    }
}
