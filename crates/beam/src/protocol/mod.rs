//! The distribution protocol (ERTS User's Guide, "Distribution Protocol"), for a hidden node that only connects outwards.

pub(crate) mod connection;
pub(crate) mod epmd;
pub(crate) mod handshake;
pub(crate) mod signal;
pub(crate) mod tls;

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout_at};

use self::handshake::{Established, Handshake, IfNameInUse};
use crate::limits::TIMEOUT_MAX;
use crate::{Config, ConnectError, NodeName};

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to `node`, authenticates, and hangs up. A node that already has `config.own_name` is left connected.
///
/// # Errors
/// The first obstacle.
pub async fn probe(config: &Config, node: &NodeName, timeout: Duration) -> Result<(), ConnectError> {
    connect(config, node, IfNameInUse::Fail, deadline_in(timeout)).await.map(drop)
}

pub(crate) fn deadline_in(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

pub(crate) fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

pub(crate) async fn connect(
    config: &Config,
    node: &NodeName,
    if_name_in_use: IfNameInUse,
    deadline: Instant,
) -> Result<Established, ConnectError> {
    let host = node.host();
    let port = match config.port_of(node) {
        Some(port) => port,
        None => epmd::epmd_lookup(host, config.epmd_port, node.name(), time_until(deadline)).await?,
    };
    let not_listening = |reason| ConnectError::NotListening { host: host.to_owned(), port, reason };
    let tcp = dial(host, port, deadline, not_listening).await?;
    let stream: Box<dyn Stream> = match &config.tls {
        Some(tls) => tls.connect(tcp, host, deadline).await?,
        None => Box::new(tcp),
    };
    let handshake = Handshake { stream, config, node, if_name_in_use };
    timeout_at(deadline, handshake.run()).await.unwrap_or(Err(ConnectError::Timeout))
}

async fn dial(
    host: &str,
    port: u16,
    deadline: Instant,
    failed: impl Fn(String) -> ConnectError,
) -> Result<TcpStream, ConnectError> {
    let Ok(Ok(addresses)) = timeout_at(deadline, lookup_host((host, port))).await else {
        return Err(ConnectError::NoHost { host: host.to_owned() });
    };
    // Nodes listen on IPv4 unless they are told otherwise.
    let mut addresses: Vec<_> = addresses.collect();
    addresses.sort_by_key(std::net::SocketAddr::is_ipv6);
    let connected =
        timeout_at(deadline, TcpStream::connect(&addresses[..])).await.unwrap_or_else(|late| Err(late.into()));
    connected.and_then(|tcp| tcp.set_nodelay(true).map(|()| tcp)).map_err(|error| failed(error.kind().to_string()))
}
