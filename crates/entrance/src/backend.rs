//! One replica, with the connections that are kept for its next requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use metadata::Endpoint;
use metadata::balancing::NotConnected;
use parking_lot::Mutex;

use crate::body::RequestBody;
use crate::limits::{ENTRANCE_IDLE_MAX, duration};
use crate::upstream::{Cluster, Silence};
use crate::watched::run_until;

/// Further idle connections are kept only for [`SURELY_OPEN_FOR`], because other nodes may need their places at the replica.
const IDLE_MAX: usize = 64;
/// Servers close idle connections after two seconds or more. A request that cannot be repeated must not race with that.
const SURELY_OPEN_FOR: Duration = Duration::from_secs(1);
/// Of an answer's head, and of what is read ahead.
const BUFFER_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Backend {
    pub endpoint: Endpoint,
    /// The most recently used comes last.
    idle: Mutex<VecDeque<Link>>,
    running: AtomicUsize,
}

/// An HTTP/1 connection to the replica.
pub(crate) struct Link {
    pub sender: SendRequest<RequestBody>,
    pub silence: Silence,
    pub is_reused: bool,
}

/// One request's use of a replica. Dropping it keeps the link for the next request.
pub(crate) struct Lease {
    backend: Arc<Backend>,
    link: Option<Link>,
}

impl Backend {
    pub fn new(endpoint: Endpoint) -> Backend {
        Backend { endpoint, idle: Mutex::default(), running: AtomicUsize::new(0) }
    }

    pub fn running(&self) -> usize {
        self.running.load(Ordering::Relaxed)
    }

    pub fn lease(self: Arc<Self>) -> Lease {
        self.running.fetch_add(1, Ordering::Relaxed);
        Lease { backend: self, link: None }
    }

    fn take_idle(&self, may_repeat: bool) -> Option<Link> {
        let mut idle = self.idle.lock();
        let is_usable =
            |link: &Link| link.sender.is_ready() && (may_repeat || link.silence.since().elapsed() < SURELY_OPEN_FOR);
        let index = idle.iter().rposition(is_usable)?;
        idle.remove(index).inspect(|link| link.silence.end())
    }
}

impl Lease {
    /// Lets the answer be silent for any time.
    pub fn allow_silence(&self) {
        self.link.iter().for_each(|link| link.silence.allow(None));
    }

    /// A kept connection if `reuse` allows that, or a new one.
    pub async fn link(
        &mut self,
        cluster: &dyn Cluster,
        reuse: bool,
        may_repeat: bool,
    ) -> Result<&mut Link, NotConnected> {
        if reuse && let Some(link) = self.backend.take_idle(may_repeat) {
            return Ok(self.link.insert(link));
        }
        let stream = cluster.dial(self.backend.endpoint).await?;
        let silence = stream.silence.clone();
        let handshake =
            Builder::new().max_buf_size(BUFFER_BYTES_MAX).title_case_headers(true).handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(|_| NotConnected::Refused)?;
        let watched = silence.clone();
        // The request learns of a failure through its answer.
        let connection = tokio::spawn(connection.with_upgrades());
        tokio::spawn(run_until(connection, async move { watched.until_too_long().await }));
        Ok(self.link.insert(Link { sender, silence, is_reused: false }))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.backend.running.fetch_sub(1, Ordering::Relaxed);
        if let Some(link) =
            self.link.take().filter(|link| !link.sender.is_closed() && !self.backend.endpoint.is_retired)
        {
            let mut idle = self.backend.idle.lock();
            if idle.len() == idle.capacity() || idle.back().is_some_and(|link| link.sender.is_closed()) {
                idle.retain(|link| !link.sender.is_closed());
            }
            link.silence.allow(Some(if idle.len() < IDLE_MAX { duration(ENTRANCE_IDLE_MAX) } else { SURELY_OPEN_FOR }));
            idle.push_back(Link { is_reused: true, ..link });
        }
    }
}
