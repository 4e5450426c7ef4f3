//! Being called over TCP: a bounded number of handshakes, the hello, and the hand-over to the caller's QUIC connection.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::{EndpointId, ErrorCode};
use runtime::{TaskContext, TaskFailure, TaskResult};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use wire::{Hello, HelloAck, Refusal};

use super::{Attach, Session, tls};
use crate::frame;
use crate::limits::{HANDSHAKES_MAX, HELLO_DEADLINE, HELLO_FRAME_BYTES_MAX};
use crate::roster::Verdict;
use crate::transport::Shared;

/// rustls alone would read 4 KiB with each system call.
const READ_BUFFER_BYTES: usize = 128 << 10;
/// After a failed accept (no more file descriptors), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub type Accepted = tokio_rustls::server::TlsStream<BufReader<TcpStream>>;

/// The TCP port for peers.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    pub port: u16,
}

impl Listener {
    /// Takes the port with the number of the UDP port at `bound`. If that was left to chance, any other will do too.
    pub async fn bind(bound: SocketAddr, any_port: bool) -> io::Result<Listener> {
        let socket = match TcpListener::bind(bound).await {
            Err(_) if any_port => TcpListener::bind((bound.ip(), 0)).await?,
            other => other?,
        };
        Ok(Listener { port: socket.local_addr()?.port(), socket })
    }
}

/// The task that takes TCP connections. It runs on the ordinary threads: a flood of them must not delay heartbeats.
pub async fn accept_connections(shared: Arc<Shared>, listener: Option<Listener>, context: TaskContext) -> TaskResult {
    let (Some(tls), Some(listener)) = (&shared.tls, listener) else {
        return Err(TaskFailure::new("the TCP port is closed"));
    };
    let mut accepting = JoinSet::new();
    accepting.spawn_on(accept_all(shared.clone(), listener, tls.acceptor(shared.gate.clone())), &shared.ordinary);
    tokio::select! {
        Some(Err(error)) = accepting.join_next() => if error.is_panic() {
            std::panic::resume_unwind(error.into_panic());
        },
        () = context.cancel.cancelled() => accepting.shutdown().await,
    }
    Ok(())
}

async fn accept_all(shared: Arc<Shared>, listener: Listener, acceptor: TlsAcceptor) {
    let mut handshakes = JoinSet::new();
    let mut by_age: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((socket, from)) = listener.socket.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while handshakes.try_join_next().is_some() {}
        by_age.retain(|handshake| !handshake.is_finished());
        // The oldest makes room: a member needs milliseconds, so idle connections cannot keep it out.
        if by_age.len() >= HANDSHAKES_MAX
            && let Some(oldest) = by_age.pop_front()
        {
            oldest.abort();
            shared.metrics.tcp_rejected.inc();
            // Its socket is closed before the next one is taken.
            while !oldest.is_finished() {
                handshakes.join_next().await;
            }
        }
        let handshake = accept_one(shared.clone(), acceptor.clone(), socket, from);
        by_age.push_back(handshakes.spawn_on(handshake, shared.bulk.next()));
    }
}

async fn accept_one(shared: Arc<Shared>, acceptor: TlsAcceptor, socket: TcpStream, from: SocketAddr) {
    let reason = match timeout(Duration::from_millis(HELLO_DEADLINE.0), admit(&shared, acceptor, socket)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it took too long".to_owned(),
    };
    shared.metrics.tcp_rejected.inc();
    // No warning: load balancers and port scanners do this, and a member says on its side why it stays on QUIC.
    if let Some(held_back) = shared.log.allow("tcp handshake".to_owned()) {
        tracing::info!(%from, reason, held_back, "closed a TCP connection to the peer port");
    }
}

async fn admit(shared: &Shared, acceptor: TlsAcceptor, socket: TcpStream) -> io::Result<()> {
    let socket = runtime::adopt_socket(socket)?;
    socket.set_nodelay(true)?;
    let mut stream = acceptor.accept(BufReader::with_capacity(READ_BUFFER_BYTES, socket)).await?;
    let key = stream.get_ref().1.peer_certificates().and_then(|keys| tls::endpoint_of(keys.first()?));
    let endpoint = key.ok_or_else(|| io::Error::other("it showed no key"))?;
    let hello = wire::decode(&frame::expect(&mut stream, HELLO_FRAME_BYTES_MAX).await?).map_err(io::Error::other)?;
    let (ticket, lane): Attach =
        wire::decode(&frame::expect(&mut stream, HELLO_FRAME_BYTES_MAX).await?).map_err(io::Error::other)?;
    match judge(shared, endpoint, hello, ticket) {
        Ok((session, welcome)) => {
            frame::write_flushed(&mut stream, &wire::encode(&welcome)).await?;
            session.attach(lane.into(), stream)
        }
        Err(refusal) => {
            frame::write_flushed(&mut stream, &wire::encode(&HelloAck::Refused(refusal.clone()))).await?;
            Err(io::Error::other(refusal.reason))
        }
    }
}

/// The hello is judged as on QUIC, and must come from the process that was given the ticket.
fn judge(shared: &Shared, key: EndpointId, hello: Hello, ticket: u64) -> Result<(Arc<Session>, HelloAck), Refusal> {
    let refusal = |reason| Refusal::new(ErrorCode::FailedPrecondition, reason);
    let (verdict, local) = {
        let roster = shared.gate.roster();
        (roster.judge(key, hello), roster.local)
    };
    let (node, process) = match verdict {
        Verdict::Member { node, process } => (node, process),
        Verdict::Join(_) => return Err(refusal("nodes join over QUIC")),
        Verdict::Refused(refusal) => return Err(refusal),
    };
    let session = shared.peer(node).and_then(|peer| peer.session(process)).filter(|session| session.ticket == ticket);
    let (session, local) = session.zip(local).ok_or_else(|| refusal("its QUIC connection has ended"))?;
    Ok((session, local.welcome()))
}
