//! Where connections come from: TCP with or without TLS, a Unix socket, or guests.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures::FutureExt;
use runtime::idle::{Activity, Source};
use tls::{AcceptError, Acceptor, Duplex, GuestConnection};
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use super::websocket::AfterUpgrade;

/// A bound socket.
pub enum Listener {
    Tcp(TcpListener, Acceptor),
    Unix(UnixListener),
    Guests(mpsc::Receiver<GuestConnection>),
}

/// Without certificates.
impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Listener {
        Listener::Tcp(listener, Acceptor::default())
    }
}

impl Listener {
    pub(super) async fn accept(&mut self) -> io::Result<Accepted> {
        match self {
            Listener::Tcp(listener, acceptor) => {
                let (stream, peer) = listener.accept().await?;
                // A listener on `[::]` shows IPv4 clients with IPv6 addresses.
                Ok(Accepted::Tcp(stream, (peer.ip().to_canonical(), peer.port()).into(), acceptor.clone()))
            }
            Listener::Unix(listener) => listener.accept().await.map(|(stream, _)| Accepted::Unix(stream)),
            Listener::Guests(arrivals) => match arrivals.recv().await {
                Some(connection) => Ok(Accepted::Guest(connection)),
                // The node is stopping.
                None => std::future::pending().await,
            },
        }
    }
}

/// A connection from which nothing has been read.
pub(super) enum Accepted {
    Tcp(TcpStream, SocketAddr, Acceptor),
    Unix(UnixStream),
    Guest(GuestConnection),
}

/// What is known of a connection. Each of its requests has it as an extension.
#[derive(Clone)]
pub(super) struct Connection {
    pub peer: SocketAddr,
    /// The node's certificates, if the connection is encrypted.
    pub tls: Option<Acceptor>,
    pub certificate: Option<auth::CertificateProof>,
    pub socket: Option<rpc::SocketPeer>,
    pub guest: Option<base::StartId>,
    pub activity: Arc<Activity>,
    pub after_upgrade: AfterUpgrade,
}

impl Connection {
    pub fn of(extensions: &axum::http::Extensions) -> &Connection {
        extensions.get().expect("the server adds it to every request")
    }
}

impl Accepted {
    /// A Unix socket counts as loopback.
    pub fn peer(&self) -> SocketAddr {
        match self {
            Accepted::Tcp(_, peer, _) => *peer,
            Accepted::Guest(connection) => connection.peer,
            Accepted::Unix(_) => (Ipv4Addr::LOCALHOST, 0).into(),
        }
    }

    pub fn source(&self) -> Source {
        match self {
            Accepted::Tcp(_, peer, _) => Source::Network(auth::network_of(peer.ip())),
            Accepted::Guest(connection) => Source::Network(connection.peer.ip()),
            Accepted::Unix(stream) => Source::User(stream.peer_cred().map_or(u32::MAX, |peer| peer.uid())),
        }
    }

    /// Finds out who is there. Over TCP that waits for the client's first byte.
    pub async fn open(self, activity: Arc<Activity>) -> Result<(Box<dyn Duplex>, Connection), AcceptError> {
        let (peer, after_upgrade) = (self.peer(), AfterUpgrade::default());
        let plain =
            Connection { peer, tls: None, certificate: None, socket: None, guest: None, activity, after_upgrade };
        match self {
            Accepted::Tcp(stream, _, acceptor) => {
                let _ = stream.set_nodelay(true);
                let stream = acceptor.accept(stream).await?;
                let (tls, certificate) =
                    (stream.is_encrypted().then_some(acceptor), stream.client_certificate().map(|it| it.proof));
                Ok((Box::new(stream), Connection { tls, certificate, ..plain }))
            }
            Accepted::Unix(stream) => {
                let socket = Some(crate::socket::peer_of(&stream));
                Ok((Box::new(stream), Connection { socket, ..plain }))
            }
            Accepted::Guest(GuestConnection { guest, stream, .. }) => {
                Ok((stream, Connection { guest: Some(guest), ..plain }))
            }
        }
    }

    /// The socket is non-blocking and its buffer empty, so a short text either fits at once or is lost.
    pub fn close_with(self, text: &str) {
        let _ = match self {
            Accepted::Tcp(stream, ..) => rustix::io::write(stream, text.as_bytes()),
            Accepted::Unix(stream) => rustix::io::write(stream, text.as_bytes()),
            Accepted::Guest(mut connection) => return drop(connection.stream.write(text.as_bytes()).now_or_never()),
        };
    }
}
