//! One bulk lane to a peer that offers TCP: over TCP while that works, over its QUIC stream before and in between.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::Mesh;
use dialling::TCP_AFTER_BYTES_PER_SECOND;
use iroh::endpoint::{Connection, SendStream, WriteError};
use parking_lot::Mutex;
use runtime::WhenWoken;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use wire::Channel;

use super::connect::{Connected, connect};
use super::{NoTcp, Offer, PROBE_INTERVAL, SILENCE_MAX, WINDOW_BYTES};
use crate::frame::{self, Body};
use crate::outgoing::{self, NUMBERED_STREAM, Outgoing};
use crate::peer::{Peer, rtt};
use crate::transport::Shared;

/// Between attempts: doubles from the first to the second, and starts over after a connection that lasted that long or
/// carried a whole window. That one was probably only late on a busy host, where QUIC would cost the most.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Writes one lane's messages until the QUIC connection is lost; returns why it was.
pub async fn write_lane(shared: Arc<Shared>, peer: Arc<Peer>, conn: Connection, offer: Offer, lane: usize) -> String {
    let route = Route { shared, peer, conn, offer, lane };
    let kind = [NUMBERED_STREAM, u8::try_from(lane).expect("there are few lanes")];
    if let Some(stream) = outgoing::open_stream(&route.conn, &kind).await {
        let Err(_) = route.write_all(stream).await;
    }
    outgoing::why_lost(&route.conn)
}

#[derive(Clone)]
struct Route {
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    conn: Connection,
    offer: Offer,
    lane: usize,
}

impl Route {
    async fn write_all(&self, mut quic: SendStream) -> Result<Infallible, WriteError> {
        let mut number = 0;
        let mut pause = Duration::ZERO;
        loop {
            number = self.write_while_light(&mut quic, number).await?;
            // A task of its own, so that a handshake goes on while QUIC makes this one wait.
            let mut connecting = JoinSet::new();
            connecting.spawn(self.clone().connect(pause));
            let (tcp, paused) = loop {
                let frame = tokio::select! {
                    biased;
                    Some(Ok(connected)) = connecting.join_next() => break connected,
                    frame = self.next_frame() => frame,
                };
                write_quic(&mut quic, number, &frame.body).await?;
                frame.count_as_sent(&self.peer);
                number += 1;
            };
            let (began, window) = (Instant::now(), Window::new(number));
            self.peer.set_tcp(self.lane, Ok(()));
            let Err(error) = self.write_tcp(tcp, &window).await;
            self.peer.metrics.tcp_fallbacks.inc();
            self.without_tcp(NoTcp::Lost { cause: error.to_string() });
            let Unconfirmed { first, frames, confirmed_bytes, .. } = window.unconfirmed.into_inner();
            pause =
                if began.elapsed() < RETRY_MAX && confirmed_bytes < WINDOW_BYTES { longer(paused) } else { RETRY_MIN };
            number = first;
            for body in frames {
                write_quic(&mut quic, number, &body).await?;
                number += 1;
            }
        }
    }

    /// In a large cluster, most lanes carry too little to be worth a handshake. Returns the number of the next frame.
    async fn write_while_light(&self, quic: &mut SendStream, mut number: u64) -> Result<u64, WriteError> {
        let mut bytes = 0;
        let mut second = Instant::now();
        if self.peer.mesh() == Mesh::Full {
            return Ok(number);
        }
        if number == 0 {
            self.peer.set_tcp(self.lane, Err(NoTcp::Unneeded));
        }
        while bytes < TCP_AFTER_BYTES_PER_SECOND {
            let frame = self.next_frame().await;
            if second.elapsed() >= Duration::from_secs(1) {
                (bytes, second) = (0, Instant::now());
            }
            write_quic(quic, number, &frame.body).await?;
            frame.count_as_sent(&self.peer);
            (number, bytes) = (number + 1, bytes + frame.body.len());
        }
        Ok(number)
    }

    async fn next_frame(&self) -> Outgoing {
        outgoing::next_frame(&self.peer, Channel::Bulk, self.lane).await
    }

    /// Tries until it has a connection; returns it with the last pause.
    async fn connect(self, mut pause: Duration) -> (Connected, Duration) {
        loop {
            sleep(pause).await;
            match connect(&self.shared, &self.peer, &self.conn, self.offer, self.lane).await {
                Ok(stream) => return (stream, pause),
                Err(reason) => self.without_tcp(reason),
            }
            pause = longer(pause);
        }
    }

    fn without_tcp(&self, reason: NoTcp) {
        // Once, not with each attempt: a firewall may be meant to stay as it is.
        if self.peer.set_tcp(self.lane, Err(reason.clone()))
            && let Some(held_back) = self.shared.log.allow(format!("tcp {}", self.peer.node))
        {
            let reason = reason.to_string();
            tracing::info!(peer = %self.peer.node, reason, held_back, "sending bulk data over QUIC instead of TCP");
        }
    }

    async fn write_tcp(&self, stream: Connected, window: &Window) -> io::Result<Infallible> {
        let silence_max = SILENCE_MAX + 2 * rtt(&self.conn).unwrap_or_default();
        let (reading, writing) = tokio::io::split(stream);
        tokio::select! {
            // Receipts first: if this task was the late one, they are waiting.
            biased;
            failed = WhenWoken::new(window.read_receipts(reading)) => failed,
            failed = self.write_frames(writing, window) => failed,
            failed = WhenWoken::new(window.watch(silence_max)) => failed,
        }
    }

    async fn write_frames(&self, mut stream: impl AsyncWrite + Unpin, window: &Window) -> io::Result<Infallible> {
        // Not restarted by each frame: that would cost more than a needless probe.
        let mut probes = tokio::time::interval_at(Instant::now() + PROBE_INTERVAL, PROBE_INTERVAL);
        probes.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            window.has_room().await;
            let body = tokio::select! {
                biased;
                frame = self.next_frame() => {
                    frame.count_as_sent(&self.peer);
                    frame.body
                }
                _ = probes.tick() => Body::default(),
            };
            let header = frame::numbered_header(window.push(body.clone()), body.len());
            body.write_flushed(&header, &mut stream).await?;
            self.peer.metrics.tcp_bytes_out.add(body.len() as u64);
        }
    }
}

fn longer(pause: Duration) -> Duration {
    (pause * 2).clamp(RETRY_MIN, RETRY_MAX)
}

async fn write_quic(stream: &mut SendStream, number: u64, body: &Body) -> Result<(), WriteError> {
    body.write_quic(&frame::numbered_header(number, body.len()), stream).await
}

/// What was written to a TCP connection and may not have arrived.
struct Window {
    unconfirmed: Mutex<Unconfirmed>,
    /// It was empty, and is no longer.
    opened: Notify,
    /// A receipt came.
    confirmed: Notify,
}

struct Unconfirmed {
    /// The number of the first of `frames`.
    first: u64,
    frames: VecDeque<Body>,
    bytes: usize,
    /// Of all earlier frames of the connection.
    confirmed_bytes: usize,
    /// Since when a receipt is expected, if there are frames.
    since: Instant,
}

impl Window {
    fn new(first: u64) -> Window {
        let unconfirmed =
            Unconfirmed { first, frames: VecDeque::new(), bytes: 0, confirmed_bytes: 0, since: Instant::now() };
        Window { unconfirmed: Mutex::new(unconfirmed), opened: Notify::new(), confirmed: Notify::new() }
    }

    async fn has_room(&self) {
        while self.unconfirmed.lock().bytes >= WINDOW_BYTES {
            self.confirmed.notified().await;
        }
    }

    /// Returns the frame's number.
    fn push(&self, body: Body) -> u64 {
        let mut unconfirmed = self.unconfirmed.lock();
        if unconfirmed.frames.is_empty() {
            unconfirmed.since = Instant::now();
            self.opened.notify_one();
        }
        let number = unconfirmed.first + unconfirmed.frames.len() as u64;
        unconfirmed.bytes += frame::NUMBERED_HEADER_BYTES + body.len();
        unconfirmed.frames.push_back(body);
        number
    }

    async fn read_receipts(&self, mut stream: impl AsyncRead + Unpin) -> io::Result<Infallible> {
        loop {
            let due = stream.read_u64().await.map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => io::Error::other("the peer closed it"),
                _ => error,
            })?;
            let mut unconfirmed = self.unconfirmed.lock();
            unconfirmed.since = Instant::now();
            while unconfirmed.first < due {
                let body = unconfirmed.frames.pop_front().ok_or_else(|| io::Error::other("a receipt is invalid"))?;
                unconfirmed.bytes -= frame::NUMBERED_HEADER_BYTES + body.len();
                unconfirmed.confirmed_bytes = unconfirmed.confirmed_bytes.saturating_add(body.len());
                unconfirmed.first += 1;
            }
            self.confirmed.notify_one();
        }
    }

    /// Fails once a receipt is overdue. The kernel would try for a quarter of an hour.
    async fn watch(&self, silence_max: Duration) -> io::Result<Infallible> {
        loop {
            let since = Some(self.unconfirmed.lock()).filter(|it| !it.frames.is_empty()).map(|it| it.since);
            match since {
                None => self.opened.notified().await,
                Some(since) if since.elapsed() < silence_max => sleep_until(since + silence_max).await,
                Some(_) => return Err(io::Error::other(format!("no answer within {} ms", silence_max.as_millis()))),
            }
        }
    }
}
