//! Connections for protocols other than HTTP.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::Url;

use super::failure::address_of;
use super::recent::{self, Server};
use super::{Cause, Unreachable, proxy};
use crate::{Authorities, Identity};

const PROXY_ANSWER_BYTES_MAX: usize = 16 << 10;

pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

#[derive(Clone, Debug)]
pub struct Encryption {
    pub authorities: Authorities,
    /// The client's certificate.
    pub identity: Option<Identity>,
}

/// Connects to `HOST:PORT`, through the proxy's `CONNECT` if the node has one.
///
/// # Errors
/// If the connection or its handshake fails, or takes longer than `limit`.
pub async fn connect(
    address: &str,
    encryption: Option<&Encryption>,
    limit: Duration,
) -> Result<Box<dyn Socket>, Unreachable> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let proxy = proxy::current().for_tunnel(host);
    let failed = |error: io::Error| Cause::of(&error, encryption.map(|tls| &tls.authorities));
    let open = async {
        let mut tcp = TcpStream::connect(proxy.map_or(address.to_owned(), address_of)).await.map_err(failed)?;
        tcp.set_nodelay(true).map_err(failed)?;
        if let Some(proxy) = proxy {
            open_tunnel(&mut tcp, proxy, address).await?;
        }
        let Some(Encryption { authorities, identity }) = encryption else {
            return Ok(Box::new(tcp) as Box<dyn Socket>);
        };
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|error| Cause::Other(error.to_string()))?;
        let connector = TlsConnector::from(Arc::new(authorities.client_config(identity.as_ref())));
        match connector.connect(name, tcp).await {
            Ok(stream) => Ok(Box::new(stream) as Box<dyn Socket>),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Cause::NoTls),
            Err(error) => Err(failed(error)),
        }
    };
    match tokio::time::timeout(limit, open).await.unwrap_or(Err(Cause::Timeout)) {
        Ok(socket) => {
            recent::forget_failure(address);
            Ok(socket)
        }
        Err(cause) => {
            recent::note_failure(address, Server::Other(encryption.cloned()));
            Err(Unreachable { address: address.to_owned(), proxy: proxy.map(address_of), cause })
        }
    }
}

/// RFC 9110, section 9.3.6.
async fn open_tunnel(tcp: &mut TcpStream, proxy: &Url, address: &str) -> Result<(), Cause> {
    // The address may be one that another server has advertised.
    if !address.chars().all(|letter| letter.is_ascii_graphic()) {
        return Err(Cause::Other("that is no address".to_owned()));
    }
    let mut request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n");
    if !proxy.username().is_empty() {
        let login = format!("{}:{}", proxy.username(), proxy.password().unwrap_or_default());
        request +=
            &format!("Proxy-Authorization: Basic {}\r\n", BASE64.encode(&Vec::from_iter(percent_decode_str(&login))));
    }
    tcp.write_all(format!("{request}\r\n").as_bytes()).await.map_err(|_| Cause::ProxyRefusal)?;
    // Single bytes are read, because what follows the head belongs to the tunnel.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < PROXY_ANSWER_BYTES_MAX {
        head.push(tcp.read_u8().await.map_err(|_| Cause::ProxyRefusal)?);
    }
    match head.split(|byte| *byte == b' ').nth(1) {
        Some([b'2', ..]) => Ok(()),
        Some([b'4', b'0', b'7', ..]) => Err(Cause::ProxyLogin),
        _ => Err(Cause::ProxyRefusal),
    }
}
