//! An accepted connection, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use auth::CertificateProof;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, tcp};
use tokio_rustls::server::TlsStream;

use crate::{Description, Fingerprint};

/// Bytes in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A connection from a VM, for which the VM's node vouches. It needs no TLS, because it never crosses a network in the clear.
pub struct GuestConnection {
    pub guest: base::StartId,
    /// The VM's address among VMs, and the guest's port.
    pub peer: std::net::SocketAddr,
    pub stream: Box<dyn Duplex>,
}

/// An accepted connection. TLS buffers what is written, so writers must flush.
pub enum Stream {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>, Issuer),
    Guest(Box<dyn Duplex>),
}

/// Who issued the client's certificate, if it has one.
#[derive(Clone, Copy, Debug)]
pub enum Issuer {
    Cluster,
    /// One of the operator's authorities.
    External,
}

/// See [`Stream::split`].
pub enum ReadHalf<'a> {
    Plain(tcp::ReadHalf<'a>),
    Encrypted(tokio::io::ReadHalf<&'a mut TlsStream<TcpStream>>),
    Guest(tokio::io::ReadHalf<&'a mut Box<dyn Duplex>>),
}

/// See [`Stream::split`].
pub enum WriteHalf<'a> {
    Plain(tcp::WriteHalf<'a>),
    Encrypted(tokio::io::WriteHalf<&'a mut TlsStream<TcpStream>>),
    Guest(tokio::io::WriteHalf<&'a mut Box<dyn Duplex>>),
}

/// A certificate of a trusted authority, valid at the handshake, whose key the client has. It may have been revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    pub fingerprint: Fingerprint,
    /// The user to whom it was issued.
    pub name: String,
    pub proof: CertificateProof,
}

impl Stream {
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        matches!(self, Stream::Encrypted(..))
    }

    #[must_use]
    pub fn client_certificate(&self) -> Option<ClientCertificate> {
        let Stream::Encrypted(stream, issuer) = self else { return None };
        let der = stream.get_ref().1.peer_certificates()?.first()?;
        let Description { fingerprint, subject, expires, .. } = Description::of(der).ok()?;
        let proof = match issuer {
            Issuer::Cluster => CertificateProof::Issued(fingerprint.0),
            Issuer::External => CertificateProof::External { user: subject.clone(), expires },
        };
        Some(ClientCertificate { fingerprint, name: subject, proof })
    }

    /// For reading and writing at the same time. The halves of a plain connection share no lock.
    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        match self {
            Stream::Plain(stream) => {
                let (from, to) = stream.split();
                (ReadHalf::Plain(from), WriteHalf::Plain(to))
            }
            Stream::Encrypted(stream, _) => {
                let (from, to) = tokio::io::split(&mut **stream);
                (ReadHalf::Encrypted(from), WriteHalf::Encrypted(to))
            }
            Stream::Guest(stream) => {
                let (from, to) = tokio::io::split(stream);
                (ReadHalf::Guest(from), WriteHalf::Guest(to))
            }
        }
    }
}

/// Many clients hang up without `close_notify`. Kafka and HTTP requests carry their lengths, so truncation is noticed anyway.
fn tolerate_hang_up(read: io::Result<()>) -> io::Result<()> {
    read.or_else(|error| if error.kind() == io::ErrorKind::UnexpectedEof { Ok(()) } else { Err(error) })
}

macro_rules! delegate {
    ($this:ident.$method:ident($($argument:ident),*)) => {
        match $this.get_mut() {
            Self::Plain(inner) => Pin::new(inner).$method($($argument),*),
            Self::Guest(inner) => Pin::new(inner).$method($($argument),*),
            Self::Encrypted(inner, ..) => Pin::new(inner).$method($($argument),*),
        }
    };
}

macro_rules! readable {
    ($type:ty) => {
        impl AsyncRead for $type {
            #[inline]
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                delegate!(self.poll_read(cx, into)).map(tolerate_hang_up)
            }
        }
    };
}

macro_rules! writable {
    ($type:ty) => {
        impl AsyncWrite for $type {
            #[inline]
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                delegate!(self.poll_write(cx, bytes))
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                delegate!(self.poll_write_vectored(cx, slices))
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            #[inline]
            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                delegate!(self.poll_flush(cx))
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                delegate!(self.poll_shutdown(cx))
            }
        }
    };
}

readable!(Stream);
readable!(ReadHalf<'_>);
writable!(Stream);
writable!(WriteHalf<'_>);
