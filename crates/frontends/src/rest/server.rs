//! The listener: bounded connections, each in a task of its own, so that whatever bytes arrive on one disturb no other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::Millis;
use base::limits::{API_CONNECTIONS_MAX, API_WAITS_MAX};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use runtime::LogLimiter;
use runtime::idle::{Activity, IdleConnections};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;

use super::RestFrontend;
use super::handler::{ProbesOnly, router};
use super::listener::{Accepted, Listener};
use super::service::Mounted;
use super::waits::Waits;
use crate::limits::{API_CONNECTIONS_RESERVED, API_HEAD_BYTES_MAX, API_HEADER_TIMEOUT};

/// At most one warning about clients is logged in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Bounds of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerLimits {
    pub connections_max: usize,
    /// Connections beyond these, each of which is for one probe.
    pub reserved: usize,
    /// Streams and calls that may wait for long.
    pub waits_max: usize,
    /// A connection that has not sent a whole request head after this long is closed, also between requests.
    pub header_timeout: Millis,
    /// How long requests may go on once the server is asked to stop, except for those that wait: these end at once.
    pub drain: Millis,
}

impl Default for ServerLimits {
    fn default() -> Self {
        ServerLimits {
            connections_max: API_CONNECTIONS_MAX,
            reserved: API_CONNECTIONS_RESERVED,
            waits_max: API_WAITS_MAX as usize,
            header_timeout: API_HEADER_TIMEOUT,
            drain: Millis(2_000),
        }
    }
}

/// What a listener did, once it has stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Served {
    pub connections: u64,
    /// Turned away because there were too many.
    pub refused: u64,
    /// Streams and waiting calls that were ended, and told so, when the server stopped.
    pub ended: u64,
    /// Connections still busy when the time to drain was up.
    pub cut: usize,
}

/// Serves until `stop` is ready, then ends what waits, and lets other requests under way end within [`ServerLimits::drain`].
pub async fn serve<C: Send + Sync + 'static>(
    listener: impl Into<Listener>,
    frontend: Arc<RestFrontend<C>>,
    limits: ServerLimits,
    stop: impl Future<Output = ()> + Send,
) -> Served {
    listen(listener.into(), |waits| router(frontend, waits), limits, stop).await
}

/// Like [`serve`], for one service on a port of its own.
pub async fn serve_service(
    listener: impl Into<Listener>,
    service: Arc<dyn super::Service>,
    stop: impl Future<Output = ()> + Send,
) -> Served {
    let mounted = Mounted::new(service, true);
    let router = axum::Router::new().fallback(move |request| mounted.clone().answer(request));
    listen(listener.into(), |_| router, ServerLimits { reserved: 0, ..ServerLimits::default() }, stop).await
}

async fn listen(
    mut listener: Listener,
    router: impl FnOnce(&Waits) -> axum::Router,
    limits: ServerLimits,
    stop: impl Future<Output = ()> + Send,
) -> Served {
    let (stopping, watching) = watch::channel(false);
    let waits = Waits::new(limits.waits_max, watching.clone());
    let router = router(&waits);
    let complaints = Arc::new(LogLimiter::new(LOG_INTERVAL));
    let admission = Admission::new(limits);
    let mut connections = JoinSet::new();
    let mut served = Served::default();
    let mut stop = std::pin::pin!(stop);
    loop {
        let accepted = tokio::select! {
            () = &mut stop => break,
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept API connections");
                // Most likely out of file descriptors: trying again at once would only burn the CPU.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Some((permit, pool)) = admission.admit().await else {
            served.refused += 1;
            admission.turn_away(accepted);
            continue;
        };
        served.connections += 1;
        let activity = pool.idle.track(accepted.source(), served.connections);
        let serving = Serving {
            service: TowerToHyperService::new(router.clone()),
            probes_only: pool.probes_only,
            header_timeout: Duration::from_millis(limits.header_timeout.0),
            stopping: watching.clone(),
        };
        let complaints = complaints.clone();
        connections.spawn(async move {
            let peer = accepted.peer();
            let ended = tokio::select! {
                biased;
                () = activity.evicted() => Ok(()),
                ended = serving.connection(accepted, activity.clone()) => ended,
            };
            // In this order, so that whatever is evicted still has a place to give up.
            drop((activity, permit));
            if let Err(reason) = ended.map_err(|fault| fault.to_string())
                && let Some(held_back) = complaints.allow(())
            {
                tracing::warn!(%peer, reason, held_back, "API connection closed: it did not send a valid HTTP request");
            }
        });
    }
    drop(listener);
    let _ = stopping.send(true);
    let drained = async { while connections.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(Duration::from_millis(limits.drain.0), drained).await;
    served.cut = connections.len();
    connections.shutdown().await;
    served.ended = waits.ended();
    served
}

/// Places for connections.
struct Pool {
    places: Arc<Semaphore>,
    idle: IdleConnections,
    probes_only: bool,
}

/// Decides which new connections are served.
struct Admission {
    /// The ordinary one, then the reserve.
    pools: [Pool; 2],
    complaints: LogLimiter,
}

impl Admission {
    fn new(limits: ServerLimits) -> Admission {
        let pool = |count, probes_only| Pool {
            places: Arc::new(Semaphore::new(count)),
            idle: IdleConnections::default(),
            probes_only,
        };
        Admission {
            pools: [pool(limits.connections_max, false), pool(limits.reserved, true)],
            complaints: LogLimiter::new(LOG_INTERVAL),
        }
    }

    /// Waits at most until an evicted connection has closed.
    async fn admit(&self) -> Option<(OwnedSemaphorePermit, &Pool)> {
        for pool in &self.pools {
            if pool.places.available_permits() == 0 {
                let Some(source) = pool.idle.evict(Instant::now()) else { continue };
                if let Some(held_back) = self.complaints.allow(()) {
                    tracing::warn!(?source, held_back, "idle API connection closed: too many connections");
                }
            }
            return Some((pool.places.clone().acquire_owned().await.ok()?, pool));
        }
        None
    }

    /// Answers that there are too many connections, without waiting for the client to read it.
    fn turn_away(&self, accepted: Accepted) {
        const BODY: &str = r#"{"type":"urn:muster:error:busy","title":"busy","status":503,"detail":"too many connections","code":"busy","hint":"try again later"}"#;
        if let Some(held_back) = self.complaints.allow(()) {
            tracing::warn!(peer = %accepted.peer(), held_back, "API connection refused: too many connections");
        }
        accepted.close_with(&format!(
            "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\ncontent-length: {}\r\n\
             retry-after: 1\r\nconnection: close\r\n\r\n{BODY}",
            BODY.len()
        ));
    }
}

/// Why a connection was closed for what its client sent.
#[derive(Debug, thiserror::Error)]
enum ClientFault {
    #[error("it was too slow")]
    TooSlow(#[from] tokio::time::error::Elapsed),
    #[error(transparent)]
    Handshake(#[from] tls::AcceptError),
    #[error(transparent)]
    Http(hyper::Error),
}

/// How a connection is served.
struct Serving {
    service: TowerToHyperService<axum::Router>,
    /// It has a place in reserve.
    probes_only: bool,
    header_timeout: Duration,
    stopping: watch::Receiver<bool>,
}

impl Serving {
    /// Serves one connection to its end. Fails if it is closed for what it sent: a client that hangs up while it waits for
    /// an answer, or that keeps a connection for later, does nothing wrong.
    async fn connection(self, accepted: Accepted, activity: Arc<Activity>) -> Result<(), ClientFault> {
        let Serving { service, probes_only, header_timeout, mut stopping } = self;
        // An error means that the server is gone: stop all the same.
        let mut stop = std::pin::pin!(async { drop(stopping.wait_for(|stop| *stop).await) });
        let opened = tokio::select! {
            biased;
            opened = tokio::time::timeout(header_timeout, accepted.open(activity)) => opened,
            () = &mut stop => return Ok(()),
        };
        let (stream, connection) = opened??;
        let asked = AtomicBool::new(false);
        let service = service_fn(|mut request: hyper::Request<Incoming>| {
            asked.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(connection.clone());
            if probes_only {
                request.extensions_mut().insert(ProbesOnly);
            }
            service.call(request)
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(header_timeout)
            .keep_alive(!probes_only)
            .max_header_size(API_HEAD_BYTES_MAX)
            .max_buf_size(API_HEAD_BYTES_MAX);
        let mut serving = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
        let ended = tokio::select! {
            ended = serving.as_mut() => ended,
            () = stop => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        };
        let Err(error) = ended else {
            connection.after_upgrade.run().await;
            return Ok(());
        };
        if error.is_parse() || (!asked.load(Ordering::Relaxed) && (error.is_incomplete_message() || error.is_timeout()))
        {
            return Err(ClientFault::Http(error));
        }
        tracing::debug!(peer = %connection.peer, reason = &error as &dyn std::error::Error, "API connection ended");
        Ok(())
    }
}
