//! Ids of producers: each is given out once in the lifetime of a cluster, without asking anybody.
//!
//! ```text
//!  0 | session of a node's process, plus the cluster's offset: 30 bits | who gives it out: 1 bit | counter: 32 bits
//! ```
//!
//! `__meta` gives every process of a node a session id that no other process ever gets: not after a restart, not on another node,
//! and not after a recovery from a lost majority, which skips a million of them.
//!
//! A producer keeps its id when its address moves to a standby or a restored cluster. If a producer there drew the same id, the
//! records of one would be dropped as repeats of the other's. So each cluster has one of 2^28 offsets, all far above Apache
//! Kafka's ids, those of earlier releases, and those that muster reserves ([`base::limits::PRODUCER_ID_RESERVED_MAX`]).

use base::simulation::{Plant, planted};
use base::{ClusterId, SessionId, hash64};

const COUNTER_BITS: u32 = 32;
const SESSION_BITS: u32 = 62 - COUNTER_BITS;
const OFFSETS: u64 = 1 << 28;

/// Who counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProducerIdFrom {
    /// The Kafka listener, for idempotent producers.
    Listener,
    /// The core, for those with a transactional id.
    Core,
}

/// The id with that number; `None` for a session or a number beyond what fits.
#[must_use]
pub fn producer_id(cluster: ClusterId, session: SessionId, from: ProducerIdFrom, number: u64) -> Option<i64> {
    let cluster = if planted(Plant::ClustersShareProducerIds) { 0 } else { u128::from_le_bytes(cluster.0) };
    let offset = OFFSETS + hash64(&[cluster as u64, (cluster >> 64) as u64]) % OFFSETS;
    let place = session.0.checked_add(offset)?;
    let fits = session.0 > 0 && place < 1 << SESSION_BITS && number < 1 << COUNTER_BITS;
    let from = u64::from(from == ProducerIdFrom::Core);
    let id = (place << 1 | from) << COUNTER_BITS | number;
    fits.then(|| i64::try_from(id).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base::limits::PRODUCER_ID_RESERVED_MAX;

    use super::*;

    const CLUSTER: ClusterId = ClusterId([1; 16]);

    #[test]
    fn young_clusters_share_no_id_with_each_other_or_with_earlier_releases() {
        let first_ids = |cluster| {
            (1..=10).map(move |session| {
                producer_id(ClusterId([cluster; 16]), SessionId(session), ProducerIdFrom::Listener, 0)
            })
        };
        let ids: BTreeSet<i64> = (0..100).flat_map(first_ids).flatten().collect();
        assert_eq!(ids.len(), 1_000);
        assert!(ids.first() > Some(&(200_000_000 << (COUNTER_BITS + 1))), "releases up to 0.4.0 began at session 1");
    }

    #[test]
    fn ids_never_repeat_and_are_not_reserved_ones() {
        let mut seen = BTreeSet::new();
        for session in [1, 2, 3, 1_000_003, (1 << SESSION_BITS) - 2 * OFFSETS] {
            for from in [ProducerIdFrom::Listener, ProducerIdFrom::Core] {
                for number in (0..100).chain([(1 << COUNTER_BITS) - 1]) {
                    let id = producer_id(CLUSTER, SessionId(session), from, number).unwrap();
                    assert!(id > PRODUCER_ID_RESERVED_MAX && seen.insert(id), "{id} of session {session}");
                }
            }
        }
    }

    #[test]
    fn what_does_not_fit_is_refused_and_does_not_wrap() {
        let listener = ProducerIdFrom::Listener;
        assert_eq!(producer_id(CLUSTER, SessionId(1), listener, 1 << COUNTER_BITS), None);
        for session in [0, 1 << SESSION_BITS, u64::MAX] {
            assert_eq!(producer_id(CLUSTER, SessionId(session), listener, 0), None);
        }
    }
}
