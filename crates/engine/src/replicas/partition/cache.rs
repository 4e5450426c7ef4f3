//! Recent entries stay in memory, for consumers and for followers that lag a little. Each partition has a bound for them; this is
//! the bound for all partitions together. The oldest entries go first.

use std::collections::{BTreeMap, VecDeque};

use base::GroupId;

use crate::limits::{CACHE_SHARE, CACHE_SHRINKS_AMONG, CACHE_SHRUNK_SHARE};

/// The memory that Raft and the reader take for an entry, besides its data.
const ENTRY_BYTES: u64 = 384;

/// The bound for an engine with so many groups. Thousands of groups take much memory themselves, so the cache makes room for them.
/// Their consumers then have to read from the disk sooner.
pub fn bytes_max(segment_bytes: u64, groups: usize) -> u64 {
    let std::ops::Range { start, end } = CACHE_SHRINKS_AMONG;
    let full = segment_bytes / CACHE_SHARE;
    let spare = full - full / CACHE_SHRUNK_SHARE;
    full - spare * ((groups as u64).clamp(start, end) - start) / (end - start)
}

#[derive(Default)]
pub struct CacheBudget {
    /// The group, index and bytes of each entry, in the order in which they were applied.
    entries: VecDeque<(GroupId, u64, u64)>,
    total: u64,
}

impl CacheBudget {
    pub fn add(&mut self, group: GroupId, index: u64, bytes: usize) {
        let bytes = bytes as u64 + ENTRY_BYTES;
        self.entries.push_back((group, index, bytes));
        self.total += bytes;
    }

    /// The last entry that each partition has to give up. They give up some more than `bytes_max` demands, so that this is rare.
    pub fn evict(&mut self, bytes_max: u64) -> BTreeMap<GroupId, u64> {
        let mut evicted = BTreeMap::new();
        let left = if self.total > bytes_max { bytes_max - bytes_max / 16 } else { bytes_max };
        while self.total > left
            && let Some((group, index, bytes)) = self.entries.pop_front()
        {
            self.total -= bytes;
            evicted.insert(group, index);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_shrinks_only_among_thousands_of_groups() {
        let mib = |groups| bytes_max(64 << 20, groups) >> 20;
        assert_eq!([1, 1_100, 2_000, 5_000, 8_000, 10_000, 100_000].map(mib), [32, 32, 32, 18, 4, 4, 4]);
    }

    #[test]
    fn the_oldest_entries_go_whichever_partition_has_them() {
        let mut budget = CacheBudget::default();
        for (group, index) in [(1, 1), (2, 1), (1, 2), (1, 3), (2, 2)] {
            budget.add(GroupId(group), index, 1_000 - ENTRY_BYTES as usize);
        }
        assert!(budget.evict(5_000).is_empty());
        assert_eq!(budget.evict(2_500), [(GroupId(1), 2), (GroupId(2), 1)].into());
    }
}
