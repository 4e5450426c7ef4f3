//! Memory that the connections of a node share, so that no client can exhaust it.
//!
//! A host may hold as much as is left free. Alone it gets half of a pool, two hosts get a third each, and there is always room for
//! a newcomer. Among the connections of one host, a large lease leaves room for smaller ones, and those that stall are closed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Gauge;
use tokio::time::Instant;

use crate::limits::{KAFKA_PROGRESS_BYTES_MIN, KAFKA_WRITE_TIMEOUT};

/// The longest pause between two attempts to get memory. Waking all who wait at each release would cost more.
const RETRY_MAX: Duration = Duration::from_millis(250);
/// Progress is measured over this time, and memory counts as short for as long after a refusal.
const WINDOW: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Held {
    bytes: usize,
    refused: Option<Instant>,
}

struct Ledger {
    capacity: usize,
    used: usize,
    hosts: BTreeMap<IpAddr, Held>,
    gauge: Gauge,
}

impl Ledger {
    fn room(&self, host: IpAddr) -> usize {
        self.capacity.saturating_sub(self.used + self.hosts.get(&host).map_or(0, |held| held.bytes)) / 2
    }

    fn change(&mut self, host: IpAddr, from: usize, to: usize) {
        let held = self.hosts.entry(host).or_default();
        (held.bytes, self.used) = (held.bytes - from + to, self.used - from + to);
        if held.bytes == 0 {
            self.hosts.remove(&host);
        }
        self.gauge.set(self.used as f64);
    }
}

/// Memory for one purpose.
pub(crate) struct Pool(Arc<Mutex<Ledger>>);

impl Pool {
    pub(crate) fn new(capacity: usize, gauge: Gauge) -> Pool {
        Pool(Arc::new(Mutex::new(Ledger { capacity, used: 0, hosts: BTreeMap::new(), gauge })))
    }

    /// A lease of no bytes yet.
    pub(crate) fn lease(&self, host: IpAddr) -> Lease {
        Lease { ledger: self.0.clone(), host, bytes: 0 }
    }
}

/// Bytes of a pool, until it is dropped.
pub(crate) struct Lease {
    ledger: Arc<Mutex<Ledger>>,
    host: IpAddr,
    bytes: usize,
}

impl Lease {
    /// How much more its host may hold.
    pub(crate) fn room(&self) -> usize {
        self.ledger.lock().room(self.host)
    }

    /// The bytes that are in use in the whole pool, by all hosts together.
    pub(crate) fn pool_used(&self) -> usize {
        self.ledger.lock().used
    }

    /// Makes it `bytes` large, if there is room.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        let (mut ledger, more) = (self.ledger.lock(), bytes.saturating_sub(self.bytes));
        if more + more / 4 > ledger.room(self.host) {
            ledger.hosts.entry(self.host).and_modify(|held| held.refused = Some(Instant::now()));
            return false;
        }
        ledger.change(self.host, self.bytes, bytes);
        drop(ledger);
        self.bytes = bytes;
        true
    }

    /// Makes it `bytes` large, once there is room.
    pub(crate) async fn resize(&mut self, bytes: usize) {
        let mut pause = Duration::from_millis(1);
        while !self.try_resize(bytes) {
            tokio::time::sleep(pause).await;
            pause = RETRY_MAX.min(2 * pause);
        }
    }

    /// Counts memory that is in use already, whether there is room or not.
    pub(crate) fn force(&mut self, bytes: usize) {
        self.ledger.lock().change(self.host, self.bytes, bytes);
        self.bytes = bytes;
    }

    /// Whether others need what it holds.
    fn is_wanted(&self) -> bool {
        let ledger = self.ledger.lock();
        let refused = ledger.hosts.get(&self.host).and_then(|held| held.refused);
        self.bytes > 0 && (ledger.room(self.host) == 0 || refused.is_some_and(|at| at.elapsed() < WINDOW))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.force(0);
        }
    }
}

/// Watches a request or response on its way through a socket.
pub(crate) struct Transfer<'a> {
    lease: &'a Lease,
    /// Of the current window: the bytes that were moved, and the time spent waiting for the client.
    moved: usize,
    waited: Duration,
}

impl Transfer<'_> {
    pub(crate) fn new(lease: &Lease) -> Transfer<'_> {
        Transfer { lease, moved: 0, waited: Duration::ZERO }
    }

    /// One read or write. Fails if the client is silent for long, or slow while others need the memory.
    pub(crate) async fn step(&mut self, io: impl Future<Output = io::Result<usize>>) -> io::Result<usize> {
        let mut io = std::pin::pin!(io);
        // Most steps need not wait, and so need neither clock nor timer.
        if let Poll::Ready(moved) = poll_fn(|context| Poll::Ready(io.as_mut().poll(context))).await {
            return moved.inspect(|bytes| self.moved += bytes);
        }
        let began = Instant::now();
        loop {
            let attempt = Instant::now();
            if let Ok(moved) = tokio::time::timeout(WINDOW.saturating_sub(self.waited), &mut io).await {
                // Time beyond the window passed because the connection was busy or throttled, not because of the client.
                self.waited += Some(attempt.elapsed()).filter(|time| *time < WINDOW).unwrap_or_default();
                return moved.inspect(|bytes| self.moved += bytes);
            }
            if self.moved < KAFKA_PROGRESS_BYTES_MIN * WINDOW.as_secs() as usize && self.lease.is_wanted() {
                return Err(io::Error::other("it is too slow, and holds memory that other clients wait for"));
            }
            if began.elapsed() > Duration::from_millis(KAFKA_WRITE_TIMEOUT.0) {
                return Err(io::Error::other(format!("it has stalled for {KAFKA_WRITE_TIMEOUT}")));
            }
            (self.moved, self.waited) = (0, Duration::ZERO);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn pool(capacity: usize) -> Pool {
        Pool::new(capacity, runtime::Registry::new().gauge("muster_test_bytes", "In use.", &[]))
    }

    fn take_all(pool: &Pool, host: u8, step: usize) -> Lease {
        let mut lease = pool.lease([10, 0, 0, host].into());
        while lease.try_resize(lease.bytes + step) {}
        lease
    }

    #[test]
    fn a_greedy_host_leaves_room_for_others_and_for_its_own_small_requests() {
        let pool = pool(1_000);
        let leases = [take_all(&pool, 1, 100), take_all(&pool, 1, 1), take_all(&pool, 2, 1)];
        assert_eq!(leases.each_ref().map(|lease| lease.bytes), [400, 100, 250]);
        let mut modest = pool.lease([10, 0, 0, 3].into());
        assert!(modest.try_resize(10));
        assert!(leases[0].is_wanted() && !modest.is_wanted());
        drop((leases, modest));
        let ledger = pool.0.lock();
        assert_eq!((ledger.used, ledger.hosts.len()), (0, 0));
    }
}
