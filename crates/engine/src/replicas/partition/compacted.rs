//! A compaction pass rewrites all compacted records, so it must not run too often. This module records how far a
//! replica is compacted, and decides when the next pass is due.

use base::Wall;
use minicbor::{Decode, Encode};
use stream::Cleaning;
use stream::topic::Compaction;

use super::spans::Span;
use crate::limits::TOMBSTONE_HORIZONS_MAX;

/// What belongs to the compacted files of a replica, and goes with them to another one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) struct Compacted {
    /// Identifies the compaction pass that made them. It is the time of that pass, and always exceeds the previous
    /// value.
    #[n(0)]
    pub round: i64,
    /// Records below this offset are deleted.
    #[n(1)]
    pub first_offset: i64,
    /// Below this offset each key has one record at most.
    #[n(2)]
    pub dirty_from: i64,
    /// The records from there on that were copied along.
    #[n(3)]
    pub dirty: Option<Span>,
    /// Below this offset there are no tombstones and no aborted transactions.
    #[n(4)]
    pub expired_below: i64,
    /// (offset, time), oldest first: the tombstones and markers below the offset had taken effect by then.
    #[n(5)]
    pub horizons: Vec<(i64, i64)>,
}

fn is_as_old(timestamp: i64, ms: u64, wall: Wall) -> bool {
    timestamp.saturating_add_unsigned(ms) <= wall.0
}

impl Compacted {
    /// Offset below which tombstones and markers may go now.
    pub fn expirable(&self, rules: &Compaction, wall: Wall) -> i64 {
        let expired = self.horizons.iter().take_while(|(_, time)| is_as_old(*time, rules.delete_retention_ms, wall));
        expired.last().map_or(self.expired_below, |(offset, _)| *offset)
    }

    /// The state after another compaction pass.
    pub fn after(mut self, cleaning: &Cleaning, dirty: Option<Span>, wall: Wall) -> Compacted {
        let (plan, dirty_from) = (cleaning.plan(), cleaning.below());
        self.horizons.retain(|(offset, _)| *offset > plan.expired_below);
        if cleaning.leaves_expiring() {
            // Without room for another one, the tombstones of the last compaction pass wait for these.
            self.horizons.truncate(TOMBSTONE_HORIZONS_MAX - 1);
            self.horizons.push((dirty_from, wall.0));
        }
        let round = wall.0.max(self.round + 1);
        Compacted { round, first_offset: plan.start, dirty_from, dirty, expired_below: plan.expired_below, ..self }
    }
}

/// The greatest timestamp of records that may be compacted now.
pub fn timestamp_max(rules: &Compaction, wall: Wall) -> i64 {
    if rules.lag_min_ms == 0 { i64::MAX } else { wall.0.saturating_sub_unsigned(rules.lag_min_ms) }
}

/// Whether dirty records, which are decided and come oldest first, are worth a compaction pass beside so many clean
/// bytes.
pub fn is_due(rules: &Compaction, dirty: &[Span], clean_bytes: u64, segment_bytes: u64, wall: Wall) -> bool {
    let latest = timestamp_max(rules, wall);
    let Some(oldest) = dirty.first().map(|span| span.first_timestamp).filter(|it| *it <= latest) else { return false };
    let bytes: u64 = dirty.iter().take_while(|span| span.max_timestamp <= latest).map(|span| span.bytes).sum();
    // Until then, Apache Kafka would have them in its active segment.
    let closed = bytes >= rules.segment_bytes.unwrap_or(u64::MAX).min(segment_bytes)
        || is_as_old(oldest, rules.segment_ms, wall);
    let enough = bytes > 0 && bytes as f64 >= rules.dirty_ratio * (bytes + clean_bytes) as f64;
    closed && enough || is_as_old(oldest, rules.lag_max_ms, wall)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(settings: &str) -> Compaction {
        let pairs = settings.split(' ').chain(["cleanup.policy=compact"]).filter_map(|it| it.split_once('='));
        Compaction::of(&pairs.map(|(key, value)| (key.into(), value.into())).collect::<Vec<_>>()).expect("compacted")
    }

    #[test]
    fn a_round_is_due_by_size_ratio_and_age() {
        let span =
            |time| Span { base_offset: 0, next_offset: 1, first_timestamp: time, max_timestamp: time, bytes: 50 };
        for (settings, clean_bytes, due) in [
            ("", 0, false),
            ("segment.bytes=100", 100, true),
            ("segment.bytes=101", 0, false),
            ("segment.bytes=100", 101, false),
            ("segment.bytes=100 min.cleanable.dirty.ratio=0.1", 800, true),
            ("segment.ms=900", 0, true),
            ("segment.ms=901", 0, false),
            ("segment.ms=1 min.compaction.lag.ms=600", 50, true),
            ("segment.ms=1 min.compaction.lag.ms=600", 51, false),
            ("max.compaction.lag.ms=900", 1 << 40, true),
            ("max.compaction.lag.ms=901", 0, false),
            ("max.compaction.lag.ms=1 min.compaction.lag.ms=901", 0, false),
        ] {
            let found = is_due(&rules(settings), &[span(100), span(500)], clean_bytes, 1 << 20, Wall(1_000));
            assert_eq!(found, due, "{settings}, {clean_bytes} clean bytes");
        }
    }

    #[test]
    fn tombstones_expire_from_the_round_that_met_them() {
        let compacted = Compacted { expired_below: 3, horizons: vec![(10, 100), (20, 200)], ..Compacted::default() };
        let at = |time| compacted.expirable(&rules("delete.retention.ms=50"), Wall(time));
        assert_eq!([149, 150, 249, 250].map(at), [3, 10, 10, 20]);
    }
}
