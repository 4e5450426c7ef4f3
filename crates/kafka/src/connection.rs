//! One connection: reads requests, and answers them in the same order.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base::limits::{KAFKA_CONNECTION_BYTES_MAX, KAFKA_PIPELINE_MAX};
use bytes::{Buf, BufMut, Bytes};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt, TryFutureExt};
use kafka_protocol::messages::ApiKey;
use runtime::WhenWoken;
use tls::WriteHalf;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};

use crate::access::{Login, PendingLogin, Sasl, is_enforced};
use crate::client::ConnectionState;
use crate::dispatch::{self, EncodeError, Outcome, Refused, Started};
use crate::frame::{FrameError, FrameReader, Reserved};
use crate::listener::Shared;
use crate::memory::{Lease, Transfer};
use crate::order;
use crate::parts::Parts;

/// Small responses that are ready are written together, up to this many bytes.
const WRITE_BYTES: usize = 256 << 10;

/// A connection from which nothing has been read.
pub(crate) enum Accepted {
    Tcp(TcpStream),
    Guest(base::StartId, Box<dyn tls::Duplex>),
}

/// Why the listener closed a connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closed {
    #[error("the client sent nothing for {0}")]
    Idle(base::Millis),
    #[error(transparent)]
    Tls(#[from] tls::AcceptError),
    #[error("the login failed")]
    LoginFailed,
    #[error("the client did not log in in time")]
    LoginOverdue,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("{0}")]
    Request(String),
    #[error("cannot write to the client")]
    Write(#[source] std::io::Error),
    #[error("cannot encode a response: {0}")]
    Encode(EncodeError),
}

/// A request that has not been answered yet.
struct Account {
    api: ApiKey,
    began: Instant,
    bytes: usize,
    _memory: Reserved,
}

/// Waits for the client's first byte, and for its TLS handshake if it begins one.
async fn accept(
    shared: &Shared,
    stream: Accepted,
    host: IpAddr,
    pending: PendingLogin,
) -> Result<(tls::Stream, Arc<ConnectionState>), Closed> {
    let state = |login| Arc::new(ConnectionState::new(host, login, shared.metrics.throttled.clone()));
    let stream = match stream {
        Accepted::Tcp(stream) => stream,
        Accepted::Guest(start, stream) => {
            let login = Login::of_guest(&shared.broker.metadata(), host, start);
            return Ok((tls::Stream::Guest(stream), state(login)));
        }
    };
    let idle = shared.config.idle_timeout;
    let accepted = timeout(Duration::from_millis(idle.0), shared.security.acceptor().accept(stream));
    let stream = accepted.await.map_err(|_| Closed::Idle(idle))??;
    if stream.client_certificate().is_some() {
        shared.catch_up.wait(&*shared.broker).await;
    }
    let login = Login::new(&shared.broker.metadata(), host, &stream, pending);
    Ok((stream, state(login)))
}

/// Serves one client until it disconnects or has to be disconnected. Reads no more than it may buffer.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    stream: Accepted,
    peer: SocketAddr,
    pending: PendingLogin,
) -> Result<(), Closed> {
    let host = peer.ip();
    let (mut stream, state) = accept(&shared, stream, host, pending).await?;
    let _listed = shared.connections.add(peer, state.clone());
    let (from, mut to) = stream.split();
    let mut sasl = Sasl::new(&shared, &state.login);
    let must_log_in = || state.login.is_pending() && is_enforced(&shared.broker.metadata());
    let reader = FrameReader::new(from, shared.config.frame_bytes_max, &shared.requests, host);
    let frames =
        futures::stream::unfold(reader, |mut it| async { Some((it.next(must_log_in).await.transpose()?, it)) });
    let mut frames = std::pin::pin!(frames);
    let mut under_way = FuturesOrdered::new();
    let mut accounts: VecDeque<Account> = VecDeque::new();
    let idle_timeout = Duration::from_millis(shared.config.idle_timeout.0);
    let mut last_activity = Instant::now();
    // The timer is set anew only when it fires, not with each request.
    let mut idle = WhenWoken::new(sleep_until(last_activity + idle_timeout));
    // A request that was read and has not started. Nothing is read behind it.
    let mut waiting: Option<(Bytes, Reserved)> = None;
    loop {
        state.traffic.under_way.set(accounts.len() as f64);
        let muted = state.muted_until();
        let may_start = |frame: &[u8]| muted.is_none() && order::may_start(frame, accounts.iter().map(|it| it.api));
        if let Some((frame, memory)) = waiting.take_if(|(frame, _)| may_start(frame)) {
            let bytes = frame.len();
            // Boxed, so that idle connections do not carry it.
            let Started { api, outcome } = Box::pin(dispatch::start(&shared, &state, &mut sasl, frame)).await?;
            under_way.push_back(outcome);
            accounts.push_back(Account { api, began: last_activity, bytes, _memory: memory });
            continue;
        }
        let weight: usize = accounts.iter().map(|account| account.bytes).sum();
        let room = under_way.len() < KAFKA_PIPELINE_MAX && weight < KAFKA_CONNECTION_BYTES_MAX;
        tokio::select! {
            frame = frames.next(), if room && waiting.is_none() && muted.is_none() => {
                let Some(frame) = frame.transpose()? else { return Ok(()) };
                shared.metrics.bytes_in.add(frame.0.len() as u64);
                state.traffic.bytes_in.add(frame.0.len() as u64);
                last_activity = Instant::now();
                waiting = Some(frame);
            }
            Some(outcome) = under_way.next(), if !under_way.is_empty() => {
                let mut out = Output { bytes: Parts::default(), lease: shared.responses.lease(host) };
                let (mut next, mut result) = (Some(outcome), Ok(()));
                while let Some(outcome) = next {
                    if let Some(Account { api, began, .. }) = accounts.pop_front() {
                        shared.metrics.answered(api, began.elapsed().as_secs_f64());
                    }
                    result = out.put(outcome);
                    let more = result.is_ok() && out.bytes.len() < WRITE_BYTES;
                    next = if more { under_way.next().now_or_never().flatten() } else { None };
                }
                shared.metrics.bytes_out.add(out.bytes.len() as u64);
                state.traffic.bytes_out.add(out.bytes.len() as u64);
                // What was answered before a failure still belongs to the client.
                out.write(&mut to).await.map_err(Closed::Write).and(result)?;
                last_activity = Instant::now();
            }
            () = async { sleep_until(muted.unwrap_or(last_activity)).await }, if muted.is_some() => {}
            () = &mut idle, if muted.is_none() && under_way.is_empty() => {
                if last_activity.elapsed() >= idle_timeout {
                    return Err(Closed::Idle(shared.config.idle_timeout));
                }
                idle = WhenWoken::new(sleep_until(last_activity + idle_timeout));
            }
        }
    }
}

/// Responses that are written together.
struct Output {
    bytes: Parts,
    lease: Lease,
}

impl Output {
    fn put(&mut self, outcome: Outcome) -> Result<(), Closed> {
        match outcome {
            Outcome::Answer(mut answer) => {
                if let Some(lease) = answer.lease.take() {
                    self.lease = lease;
                }
                answer.encode(&mut self.bytes).map_err(Closed::Encode)
            }
            Outcome::Bare(message) => {
                self.bytes.own.put_u32(message.len() as u32);
                self.bytes.own.put_slice(message.as_bytes());
                Ok(())
            }
            Outcome::LoginFailed(last) => self.put(*last).and(Err(Closed::LoginFailed)),
            Outcome::Silence => Ok(()),
            Outcome::Close(reason) => Err(Closed::Request(reason)),
        }
    }

    async fn write(mut self, to: &mut WriteHalf<'_>) -> std::io::Result<()> {
        self.lease.force(self.bytes.len());
        let mut rest = self.bytes.write_ready(to).await?;
        let mut transfer = Transfer::new(&self.lease);
        while rest.has_remaining() {
            if transfer.step(to.write_buf(&mut rest)).await? == 0 {
                return Err(std::io::ErrorKind::WriteZero.into());
            }
        }
        transfer.step(to.flush().map_ok(|()| 0)).await.map(drop)
    }
}
