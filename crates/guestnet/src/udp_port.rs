//! The socket of a published UDP port. Unlike a TCP listener, it can only give up its port by being closed.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::sync::Notify;

const UNPRIVILEGED_FROM: &str = "/proc/sys/net/ipv4/ip_unprivileged_port_start";

pub(crate) struct UdpPort {
    pub address: SocketAddr,
    /// A shim that has given up its privileges could not bind it again.
    pub is_privileged: bool,
    socket: Mutex<Socket>,
    reopened: Notify,
}

enum Socket {
    Closed,
    /// Not yet known to the runtime.
    Bound(std::net::UdpSocket),
    Registered(UdpSocket),
}

impl UdpPort {
    /// Needs no runtime.
    pub fn bind(address: SocketAddr) -> io::Result<UdpPort> {
        let socket = std::net::UdpSocket::bind(address)?;
        let address = socket.local_addr()?;
        let first = std::fs::read_to_string(UNPRIVILEGED_FROM).ok().and_then(|text| text.trim().parse().ok());
        let is_privileged = address.port() < first.unwrap_or(1_024);
        Ok(UdpPort { address, is_privileged, socket: Mutex::new(Socket::Bound(socket)), reopened: Notify::new() })
    }

    pub fn close(&self) {
        *self.socket.lock() = Socket::Closed;
    }

    pub fn reopen(&self) -> io::Result<()> {
        *self.socket.lock() = Socket::Bound(std::net::UdpSocket::bind(self.address)?);
        self.reopened.notify_one();
        Ok(())
    }

    /// Like any datagram, it may be lost.
    pub fn send(&self, data: &[u8], to: SocketAddr) {
        if let Socket::Registered(socket) = &*self.socket.lock() {
            let _ = socket.try_send_to(data, to);
        }
    }

    /// The length and sender of the next datagram. For one task only.
    pub async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut buffer = ReadBuf::new(buffer);
        loop {
            tokio::select! {
                from = poll_fn(|context| self.poll(context, &mut buffer)) => return Ok((buffer.filled().len(), from?)),
                () = self.reopened.notified() => {}
            }
        }
    }

    fn poll(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<SocketAddr>> {
        let mut socket = self.socket.lock();
        if let Socket::Bound(bound) = &*socket {
            bound.set_nonblocking(true)?;
            *socket = Socket::Registered(UdpSocket::from_std(bound.try_clone()?)?);
        }
        match &*socket {
            Socket::Registered(socket) => socket.poll_recv_from(context, buffer),
            _ => Poll::Pending,
        }
    }
}
