//! Connections along a [`Route`], for ureq, which has neither Unix sockets nor pinned authorities.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::RecvFlags;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use tls::limits::TLS_HANDSHAKE_TIMEOUT;
use tls::{ClientStream, ConnectError, Trust};
use ureq::unversioned::transport::{Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport};

use super::route::{Channel, Route};
use crate::login::store;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

trait Duplex: Read + Write + Send + Sync {}
impl<T: Read + Write + Send + Sync> Duplex for T {}

pub(crate) struct Connection {
    /// What `stream` runs over.
    socket: OwnedFd,
    stream: Box<dyn Duplex>,
    buffers: LazyBuffers,
}

impl Connector for Route {
    type Out = Connection;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Connection>, ureq::Error> {
        let (socket, stream) = self.open(&details.addrs)?;
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Connection { socket, stream, buffers }))
    }
}

impl Route {
    fn open(&self, targets: &[SocketAddr]) -> io::Result<(OwnedFd, Box<dyn Duplex>)> {
        match &self.channel {
            Channel::SocketFile(path) => plain(UnixStream::connect(path)?),
            Channel::Plain => {
                if let Some(stream) = targets.iter().copied().find_map(frontends::socket::connect) {
                    return plain(stream);
                }
                let stream = dial(targets)?;
                if self.authorization.is_some() && !stream.peer_addr()?.ip().is_loopback() {
                    return Err(io::Error::other("a token is not sent to another host without TLS: use https://"));
                }
                plain(stream)
            }
            Channel::Tls(trust) => {
                let stream = handshake(trust, &self.address, targets)?;
                if self.stored {
                    store::follow_rotation(trust, &tls::offered_authorities(&stream));
                }
                Ok((stream.sock.try_clone()?.into(), Box::new(stream)))
            }
        }
    }
}

fn plain(stream: impl Duplex + AsFd + 'static) -> io::Result<(OwnedFd, Box<dyn Duplex>)> {
    Ok((stream.as_fd().try_clone_to_owned()?, Box::new(stream)))
}

fn dial(targets: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut outcome = Err(io::Error::other("its name does not resolve"));
    for target in targets {
        outcome = outcome.or_else(|_| TcpStream::connect_timeout(target, CONNECT_TIMEOUT));
    }
    outcome.inspect(|stream| drop(stream.set_nodelay(true)))
}

/// If TLS itself fails, the error contains a [`ConnectError`].
pub(crate) fn handshake(trust: &Trust, address: &str, targets: &[SocketAddr]) -> io::Result<ClientStream<TcpStream>> {
    let stream = dial(targets)?;
    stream.set_read_timeout(Some(Duration::from_millis(TLS_HANDSHAKE_TIMEOUT.0)))?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    trust.connect(host, stream).map_err(|error| match error {
        ConnectError::Io(error) if error.kind() == io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        error => io::Error::other(error),
    })
}

impl Connection {
    fn limit(&self, direction: Timeout, timeout: NextTimeout) -> Result<(), ureq::Error> {
        if timeout.after.is_zero() {
            return Err(ureq::Error::Timeout(timeout.reason));
        }
        Ok(set_socket_timeout(&self.socket, direction, timeout.not_zero().map(|after| *after))
            .map_err(io::Error::from)?)
    }
}

fn failure(error: io::Error, timeout: NextTimeout) -> ureq::Error {
    if error.kind() == io::ErrorKind::WouldBlock { ureq::Error::Timeout(timeout.reason) } else { error.into() }
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.limit(Timeout::Send, timeout)?;
        let written = self.stream.write_all(&self.buffers.output()[..amount]).and_then(|()| self.stream.flush());
        written.map_err(|error| failure(error, timeout))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.limit(Timeout::Recv, timeout)?;
        let amount = loop {
            match self.stream.read(self.buffers.input_append_buf()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // TLS without `close_notify`. HTTP notices if something is missing.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break 0,
                read => break read.map_err(|error| failure(error, timeout))?,
            }
        };
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// Between requests, a server sends nothing unless it closes the connection.
    fn is_open(&mut self) -> bool {
        rustix::net::recv(&self.socket, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT)
            == Err(rustix::io::Errno::AGAIN)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket.fmt(f)
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}
