//! Holds clients to their quotas (KIP-13, KIP-124).
//!
//! Each quota is a leaky bucket that holds one second's worth. A request that overfills it is still carried out. Its response names
//! the time that the excess takes to drain, and the connection is not read for as long (KIP-219).

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use metadata::{Metadata, QuotaKind, QuotaName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{QUOTA_DELAY_MAX, QUOTA_METERS_MAX};

const DELAY_MAX: Duration = Duration::from_millis(QUOTA_DELAY_MAX.0);
/// How often empty buckets are forgotten.
const SWEEP: Duration = Duration::from_secs(1);

struct Bucket {
    level: f64,
    /// What drains in a second.
    rate: f64,
    at: Instant,
}

impl Bucket {
    fn level_at(&self, now: Instant) -> f64 {
        (self.level - self.rate * now.duration_since(self.at).as_secs_f64()).max(0.0)
    }
}

#[derive(Default)]
struct Buckets {
    /// By the hash of user and client id, which may have 32 KiB. `None` is shared by those for whom there is no room.
    all: BTreeMap<(QuotaKind, Option<u64>), Bucket>,
    swept: Option<Instant>,
}

/// What the clients of this node have used.
#[derive(Default)]
pub(crate) struct Meters {
    buckets: Arc<Mutex<Buckets>>,
    hasher: RandomState,
}

impl Meters {
    /// `None`: the client has no such quota.
    pub(crate) fn of(&self, metadata: &Metadata, user: &str, client_id: &str, kind: QuotaKind) -> Option<Meter> {
        let (entity, rate) = metadata.quota(user, client_id, kind)?;
        let part = |name: QuotaName, text| (name != QuotaName::Absent).then_some(text);
        let client = Some(self.hasher.hash_one((part(entity.user, user), part(entity.client_id, client_id))));
        Some(Meter { buckets: self.buckets.clone(), kind, client, rate })
    }
}

/// One quota of one client.
#[derive(Clone)]
pub(crate) struct Meter {
    buckets: Arc<Mutex<Buckets>>,
    kind: QuotaKind,
    client: Option<u64>,
    /// Per second.
    pub(crate) rate: u64,
}

impl Meter {
    /// Counts what was used; how long the client has to pause.
    pub(crate) fn charge(&self, amount: u64) -> Duration {
        self.charge_at(amount, Instant::now())
    }

    fn charge_at(&self, amount: u64, now: Instant) -> Duration {
        let mut buckets = self.buckets.lock();
        if buckets.swept.is_none_or(|swept| now > swept + SWEEP) {
            buckets.all.retain(|_, bucket| bucket.level_at(now) > 0.0);
            buckets.swept = Some(now);
        }
        let room = buckets.all.len() < QUOTA_METERS_MAX || buckets.all.contains_key(&(self.kind, self.client));
        let (key, rate) = ((self.kind, self.client.filter(|_| room)), self.rate as f64);
        let level = buckets.all.get(&key).map_or(0.0, |bucket| bucket.level_at(now)) + amount as f64;
        let level = level.min(rate * (1.0 + DELAY_MAX.as_secs_f64()));
        buckets.all.insert(key, Bucket { level, rate, at: now });
        Duration::from_millis(((level / rate - 1.0) * 1e3).round() as u64)
    }
}

/// Charges the time that `work` occupies its thread, but not the time that it waits.
pub(crate) async fn timed<T>(meter: Option<Meter>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let Some(meter) = meter else { return work.await };
    std::future::poll_fn(|context| {
        let began = Instant::now();
        let polled = work.as_mut().poll(context);
        meter.charge(began.elapsed().as_nanos() as u64);
        polled
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meter() -> Meter {
        Meter { buckets: Arc::default(), kind: QuotaKind::ProducedBytes, client: Some(0), rate: 1_000 }
    }

    #[test]
    fn a_client_that_pauses_as_told_gets_its_rate_and_one_second_more() {
        let (meter, began) = (meter(), Instant::now());
        let ended = (0..1_000).fold(began, |now, _| now + meter.charge_at(300, now));
        assert_eq!(ended - began, Duration::from_secs(299));
        let rested = ended + Duration::from_secs(3_600);
        assert_eq!(meter.charge_at(3_000, rested), Duration::from_secs(2), "nothing is saved up");
        assert_eq!(meter.charge_at(u64::MAX, rested), DELAY_MAX);
    }

    #[test]
    fn ever_new_client_ids_take_no_more_memory_and_do_not_escape() {
        let (mut meter, now) = (meter(), Instant::now());
        for client in 0..QUOTA_METERS_MAX + 5 {
            meter.client = Some(client as u64);
            assert_eq!(meter.charge_at(1_000, now).as_secs() as usize, client.saturating_sub(QUOTA_METERS_MAX));
        }
        assert_eq!(meter.buckets.lock().all.len(), QUOTA_METERS_MAX + 1);
        meter.charge_at(1, now + DELAY_MAX);
        assert_eq!(meter.buckets.lock().all.len(), 1);
    }
}
