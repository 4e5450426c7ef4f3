//! Being called: a bounded number of handshakes, a hello with a deadline, and then the frames of a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::{EndpointId, ErrorCode, Mesh, NodeId};
use dialling::CALL_WAIT_MAX;
use iroh::endpoint::{Connection, IncomingAddr, RecvStream, SendStream, VarInt};
use runtime::{TaskContext, TaskResult};
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use wire::{Channel, Hello, HelloAck, JoinRequest, PeerFrame, Refusal};

use crate::dial::duration;
use crate::frame::FrameError;
use crate::limits::{
    HANDSHAKES_MAX, HELLO_DEADLINE, HELLO_FRAME_BYTES_MAX, JOIN_DEADLINE, PEER_BULK_STREAMS, PEER_FRAME_BYTES_MAX,
    PEER_STREAMS_MAX,
};
use crate::outgoing::{BULK_STREAM, CONTROL_STREAM, NUMBERED_STREAM};
use crate::peer::Peer;
use crate::processes::Process;
use crate::roster::Verdict;
use crate::streams::{self, MEMBER_RECEIVE_WINDOW};
use crate::tcp::{Offer, Session};
use crate::transport::Shared;
use crate::{Incoming, close, frame};

/// How long the other side gets to read a refusal or an acceptance before the connection is closed.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// The task that takes calls.
pub async fn accept_calls(shared: Arc<Shared>, context: TaskContext) -> TaskResult {
    let mut calls = JoinSet::new();
    let serve = async {
        while let Some(endpoint) = shared.endpoint.current() {
            tokio::select! {
                () = accept_from(endpoint, &shared, &mut calls) => {}
                () = shared.endpoint.until_port_is_free() => {}
            }
            shared.endpoint.bind_again().await;
            shared.wake_peers();
        }
    };
    context.cancel.run_until_cancelled(serve).await;
    calls.shutdown().await;
    Ok(())
}

/// Returns when the endpoint has ended.
async fn accept_from(endpoint: iroh::Endpoint, shared: &Arc<Shared>, calls: &mut JoinSet<()>) {
    loop {
        let incoming = tokio::select! {
            incoming = endpoint.accept() => incoming,
            Some(_) = calls.join_next() => continue,
        };
        let Some(incoming) = incoming else { return };
        let handshakes = shared.gate.handshakes.clone();
        // When many are half-way, make callers prove their address first, so that spoofed ones cost nothing.
        if handshakes.available_permits() < HANDSHAKES_MAX / 2 && !incoming.remote_addr_validated() {
            // It fails only for validated addresses.
            let _ = incoming.retry();
            continue;
        }
        match handshakes.try_acquire_owned() {
            Ok(permit) => {
                calls.spawn(accept_call(shared.clone(), incoming, permit));
            }
            Err(_) => incoming.refuse(),
        }
    }
}

/// One call, from its first packet to its end.
async fn accept_call(shared: Arc<Shared>, incoming: iroh::endpoint::Incoming, handshake: OwnedSemaphorePermit) {
    let members = shared.gate.roster().member_count();
    let is_paced = Mesh::of(members) == Mesh::Sparse;
    if is_paced && timeout(duration(CALL_WAIT_MAX), shared.calls.pass(members)).await.is_err() {
        // QUIC repeats a member's call. A joiner is told, because it would take silence for a wrong address.
        let is_member =
            matches!(incoming.remote_addr(), IncomingAddr::Ip(from) if shared.gate.roster().has_member_at(from));
        return if is_member { incoming.ignore() } else { incoming.refuse() };
    }
    let from = format!("{:?}", incoming.remote_addr());
    let deadline = Duration::from_millis(HELLO_DEADLINE.0);
    let failed = |reason: String| {
        // The caller is not proven yet. The lines of all such callers count as one, so that made-up addresses do not
        // crowd out other complaints.
        if let Some(held_back) = shared.log.allow("handshake".to_owned()) {
            tracing::warn!(from, reason, held_back, "an incoming connection failed in its handshake");
        }
    };
    let accepting = match incoming.accept() {
        Ok(accepting) => accepting,
        Err(error) => return failed(error.to_string()),
    };
    let conn = match timeout(deadline, accepting).await {
        Ok(Ok(conn)) => conn,
        Ok(Err(error)) => return failed(error.to_string()),
        Err(_) => return failed("it took too long".to_owned()),
    };
    let endpoint = EndpointId(*conn.remote_id().as_bytes());
    let stranger = if shared.gate.roster().is_member(&endpoint) {
        None
    } else if let Ok(permit) = shared.gate.strangers.clone().try_acquire_owned() {
        Some(permit)
    } else {
        return close::close(&conn, close::BUSY, close::TOO_MANY_STRANGERS);
    };
    let caller = Caller { shared, conn, endpoint, from };
    let heard = timeout(deadline, caller.hear_hello()).await;
    drop(handshake);
    match heard {
        Ok(Some((send, Verdict::Member { node, process }))) => caller.serve_member(send, node, process).await,
        Ok(Some((send, Verdict::Join(request)))) => caller.serve_joiner(send, request).await,
        Ok(Some((send, Verdict::Refused(refusal)))) => caller.refuse(send, refusal).await,
        Ok(None) => {}
        Err(_) => caller.close_for_violation("no hello came in time"),
    }
    drop(stranger);
}

/// Somebody who called.
struct Caller {
    shared: Arc<Shared>,
    conn: Connection,
    endpoint: EndpointId,
    from: String,
}

impl Caller {
    /// Reads and judges the hello. None: the connection is gone.
    async fn hear_hello(&self) -> Option<(SendStream, Verdict)> {
        let (send, mut recv) = self.conn.accept_bi().await.ok()?;
        let bytes = match frame::read(&mut recv, HELLO_FRAME_BYTES_MAX).await {
            Ok(Some(bytes)) => bytes,
            Ok(None) | Err(FrameError::Lost(_)) => return None,
            Err(error) => return Some((send, unintelligible(error.to_string()))),
        };
        let verdict = match wire::decode::<Hello>(&bytes) {
            Ok(hello) => self.shared.gate.roster().judge(self.endpoint, hello),
            Err(error) => unintelligible(error.to_string()),
        };
        Some((send, verdict))
    }

    async fn refuse(&self, send: SendStream, refusal: Refusal) {
        let Caller { shared, endpoint, from, .. } = self;
        let Refusal { code, reason, .. } = refusal.clone();
        shared.metrics.refused.inc();
        if let Some(held_back) = shared.log.allow(format!("refused {endpoint} {code}")) {
            // That this node has no cluster yet is part of every start.
            if code == ErrorCode::FailedPrecondition {
                tracing::info!(%endpoint, from, %code, reason, held_back, "refused a peer");
            } else {
                tracing::warn!(%endpoint, from, %code, reason, held_back, "refused a peer");
            }
        }
        self.last_words(send, HelloAck::Refused(refusal)).await;
        close::close(&self.conn, close::REFUSED, &reason);
    }

    /// Answers, and gives the caller a moment to read the answer and hang up.
    async fn last_words(&self, mut send: SendStream, answer: HelloAck) {
        if frame::write(&mut send, wire::encode(&answer)).await.is_ok() && send.finish().is_ok() {
            // The caller hangs up as soon as it has read; one that does not is cut off.
            let _ = timeout(LAST_WORDS, self.conn.closed()).await;
        }
    }

    async fn serve_joiner(&self, send: SendStream, request: Box<JoinRequest>) {
        let (reply, answer) = oneshot::channel();
        let join = Incoming::Join { request, endpoint: self.endpoint, reply };
        let decided = async {
            self.shared.delivery.control().send(join, HELLO_FRAME_BYTES_MAX).await.ok()?;
            answer.await.ok()
        };
        let refused = |code, reason: &str| HelloAck::Refused(Refusal::new(code, reason));
        let answer = tokio::select! {
            decided = timeout(Duration::from_millis(JOIN_DEADLINE.0), decided) => match decided {
                Ok(Some(answer)) => answer,
                Ok(None) => refused(ErrorCode::Busy, "this node cannot accept new members right now; try again"),
                Err(_) => refused(ErrorCode::DeadlineExceeded, "the cluster did not decide in time; try again"),
            },
            _ = self.conn.closed() => return,
        };
        match answer {
            HelloAck::Refused(refusal) => self.refuse(send, refusal).await,
            answer => {
                self.last_words(send, answer).await;
                close::close(&self.conn, close::GOODBYE, "call again as a member");
            }
        }
    }

    async fn serve_member(&self, mut send: SendStream, node: NodeId, process: Process) {
        // The member may have been removed since the hello was judged.
        let (Some(peer), Some(local)) = (self.shared.peer(node), self.shared.gate.roster().local) else { return };
        let port = Some(self.shared.tcp_port.load(Ordering::Relaxed)).filter(|port| *port != 0);
        let session = port.and_then(|_| Session::new(self.conn.clone())).map(Arc::new);
        if let Err(refusal) = peer.called(&self.conn, process, session.as_ref()) {
            return self.refuse(send, refusal).await;
        }
        self.conn.set_receive_window(MEMBER_RECEIVE_WINDOW);
        self.conn.set_max_concurrent_uni_streams(VarInt::from_u32(STREAMS_MAX));
        self.conn.set_max_concurrent_bi_streams(VarInt::from_u32(PEER_STREAMS_MAX));
        if frame::write(&mut send, wire::encode(&local.welcome())).await.is_ok() {
            if let Some(offer) = port.zip(session.as_ref().map(|session| session.ticket)) {
                // A release without TCP may have stopped reading.
                let _ = frame::write(&mut send, wire::encode::<Offer>(&offer)).await;
            }
            if send.finish().is_ok() {
                self.read_streams(&peer, session).await;
            }
        }
        peer.call_ended(&self.conn);
    }

    /// Reads every stream until the connection ends or carries what it must not.
    async fn read_streams(&self, peer: &Arc<Peer>, session: Option<Arc<Session>>) {
        let (mut readers, mut tcp) = (JoinSet::new(), JoinSet::new());
        if let Some(session) = session.clone() {
            tcp.spawn(session.serve(self.shared.clone(), peer.clone()));
        }
        let violation = loop {
            tokio::select! {
                stream = self.conn.accept_uni() => match stream {
                    Ok(_) if readers.len() >= STREAMS_MAX as usize => break "too many streams".to_owned(),
                    Ok(stream) => {
                        readers.spawn(read_stream(self.shared.clone(), peer.clone(), session.clone(), stream));
                    }
                    Err(_) => return,
                },
                Ok(stream) = self.conn.accept_bi() => {
                    if let Some(accept) = self.shared.acceptor.get() {
                        accept(peer.node, streams::joined(stream, None));
                    }
                },
                Some(Ok(violation)) = tcp.join_next() => break violation.to_string(),
                Some(ended) = readers.join_next() => match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(FrameError::Lost(_))) if self.conn.close_reason().is_some() => return,
                    Ok(Err(error)) => break error.to_string(),
                    Err(error) => break format!("a stream reader failed: {error}"),
                },
            }
        };
        self.close_for_violation(&violation);
    }

    /// Closes the connection for what it sent, and logs one line about that.
    fn close_for_violation(&self, reason: &str) {
        self.shared.metrics.violations.inc();
        if let Some(held_back) = self.shared.log.allow(format!("violation {} {reason}", self.endpoint)) {
            let (endpoint, from) = (self.endpoint, &self.from);
            tracing::warn!(%endpoint, from, reason, held_back, "closing a peer connection that sent invalid data");
        }
        close::close(&self.conn, close::VIOLATION, reason);
    }
}

/// One control stream and the bulk streams.
const STREAMS_MAX: u32 = 1 + PEER_BULK_STREAMS as u32;

fn unintelligible(why: String) -> Verdict {
    let reason = format!("its first message cannot be read ({why}); check that it is muster, and which version");
    Verdict::Refused(Refusal::new(ErrorCode::UnsupportedVersion, reason))
}

/// Reads the first byte, which says what the stream is, and then its frames, on the thread where they belong.
async fn read_stream(
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    session: Option<Arc<Session>>,
    mut stream: RecvStream,
) -> Result<(), FrameError> {
    let kind = match stream.read_u8().await {
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(()),
        read => read?,
    };
    let (thread, mut reader) = (shared.bulk.next().clone(), JoinSet::new());
    match (kind, session) {
        (CONTROL_STREAM, _) => return read_frames(shared, peer, Channel::Control, stream).await,
        (BULK_STREAM, _) => reader.spawn_on(read_frames(shared, peer, Channel::Bulk, stream), &thread),
        (NUMBERED_STREAM, Some(session)) => reader.spawn_on(session.read_quic(shared, peer, stream), &thread),
        _ => return Err(FrameError::stream(format!("kind {kind} is neither control nor bulk"))),
    };
    // Dropping the set, when this future is dropped, drops the reader too.
    match reader.join_next().await {
        Some(Ok(ended)) => ended,
        _ => Err(FrameError::Cut),
    }
}

async fn read_frames(
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    channel: Channel,
    mut stream: RecvStream,
) -> Result<(), FrameError> {
    while let Some(bytes) = frame::read(&mut stream, PEER_FRAME_BYTES_MAX).await? {
        deliver(&shared, &peer, channel, bytes).await?;
    }
    Ok(())
}

/// Puts a frame's messages into the inbox, once there is room. If this is cancelled, it has not done so.
pub async fn deliver(shared: &Shared, peer: &Peer, channel: Channel, bytes: Vec<u8>) -> Result<(), FrameError> {
    let metrics = peer.metrics.channel(channel);
    metrics.frames_in.inc();
    metrics.bytes_in.add(bytes.len() as u64);
    let size = bytes.len();
    let PeerFrame { messages, unknown } = PeerFrame::decode_shared(&bytes.into())?;
    if unknown > 0 {
        metrics.not_understood.add(unknown);
        if let Some(held_back) = shared.log.allow(format!("unknown messages {}", peer.node)) {
            tracing::warn!(peer = %peer.node, unknown, held_back, "ignored messages that only a newer muster knows");
        }
    }
    // Without an engine the node is stopping, and what still arrives is for nobody.
    let _ = shared.delivery.frame(peer.node, peer.mesh(), channel, messages, size).await;
    Ok(())
}
