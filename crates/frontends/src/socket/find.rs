//! The client's end: from the TCP address of an API to its socket.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use super::PREFIX;

/// The flag of a listening socket in /proc/net/unix, and its state in /proc/net/tcp.
const UNIX_LISTENS: &str = "00010000";
const TCP_LISTENS: &str = "0A";

/// A connection to the node that a TCP connection to `api` would reach, if that node is on this host.
#[must_use]
pub fn connect(api: SocketAddr) -> Option<UnixStream> {
    let mut candidates = sockets().into_iter().filter(|(listener, _)| reaches(api, *listener));
    let stream = candidates.find_map(|(_, name)| open(&name).ok().filter(|stream| is_genuine(stream, api)))?;
    stream.set_nonblocking(false).ok().map(|()| stream)
}

/// The TCP addresses of the APIs in this network namespace, as their sockets claim.
#[must_use]
pub fn local_apis() -> Vec<SocketAddr> {
    sockets().into_iter().map(|(api, _)| api).collect()
}

/// The address at which this host reaches the API of the process `pid`.
#[must_use]
pub fn api_of(pid: i32) -> Option<SocketAddr> {
    let listens = |name: &str| open(name).and_then(|stream| owner(&stream)).is_ok_and(|it| it.pid() == Some(pid));
    let (api, _) = sockets().into_iter().find(|(_, name)| listens(name))?;
    Some(if api.ip().is_unspecified() { ([127, 0, 0, 1], api.port()).into() } else { api })
}

fn table(name: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(format!("/proc/self/net/{name}")).unwrap_or_default()).into_owned()
}

fn sockets() -> Vec<(SocketAddr, String)> {
    let socket = |line: &str| {
        let name = line.split_once(" @").filter(|(columns, _)| columns.contains(UNIX_LISTENS))?.1;
        Some((name.strip_prefix(PREFIX)?.split('/').next()?.parse().ok()?, name.to_owned()))
    };
    table("unix").lines().filter_map(socket).collect()
}

fn reaches(target: SocketAddr, listener: SocketAddr) -> bool {
    let wildcard = listener.ip().is_unspecified() && (listener.is_ipv6() || target.is_ipv4());
    target.port() == listener.port() && (target.ip() == listener.ip() || wildcard) && is_this_host(target)
}

/// Binding would not tell, because hosts may allow it for any address.
fn is_this_host(target: SocketAddr) -> bool {
    target.ip().is_loopback() || source_towards(target) == Some(target.ip())
}

/// The address from which this host reaches `target`. Asks the routing table; nothing is sent.
#[must_use]
pub fn source_towards(target: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(target).and_then(|()| socket.local_addr()).ok().map(|source| source.ip())
}

/// Does not wait for a listener whose queue is full.
fn open(name: &str) -> io::Result<UnixStream> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    rustix::net::connect(&socket, &SocketAddrUnix::new_abstract_name(name.as_bytes())?)?;
    Ok(socket.into())
}

/// Whether the socket's owner could read the request anyway: root, this user, or the owner of the TCP port.
fn is_genuine(stream: &UnixStream, api: SocketAddr) -> bool {
    let Ok(owner) = owner(stream).map(|owner| owner.uid()) else { return false };
    if owner == 0 || owner == rustix::process::geteuid().as_raw() {
        return true;
    }
    // IPv4 first: a listener on [::] gets IPv4 connections only if there is no other.
    let port = |name| table(name).lines().filter_map(tcp_listener).find(|(listener, _)| reaches(api, *listener));
    port("tcp").or_else(|| port("tcp6")).is_some_and(|(_, uid)| uid == owner)
}

/// Through tokio, because rustix cannot represent the process id 0, which a peer in another PID namespace has.
fn owner(stream: &UnixStream) -> io::Result<tokio::net::unix::UCred> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let peer = stream.try_clone().and_then(|stream| tokio::net::UnixStream::from_std(stream)?.peer_cred());
    drop(entered);
    runtime.shutdown_background();
    peer
}

/// The address and owner in a line of /proc/net/tcp or tcp6, which show addresses as 32-bit words in the host's byte order.
fn tcp_listener(line: &str) -> Option<(SocketAddr, u32)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, TCP_LISTENS, _, _, _, uid, ..] = columns[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let address = match address.len() {
        8 => IpAddr::from(word(0)?),
        _ => IpAddr::from(<[u8; 16]>::try_from([word(0)?, word(8)?, word(16)?, word(24)?].concat()).ok()?),
    };
    Some((SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?), uid.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_of_a_port_is_read_from_proc() {
        let read = |local: &str, state: &str| tcp_listener(&format!(" 0: {local} 0:0 {state} 0:0 0:0 0   998  0 104"));
        assert_eq!(read("0100007F:1CE8", "0A"), Some(("127.0.0.1:7400".parse().unwrap(), 998)));
        assert_eq!(read("00000000000000000000000001000000:1CE8", "0A"), Some(("[::1]:7400".parse().unwrap(), 998)));
        assert_eq!(read("0100007F:1CE8", "01"), None);
    }

    #[tokio::test]
    async fn a_socket_is_found_even_if_its_name_was_taken() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let api = port.local_addr().unwrap();
        assert!(connect(api).is_none());
        let (first, _second) = (crate::socket::bind(api).unwrap(), crate::socket::bind(api).unwrap());
        drop(first);
        assert!(connect(api).is_some());
    }
}
