//! The QUIC endpoint, which is bound again after its address has been away.
//!
//! iroh closes its socket at every change of the host's interfaces, and binds a new one. If the address is missing at that
//! moment, as while a tunnel restarts, the endpoint ends for good, or stays without a socket.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use base::{EndpointId, Millis};
use dialling::Patience;
use iroh::endpoint::{
    AfterHandshakeOutcome, Connection, EndpointHooks, IdleTimeout, PortmapperConfig, QuicTransportConfig,
    QuicTransportConfigBuilder, Side, VarInt, presets,
};
use iroh::{Endpoint, RelayMode, RelayUrl};
use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use url::Url;

use crate::error::TransportError;
use crate::transport::{Gate, TransportConfig};
use crate::{ALPN, close};

/// Callers keep their connections alive themselves, more often than this.
const CALLED_KEEP_ALIVE: Millis = Millis(2_000);
/// Assumed until it is measured. QUIC repeats a first packet after three times this, and the standard's third of a second
/// would make every lost one cost a second.
const INITIAL_RTT: Duration = Duration::from_millis(100);
/// What somebody who has not said hello may have under way to this node, in bytes.
const STRANGER_RECEIVE_WINDOW: VarInt = VarInt::from_u32(128 << 10);
/// How long closing may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two looks at whether the endpoint still has its port.
const WATCH_EVERY: Duration = Duration::from_secs(5);
const REBIND_EVERY: Duration = Duration::from_millis(250);

pub struct Rebinding {
    /// With the port that was taken at first.
    config: TransportConfig,
    gate: Arc<Gate>,
    current: RwLock<Option<Endpoint>>,
}

impl Rebinding {
    pub async fn bind(
        mut config: TransportConfig,
        gate: Arc<Gate>,
        network: &Handle,
    ) -> Result<Rebinding, TransportError> {
        let endpoint = bind_endpoint(&config, &gate, network).await?;
        config.listen = endpoint.bound_sockets().first().copied().unwrap_or(config.listen);
        Ok(Rebinding { config, gate, current: RwLock::new(Some(endpoint)) })
    }

    pub fn address(&self) -> SocketAddr {
        self.config.listen
    }

    /// `None` while the address is away.
    pub fn current(&self) -> Option<Endpoint> {
        self.current.read().clone()
    }

    /// Resolves when nothing has the port although its address exists. It must run on the network thread, where it cannot
    /// take the port between iroh's closing and binding.
    pub async fn until_port_is_free(&self) {
        if self.address().ip().is_loopback() {
            return std::future::pending().await;
        }
        while probe(self.address()).is_err() {
            sleep(WATCH_EVERY).await;
        }
    }

    /// Replaces the endpoint, as soon as the address can be had.
    pub async fn bind_again(&self) {
        let address = self.address();
        tracing::warn!(%address, "the address for other nodes is gone from this host; waiting for it to return");
        self.close().await;
        loop {
            if let Ok(endpoint) = bind_endpoint(&self.config, &self.gate, &Handle::current()).await {
                *self.current.write() = Some(endpoint);
                return tracing::info!(%address, "listening for other nodes again");
            }
            sleep(REBIND_EVERY).await;
        }
    }

    pub async fn close(&self) {
        let Some(endpoint) = self.current.write().take() else { return };
        // Peers that do not acknowledge in time find out by their idle timeout.
        let _ = timeout(CLOSE_TIMEOUT, endpoint.close()).await;
    }
}

#[derive(Debug)]
struct Doorkeeper(Arc<Gate>);

impl EndpointHooks for Doorkeeper {
    /// Whether a stranger wants to join shows only in its hello, so a few strangers pass; the rest end here.
    async fn after_handshake<'a>(&'a self, conn: &'a Connection) -> AfterHandshakeOutcome {
        let outgoing = conn.side() == Side::Client;
        let member = || self.0.roster().is_member(&EndpointId(*conn.remote_id().as_bytes()));
        if outgoing || member() || self.0.strangers.available_permits() > 0 {
            return AfterHandshakeOutcome::Accept;
        }
        AfterHandshakeOutcome::Reject { error_code: close::BUSY, reason: close::TOO_MANY_STRANGERS.into() }
    }
}

/// iroh reports a port in use only in words, so the port is tried beforehand.
fn probe(address: SocketAddr) -> Result<(), TransportError> {
    match UdpSocket::bind(address) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(TransportError::AddressInUse(address)),
        Err(source) => Err(TransportError::Listen { address, source }),
    }
}

async fn bind_endpoint(
    config: &TransportConfig,
    gate: &Arc<Gate>,
    network: &Handle,
) -> Result<Endpoint, TransportError> {
    let address = config.listen;
    probe(address)?;
    let failed = |reason: String| TransportError::Endpoint { address, reason };
    let relay = match &config.relay {
        None => RelayMode::Disabled,
        Some(url) => RelayMode::custom([parse_relay(url)?]),
    };
    let builder = Endpoint::builder(presets::Minimal)
        .secret_key(config.identity.secret_key())
        .alpns(vec![ALPN.to_vec()])
        .relay_mode(relay)
        .clear_address_lookup()
        .portmapper_config(PortmapperConfig::Disabled)
        .transport_config(quic_config(Patience::IDLE_MAX, CALLED_KEEP_ALIVE).build())
        .hooks(Doorkeeper(gate.clone()))
        .clear_ip_transports()
        .bind_addr(address)
        .map_err(|error| failed(error.to_string()))?;
    // iroh spawns its drivers where it is polled: they belong on the network thread.
    let bound = network.spawn(builder.bind()).await.map_err(|error| failed(error.to_string()))?;
    bound.map_err(|error| failed(format!("{error:#}")))
}

/// Whether `url` names a relay: scheme, host and maybe port, since it is asked for paths of its own. Every member learns it,
/// so nothing secret belongs into it.
///
/// # Errors
/// [`TransportError::Relay`], with what is wrong.
pub fn check_relay(url: &str) -> Result<(), TransportError> {
    parse_relay(url).map(drop)
}

fn parse_relay(url: &str) -> Result<RelayUrl, TransportError> {
    let wrong = |reason: String| TransportError::Relay { url: url.to_owned(), reason };
    // Read as a URL first: the error of `RelayUrl` does not say why it is none.
    let relay = RelayUrl::from(Url::parse(url).map_err(|error| wrong(error.to_string()))?);
    if !matches!(relay.scheme(), "http" | "https") {
        return Err(wrong(format!("it must begin with https: or http:, not {}:", relay.scheme())));
    }
    let user = !relay.username().is_empty() || relay.password().is_some();
    if user || relay.path() != "/" || relay.query().is_some() || relay.fragment().is_some() {
        return Err(wrong("give only scheme, host and port".to_owned()));
    }
    Ok(relay)
}

/// Windows stay at their defaults except where they are smaller: stream windows of 8 MiB and more break connections.
/// Streams of frames are allowed only after the hello was accepted. The shorter `idle` of the two sides holds.
pub fn quic_config(idle: Millis, keep_alive: Millis) -> QuicTransportConfigBuilder {
    QuicTransportConfig::builder()
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(u32::try_from(idle.0).unwrap_or(u32::MAX)))))
        .keep_alive_interval(Duration::from_millis(keep_alive.0))
        .initial_rtt(INITIAL_RTT)
        .max_concurrent_bidi_streams(VarInt::from_u32(1))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .receive_window(STRANGER_RECEIVE_WINDOW)
        .datagram_receive_buffer_size(None)
}
