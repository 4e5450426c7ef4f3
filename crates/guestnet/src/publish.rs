//! Published ports: sockets of the host that lead to the guest.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use compute::{Protocol, PublishedPort};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::limits::INBOUND_CONNECTIONS_MAX;
use crate::packet::PAYLOAD_BYTES_MAX;
use crate::udp_port::UdpPort;

/// After an error such as too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Somebody who uses a published port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Client {
    pub address: SocketAddr,
    pub host: SocketAddr,
    pub guest_port: u16,
}

pub(crate) enum Arrival {
    Connection(Client, TcpStream, OwnedSemaphorePermit),
    Datagram(Client, Arc<UdpPort>, Vec<u8>),
    /// A client of an app, through the daemon.
    Tunnel(Client, Protocol, tokio::net::UnixStream, OwnedSemaphorePermit),
    /// The daemon announces a move.
    Departure(tokio::net::UnixStream),
}

pub(crate) enum Listener {
    Tcp(PublishedPort, std::net::TcpListener),
    Udp(PublishedPort, Arc<UdpPort>),
}

impl Listener {
    pub fn bind(port: &PublishedPort) -> io::Result<Listener> {
        let bind = || match port.protocol {
            Protocol::Tcp => {
                let listener = std::net::TcpListener::bind(port.host)?;
                rustix::net::listen(&listener, INBOUND_CONNECTIONS_MAX as i32)?;
                listener.set_nonblocking(true).map(|()| Listener::Tcp(port.clone(), listener))
            }
            Protocol::Udp => UdpPort::bind(port.host).map(|socket| Listener::Udp(port.clone(), socket.into())),
        };
        bind().map_err(|error| io::Error::new(error.kind(), format!("cannot publish {port}: {}", bind_problem(&error))))
    }
}

/// Why a port cannot be bound, and what to do about it.
#[must_use]
pub fn bind_problem(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "the port is in use on this host; free it or choose another one".into(),
        io::ErrorKind::AddrNotAvailable => "this host has no such address; use 0.0.0.0 for all it has".into(),
        io::ErrorKind::PermissionDenied => "ports below 1024 need CAP_NET_BIND_SERVICE; choose a higher one".into(),
        _ => error.to_string(),
    }
}

/// The published ports that a network gives up while its guest is paused: all but privileged UDP ports.
#[derive(Default)]
pub struct Ports {
    tcp: Vec<std::net::TcpListener>,
    udp: Vec<Arc<UdpPort>>,
}

impl Ports {
    pub(crate) fn of(listeners: &[Listener]) -> io::Result<Ports> {
        let mut ports = Ports::default();
        for listener in listeners {
            match listener {
                Listener::Tcp(_, socket) => ports.tcp.push(socket.try_clone()?),
                Listener::Udp(_, socket) if socket.is_privileged => {}
                Listener::Udp(_, socket) => ports.udp.push(socket.clone()),
            }
        }
        Ok(ports)
    }

    /// Stops listening while `pause` blocks the network's only thread: clients are refused, and another VM can have the
    /// ports. TCP sockets stay bound, so listening again needs no privileges.
    ///
    /// # Errors
    /// If a port was taken meanwhile.
    pub fn closed_during(&self, pause: impl FnOnce()) -> io::Result<()> {
        self.tcp.iter().try_for_each(|socket| rustix::net::shutdown(socket, rustix::net::Shutdown::Read))?;
        self.udp.iter().for_each(|socket| socket.close());
        pause();
        self.reopen().map_err(|error| io::Error::other(format!("cannot publish a port again after a pause: {error}")))
    }

    /// Gives up the ports for good. The connections that were accepted go on.
    pub(crate) fn close(&self) {
        for socket in &self.tcp {
            // It fails only if the socket does not listen.
            let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Read);
        }
        self.udp.iter().for_each(|socket| socket.close());
    }

    fn reopen(&self) -> io::Result<()> {
        self.tcp.iter().try_for_each(|socket| rustix::net::listen(socket, INBOUND_CONNECTIONS_MAX as i32))?;
        self.udp.iter().try_for_each(|socket| socket.reopen())
    }
}

pub(crate) fn serve(
    listeners: Vec<Listener>,
    arrivals: &mpsc::Sender<Arrival>,
    tasks: &mut JoinSet<()>,
) -> io::Result<()> {
    let places = Arc::new(Semaphore::new(INBOUND_CONNECTIONS_MAX));
    for listener in listeners {
        let arrivals = arrivals.clone();
        match listener {
            Listener::Tcp(port, socket) => {
                tasks.spawn(accept(port, TcpListener::from_std(socket)?, places.clone(), arrivals))
            }
            Listener::Udp(port, socket) => tasks.spawn(receive(port, socket, arrivals)),
        };
    }
    Ok(())
}

async fn accept(port: PublishedPort, listener: TcpListener, places: Arc<Semaphore>, arrivals: mpsc::Sender<Arrival>) {
    loop {
        let Ok((stream, address)) = listener.accept().await else {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        };
        let Ok(place) = places.clone().acquire_owned().await else { return };
        let client = Client { address, host: port.host, guest_port: port.guest };
        if arrivals.send(Arrival::Connection(client, stream, place)).await.is_err() {
            return;
        }
    }
}

async fn receive(port: PublishedPort, socket: Arc<UdpPort>, arrivals: mpsc::Sender<Arrival>) {
    let mut buffer = vec![0; PAYLOAD_BYTES_MAX];
    loop {
        let Ok((length, address)) = socket.receive(&mut buffer).await else {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        };
        let client = Client { address, host: port.host, guest_port: port.guest };
        if arrivals.send(Arrival::Datagram(client, socket.clone(), buffer[..length].to_vec())).await.is_err() {
            return;
        }
    }
}
