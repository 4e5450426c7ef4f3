//! Which connection makes room when a listener is full.
//!
//! A connection is idle while the node waits for its client: for a handshake, a head, a body, or to read an answer. Timeouts
//! alone would let anyone keep all connections occupied. So a new connection replaces the oldest idle one of the source
//! that has the most.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A connection is left alone for this long, so that clients of a busy node do not displace each other, ...
const GRACE: Duration = Duration::from_secs(1);
/// ... unless this many are idle.
const FLOOD: usize = 128;

/// Whose connections count together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Network(IpAddr),
    User(u32),
}

/// Since when a connection is idle, and its number.
type Key = (Instant, u64);
type Queues = BTreeMap<Source, BTreeMap<Key, Arc<Notify>>>;

/// The idle connections of one listener.
#[derive(Clone, Default)]
pub struct IdleConnections(Arc<Mutex<Queues>>);

impl IdleConnections {
    /// Adds a new connection. Each has another `number`.
    pub fn track(&self, source: Source, number: u64) -> Arc<Activity> {
        let activity = Activity {
            all: self.clone(),
            source,
            number,
            since: Mutex::new(None),
            requests: Mutex::new(0),
            evicted: Arc::default(),
        };
        activity.set_idle(true);
        Arc::new(activity)
    }

    /// Tells one to close, if any has to.
    pub fn evict(&self, now: Instant) -> Option<Source> {
        let mut queues = self.0.lock();
        let flood = queues.values().map(BTreeMap::len).sum::<usize>() >= FLOOD;
        let oldest = queues.iter().filter_map(|(source, queue)| Some((*source, queue.len(), *queue.keys().next()?)));
        let (source, _, key) = oldest
            .filter(|(_, _, (since, _))| flood || now.duration_since(*since) >= GRACE)
            .max_by_key(|(_, count, key)| (*count, std::cmp::Reverse(*key)))?;
        remove(&mut queues, source, key)?.notify_one();
        Some(source)
    }
}

/// Whether one connection is idle.
pub struct Activity {
    all: IdleConnections,
    source: Source,
    number: u64,
    since: Mutex<Option<Instant>>,
    /// How many [`Busy`] exist. HTTP/2 has several requests at once.
    requests: Mutex<usize>,
    evicted: Arc<Notify>,
}

/// Keeps a connection from being evicted.
pub struct Busy(Arc<Activity>);

impl Activity {
    pub fn busy(self: &Arc<Activity>) -> Busy {
        let mut requests = self.requests.lock();
        *requests += 1;
        self.set_idle(false);
        Busy(self.clone())
    }

    pub async fn evicted(&self) {
        self.evicted.notified().await;
    }

    fn set_idle(&self, idle: bool) {
        let (mut since, mut queues) = (self.since.lock(), self.all.0.lock());
        if let Some(before) = std::mem::replace(&mut *since, idle.then(Instant::now)) {
            remove(&mut queues, self.source, (before, self.number));
        }
        if let Some(now) = *since {
            queues.entry(self.source).or_default().insert((now, self.number), self.evicted.clone());
        }
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        self.set_idle(false);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut requests = self.0.requests.lock();
        *requests -= 1;
        self.0.set_idle(*requests == 0);
    }
}

fn remove(queues: &mut Queues, source: Source, key: Key) -> Option<Arc<Notify>> {
    let queue = queues.get_mut(&source)?;
    let removed = queue.remove(&key);
    if queue.is_empty() {
        queues.remove(&source);
    }
    removed
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_source_with_the_most_loses_its_oldest() {
        let (idle, start) = (IdleConnections::default(), Instant::now());
        let hosts = ["192.0.2.1", "2001:db8::", "2001:db8::", "2001:db8::"];
        let all: Vec<_> =
            (0..).zip(hosts).map(|(n, host)| idle.track(Source::Network(host.parse().unwrap()), n)).collect();
        let busy = all[1].busy();
        let next = |now| idle.evict(now).and(all.iter().position(|one| one.evicted().now_or_never().is_some()));
        assert_eq!(next(start), None);
        assert_eq!([(); 4].map(|()| next(Instant::now() + GRACE)), [Some(2), Some(0), Some(3), None]);
        drop((busy, all));
        assert!(idle.0.lock().is_empty());
    }
}
