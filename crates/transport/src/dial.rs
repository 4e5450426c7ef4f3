//! Reaching out: one supervised task per peer dials it, says hello, sends what its lanes hold, and starts over when
//! the connection is lost. In a large cluster it does so only while the peer is needed. The crate `dialling` sets the pace.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::{EndpointId, ErrorCode, Mesh, Millis};
use dialling::{Dialler, Patience, UNUSED_MAX};
use iroh::endpoint::{
    AckFrequencyConfig, ConnectOptions, ConnectingError, Connection, ConnectionError, TransportErrorCode, VarInt,
};
use iroh::{EndpointAddr, RelayUrl};
use runtime::{TaskContext, TaskResult};
use tokio::task::JoinSet;
use tokio::time::timeout;
use wire::{Channel, Hello, HelloAck, NodeAddress, Refusal};

use crate::endpoint::quic_config;
use crate::limits::{HELLO_FRAME_BYTES_MAX, PEER_BULK_STREAMS};
use crate::peer::{Peer, rtt};
use crate::processes::Process;
use crate::tcp::{self, NoTcp, Offer};
use crate::transport::Shared;
use crate::{ALPN, Incoming, close, frame, outgoing};

/// Between two looks at a connection's round trip time, and at whether it is used.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The same in a large cluster, where each look would be one more wake-up of an idle node.
const SPARSE_SAMPLE_INTERVAL: Duration = Duration::from_secs(15);

/// The attempt at which a peer is first looked for at a hint.
const FIRST_HINT_AT: u32 = 3;

const UNUSED: &str = "the connection is not needed any more";

pub fn duration(span: Millis) -> Duration {
    Duration::from_millis(span.0)
}

pub fn millis(span: Duration) -> Millis {
    Millis(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
}

/// Why a peer was not reached.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// It has no address that could be tried.
    #[error("no usable address: {0}")]
    Address(String),
    /// Nothing answered in time.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The handshake failed.
    #[error("cannot connect: {0}")]
    Connect(String),
    /// A node with another key has its address.
    #[error("another muster node, with another key, answers at its address")]
    Stranger,
    /// This node cannot send.
    #[error("this host does not have the address {0} at present")]
    OwnAddressGone(std::net::IpAddr),
    /// It had no time for a handshake.
    #[error("it is busy with other connections")]
    Busy,
    /// It hung up during the hello.
    #[error("{0}")]
    Lost(String),
    /// It answered what no peer answers.
    #[error("it sent an invalid answer: {0}")]
    Nonsense(String),
    /// Another process answered than the one that speaks for the peer.
    #[error("another process of that node answered: {0}")]
    DuplicateProcess(String),
    /// It said no.
    #[error("it refused this node ({}): {}", .0.code, .0.reason)]
    Refused(Refusal),
    /// This node does not know yet who it is.
    #[error("this node has not joined a cluster yet")]
    Homeless,
}

impl DialError {
    /// Whether the peer is starting, or does not know of this node yet. That is part of every start.
    pub fn is_early(&self) -> bool {
        matches!(self, DialError::Refused(refusal) if refusal.code == ErrorCode::FailedPrecondition)
    }
}

/// The addresses of a peer in iroh's form.
pub fn endpoint_addr(endpoint: EndpointId, direct: &[String], relay: Option<&str>) -> Result<EndpointAddr, DialError> {
    let id = iroh::EndpointId::from_bytes(&endpoint.0)
        .map_err(|_| DialError::Address(format!("{endpoint} is not an Ed25519 public key")))?;
    let mut addr = EndpointAddr::new(id);
    let mut bad = Vec::new();
    for text in direct {
        match text.parse::<SocketAddr>() {
            Ok(ip) => addr = addr.with_ip_addr(ip),
            Err(_) => bad.push(format!("\"{text}\" is not ip:port")),
        }
    }
    if let Some(url) = relay {
        match url.parse::<RelayUrl>() {
            Ok(url) => addr = addr.with_relay_url(url),
            Err(_) => bad.push(format!("\"{url}\" is not a relay URL")),
        }
    }
    if addr.is_empty() {
        return Err(DialError::Address(if bad.is_empty() { "none is known".to_owned() } else { bad.join(", ") }));
    }
    Ok(addr)
}

/// Connects and finishes the TLS handshake. That the peer takes calls from this node is not known before the answer
/// to the hello.
async fn connect(endpoint: &iroh::Endpoint, addr: EndpointAddr, patience: Patience) -> Result<Connection, DialError> {
    let config = quic_config(patience.idle, patience.keep_alive)
        .ack_frequency_config(patience.wants_prompt_acks.then(acknowledge_each_packet));
    let options = ConnectOptions::new().with_transport_config(config.build());
    let connect = async {
        let connecting = endpoint.connect_with_opts(addr, ALPN, options).await;
        connecting.map_err(|error| DialError::Connect(error.to_string()))?.await.map_err(|error| match error {
            ConnectingError::ConnectionError { source: ConnectionError::ConnectionClosed(close), .. }
                if close.error_code == TransportErrorCode::CONNECTION_REFUSED =>
            {
                DialError::Busy
            }
            error if is_wrong_key(&error) => DialError::Stranger,
            error => DialError::Connect(error.to_string()),
        })
    };
    let began = Instant::now();
    let limit = duration(patience.handshake);
    let idle = duration(patience.idle);
    match timeout(limit, connect).await {
        Ok(Ok(conn)) => Ok(conn),
        // QUIC itself gives up on a handshake in which nothing comes back.
        Ok(Err(DialError::Connect(_))) if began.elapsed() >= idle => Err(DialError::Timeout(idle)),
        Ok(Err(error)) => Err(error),
        Err(_) => Err(DialError::Timeout(limit)),
    }
}

/// iroh's check of the key ends the handshake with TLS's alert 48, `unknown_ca`.
fn is_wrong_key(error: &ConnectingError) -> bool {
    matches!(error, ConnectingError::ConnectionError { source: ConnectionError::TransportError(error), .. }
        if error.code == TransportErrorCode::crypto(48))
}

/// Whether any node answers at these addresses. It is asked for a key that iroh has looked for nowhere else.
async fn is_answered(shared: &Shared, direct: &[String], patience: Patience) -> bool {
    let mut secret = [0; 32];
    secret[..8].copy_from_slice(&base::hash64(&Vec::from_iter(direct.concat().bytes().map(u64::from))).to_le_bytes());
    let nobody = EndpointId(*iroh::SecretKey::from_bytes(&secret).public().as_bytes());
    let Ok(addr) = endpoint_addr(nobody, direct, None) else { return false };
    matches!(shared.connect(addr, patience).await, Err(DialError::Stranger))
}

impl Shared {
    pub async fn connect(&self, addr: EndpointAddr, patience: Patience) -> Result<Connection, DialError> {
        let endpoint = self.endpoint.current().ok_or(DialError::OwnAddressGone(self.listen.ip()))?;
        connect(&endpoint, addr, patience).await
    }
}

fn acknowledge_each_packet() -> AckFrequencyConfig {
    let mut config = AckFrequencyConfig::default();
    config.ack_eliciting_threshold(VarInt::from_u32(0));
    config
}

/// Says hello and waits for the answer, and for the offer of TCP that may follow a welcome.
pub async fn say_hello(
    conn: &Connection,
    hello: &Hello,
    answer_max: usize,
    wait: Duration,
) -> Result<(HelloAck, Option<Offer>), DialError> {
    let talk = async {
        let (mut send, mut recv) = conn.open_bi().await.map_err(|error| DialError::Lost(close::describe(&error)))?;
        let sent = frame::write(&mut send, wire::encode(hello)).await;
        let answer = match sent {
            Ok(()) => frame::read(&mut recv, answer_max).await,
            Err(_) => Ok(None),
        };
        match answer {
            Ok(Some(bytes)) => {
                let answer = wire::decode(&bytes).map_err(|error| DialError::Nonsense(error.to_string()))?;
                let offer = match answer {
                    HelloAck::Welcome { .. } => frame::read(&mut recv, answer_max).await.ok().flatten(),
                    _ => None,
                };
                Ok((answer, offer.and_then(|bytes| wire::decode(&bytes).ok())))
            }
            Ok(None) | Err(frame::FrameError::Lost(_)) => Err(DialError::Lost(match conn.close_reason() {
                Some(error) => close::describe(&error),
                None => "it closed the stream without an answer".to_owned(),
            })),
            Err(error) => Err(DialError::Nonsense(error.to_string())),
        }
    };
    timeout(wait, talk).await.map_err(|_| DialError::Lost(format!("no answer to the hello within {wait:?}")))?
}

/// The task of one peer.
pub async fn keep_connected(shared: Arc<Shared>, peer: Arc<Peer>, context: TaskContext) -> TaskResult {
    // Jitter needs no secret; without randomness the peer's id spreads it well enough.
    let mut dialler = Dialler::new(getrandom::u64().unwrap_or(peer.node.0));
    while context.cancel.run_until_cancelled(peer.until_needed()).await.is_some() {
        let mesh = peer.mesh();
        if mesh == Mesh::Sparse {
            let members = shared.gate.roster().member_count();
            if context.cancel.run_until_cancelled(shared.dials.pass(members)).await.is_none() {
                break;
            }
            // A call that has come meanwhile is older than this attempt, and must not overtake it.
            pin!(peer.wake.notified()).enable();
        }
        let failures = dialler.failures();
        let patience = dialler.patience(mesh);
        let attempt = tokio::select! {
            attempt = call(&shared, &peer, failures, patience) => attempt,
            () = overtaken(&peer, patience) => continue,
            () = context.cancel.cancelled() => break,
        };
        let pause = match attempt {
            Ok(welcomed) => {
                let began = Instant::now();
                let Ending::Lost(reason) = serve(&shared, &peer, welcomed, &context).await else {
                    dialler.hung_up();
                    continue;
                };
                tracing::info!(peer = %peer.node, reason, "connection to peer ended");
                dialler.lost(peer.mesh(), millis(began.elapsed()))
            }
            Err(error) => {
                if matches!(error, DialError::Timeout(_)) && dialler.starts_afresh(mesh, peer.calls_as_new_process()) {
                    peer.hang_up_on_caller();
                }
                report_failure(&shared, &peer, &error);
                if mesh == Mesh::Sparse {
                    // The engine sends to nodes that others hear, and would wait for answers to what was dropped.
                    let down = shared.delivery.to_all(|| Incoming::Down { node: peer.node });
                    context.cancel.run_until_cancelled(down).await;
                }
                if error.is_early() { dialler.came_early(mesh) } else { dialler.failed(mesh) }
            }
        };
        tokio::select! {
            () = tokio::time::sleep(duration(pause)) => {}
            () = peer.wake.notified() => {}
            () = context.cancel.cancelled() => {}
        }
        peer.rest_if_unused();
    }
    Ok(())
}

/// Tells the engine what a refusal means for this node, and the log why the peer was not reached.
fn report_failure(shared: &Shared, peer: &Peer, error: &DialError) {
    let reason = error.to_string();
    let by = peer.node;
    peer.unreachable(error);
    if let DialError::Refused(refusal) = error {
        let news = [
            (refusal.code == ErrorCode::Expelled).then_some(Incoming::Expelled { by }),
            refusal.other.map(|other| Incoming::DuplicateProcess { by, other }),
            refusal.active.map(|active| Incoming::Outdated { by, active }),
            (refusal.code == ErrorCode::StaleEpoch).then_some(Incoming::Superseded { by }),
        ];
        for news in news.into_iter().flatten() {
            // It is said again at the next attempt, should there be no room for it now.
            shared.delivery.control().try_send(news);
        }
    }
    if let Some(held_back) = shared.log.allow(format!("dial {by} {reason}")) {
        let addresses = peer.address().direct.join(", ");
        if error.is_early() {
            tracing::info!(peer = %by, addresses, reason, held_back, "cannot connect to the peer yet");
        } else {
            tracing::warn!(peer = %by, addresses, reason, held_back, "cannot connect to the peer");
        }
    }
}

/// Resolves when a fresh attempt is better than the one under way: the peer itself called, or has a new address, while
/// the attempt's first packets most likely went to nobody (QUIC repeats them only after a while). An attempt that began
/// just now is left alone, so that two nodes that call each other at once do not give up in turns.
async fn overtaken(peer: &Peer, patience: Patience) {
    tokio::time::sleep(duration(patience.undisturbed)).await;
    peer.wake.notified().await;
}

/// Where to look at the nth attempt: where the table of members has the peer, and, if it is not found there, in turn with that
/// wherever it may be as well. Not at first: iroh remembers for a minute where it looked and looks there as well, and whoever
/// else is there, and refuses to be taken for the peer, may be the first to answer.
fn place_to_try(attempt: u32, table: NodeAddress, hints: &[SocketAddr]) -> NodeAddress {
    let (round, elsewhere) = ((attempt as usize / 2).saturating_sub(1), attempt >= FIRST_HINT_AT && attempt % 2 == 1);
    match hints.get(round.checked_rem(hints.len()).unwrap_or(0)).filter(|_| elsewhere) {
        Some(hint) => NodeAddress { direct: vec![hint.to_string()], relay_url: None, ..table },
        None => table,
    }
}

/// A connection that the peer has accepted.
struct Welcomed {
    conn: Connection,
    process: Process,
    offer: Option<Offer>,
}

/// One attempt, up to the welcome.
async fn call(shared: &Arc<Shared>, peer: &Peer, attempt: u32, patience: Patience) -> Result<Welcomed, DialError> {
    let local = shared.gate.roster().local.ok_or(DialError::Homeless)?;
    let address = place_to_try(attempt, peer.address(), &shared.hints);
    let addr = endpoint_addr(peer.endpoint, &address.direct, address.relay_url.as_deref())?;
    let began = Instant::now();
    let conn = match shared.connect(addr, patience).await {
        // Each member is looked for at each hint, and iroh tries the addresses of earlier attempts too.
        Err(DialError::Stranger) if !is_answered(shared, &peer.address().direct, patience).await => {
            Err(DialError::Timeout(duration(patience.handshake)))
        }
        outcome => outcome,
    }?;
    match say_hello(&conn, &local.hello(), HELLO_FRAME_BYTES_MAX, duration(patience.answer)).await {
        Ok((HelloAck::Welcome { node, incarnation, home }, offer)) if node == peer.node => {
            let process = Process { incarnation, home };
            if let Err(refusal) = peer.answered(process) {
                close::close(&conn, close::GOODBYE, "you are not the process that speaks for the node");
                return Err(DialError::DuplicateProcess(refusal.reason));
            }
            shared.metrics.connect_seconds.observe(began.elapsed().as_secs_f64());
            Ok(Welcomed { conn, process, offer })
        }
        Ok((HelloAck::Welcome { node, .. }, _)) => {
            close::close(&conn, close::VIOLATION, "you are not the node that was called");
            Err(DialError::Nonsense(format!("it calls itself node {node}")))
        }
        Ok((HelloAck::Refused(refusal), _)) => {
            close::close(&conn, close::GOODBYE, "understood");
            Err(DialError::Refused(refusal))
        }
        Ok((HelloAck::Joined(_), _)) => Err(DialError::Nonsense("it answered a hello as if it were a join".to_owned())),
        Err(error) => {
            close::close(&conn, close::GOODBYE, "the hello failed");
            Err(error)
        }
    }
}

/// How a connection has ended.
enum Ending {
    Unused,
    Lost(String),
}

/// Sends what there is until the connection is lost, or is not needed any more.
async fn serve(shared: &Arc<Shared>, peer: &Arc<Peer>, welcomed: Welcomed, context: &TaskContext) -> Ending {
    let (conn, process) = (&welcomed.conn, welcomed.process);
    // First, so that what is sent in answer to `Up` is not dropped for want of a connection.
    peer.connected(conn, process);
    let incarnation = process.incarnation;
    let up = shared.delivery.to_all(|| Incoming::Up { node: peer.node, incarnation });
    let told = tokio::select! { told = up => told.is_ok(), () = context.cancel.cancelled() => false };
    if !told {
        close::close(conn, close::GOODBYE, "stopping");
        peer.disconnected("this node is stopping");
        return Ending::Lost("this node is stopping".to_owned());
    }
    tracing::info!(peer = %peer.node, %incarnation, rtt = ?rtt(conn), "connected to peer");
    let mut writers = start_writers(shared, peer, &welcomed);
    let mut sample =
        tokio::time::interval(if peer.mesh() == Mesh::Full { SAMPLE_INTERVAL } else { SPARSE_SAMPLE_INTERVAL });
    let mut used = Instant::now();
    let reason = loop {
        tokio::select! {
            error = conn.closed() => {
                if matches!(error, ConnectionError::TimedOut) {
                    peer.forget_caller();
                }
                break close::describe(&error);
            }
            Some(ended) = writers.join_next() => {
                break ended.unwrap_or_else(|error| format!("a stream writer failed: {error}"));
            }
            _ = sample.tick() => {
                peer.metrics.rtt_seconds.set(rtt(conn).map_or(f64::NAN, |rtt| rtt.as_secs_f64()));
                if peer.take_use() {
                    used = Instant::now();
                } else if used.elapsed() >= duration(UNUSED_MAX) {
                    break UNUSED.to_owned();
                }
            }
            () = context.cancel.cancelled() => break "this node is stopping".to_owned(),
        }
    };
    close::close(conn, close::GOODBYE, &reason);
    writers.shutdown().await;
    peer.disconnected(&reason);
    // A message that came at the last moment may be lost, and then the engine has to know.
    if reason == UNUSED && peer.rest_if_unused() {
        return Ending::Unused;
    }
    let down = shared.delivery.to_all(|| Incoming::Down { node: peer.node });
    // Once the engine has stopped reading there is nobody left to tell.
    tokio::select! { _ = down => {} () = context.cancel.cancelled() => { shared.delivery.control().try_send(Incoming::Down { node: peer.node }); } }
    Ending::Lost(reason)
}

/// One task for each lane; each returns why it stopped.
fn start_writers(shared: &Arc<Shared>, peer: &Arc<Peer>, Welcomed { conn, offer, .. }: &Welcomed) -> JoinSet<String> {
    let mut writers = JoinSet::new();
    writers.spawn(outgoing::write_lane(conn.clone(), peer.clone(), Channel::Control, 0));
    let offer = match shared.tls {
        Some(_) => offer.ok_or(NoTcp::NotOffered),
        None => Err(NoTcp::Disabled),
    };
    for lane in 0..PEER_BULK_STREAMS {
        let (conn, peer) = (conn.clone(), peer.clone());
        match &offer {
            Ok(offer) => {
                writers.spawn_on(tcp::write_lane(shared.clone(), peer, conn, *offer, lane), shared.bulk.next())
            }
            Err(reason) => {
                peer.set_tcp(lane, Err(reason.clone()));
                writers.spawn_on(outgoing::write_lane(conn, peer, Channel::Bulk, lane), shared.bulk.next())
            }
        };
    }
    writers
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn bind() -> iroh::Endpoint {
        let builder = iroh::Endpoint::builder(iroh::endpoint::presets::Minimal).alpns(vec![ALPN.to_vec()]);
        let builder = builder.portmapper_config(iroh::endpoint::PortmapperConfig::Disabled);
        let builder = builder.relay_mode(iroh::RelayMode::Disabled).clear_ip_transports();
        builder.bind_addr("127.0.0.1:0").unwrap().bind().await.unwrap()
    }

    #[tokio::test]
    async fn a_refused_call_means_that_the_peer_is_busy() {
        let (caller, called) = (bind().await, bind().await);
        let addr = EndpointAddr::new(called.id()).with_ip_addr(called.bound_sockets()[0]);
        let refuse = async { called.accept().await.unwrap().refuse() };
        let (outcome, ()) = tokio::join!(connect(&caller, addr, Dialler::new(1).patience(Mesh::Sparse)), refuse);
        assert!(matches!(outcome, Err(DialError::Busy)), "{outcome:?}");
    }

    #[tokio::test]
    async fn a_node_with_another_key_is_a_stranger() {
        let (caller, called) = (bind().await, bind().await);
        let meant = iroh::SecretKey::from_bytes(&[7; 32]).public();
        let addr = EndpointAddr::new(meant).with_ip_addr(called.bound_sockets()[0]);
        let accept = async { called.accept().await.unwrap().await };
        let (outcome, _) = tokio::join!(connect(&caller, addr, Dialler::new(1).patience(Mesh::Sparse)), accept);
        assert!(matches!(outcome, Err(DialError::Stranger)), "{outcome:?}");
    }

    #[test]
    fn the_tables_address_and_hints_take_turns() {
        let table = NodeAddress { direct: vec!["10.0.0.9:1".to_owned()], ..NodeAddress::default() };
        let hints: Vec<SocketAddr> = ["10.0.0.1:1", "10.0.0.2:1"].map(|it| it.parse().unwrap()).to_vec();
        let tried = |hints: &[SocketAddr]| -> Vec<String> {
            (0..6).flat_map(|attempt| place_to_try(attempt, table.clone(), hints).direct).collect()
        };
        let turns = ["10.0.0.9:1", "10.0.0.9:1", "10.0.0.9:1", "10.0.0.1:1", "10.0.0.9:1", "10.0.0.2:1"];
        assert_eq!(tried(&hints), turns);
        assert_eq!(tried(&[]), ["10.0.0.9:1"; 6]);
    }
}
