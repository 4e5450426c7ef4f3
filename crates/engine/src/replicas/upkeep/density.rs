//! Decides whether entries that leave the WAL are copied, or stay where they are and get an index.
//!
//! A partition is *dense* in a WAL segment if its entries lie together, so that they can be read from there as fast as from a copy.
//! A WAL segment is pinned if it is mostly filled, and mostly by dense partitions.

use base::GroupId;
use journal::{Extent, Occupancy};
use stream::topic::Compaction;

use super::Context;

/// The thresholds, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Density {
    /// The dense partitions of a pinned WAL segment have so much in it together, ...
    pub dense_bytes: u64,
    /// ... and all groups so much. The rest is mostly padding, which a pinned WAL segment never gives back.
    pub filled_bytes: u64,
    /// The average run of a dense partition. A quarter will do for one that has `dense_bytes` alone.
    pub run_bytes: u64,
    /// Batches that are smaller on average are read back for their index.
    pub outlined_bytes: u64,
}

impl Density {
    /// The thresholds for WAL segments of that size.
    #[must_use]
    pub fn of(segment_bytes: u64) -> Density {
        Density {
            dense_bytes: segment_bytes / 2,
            filled_bytes: segment_bytes / 4 * 3,
            run_bytes: segment_bytes >> 10,
            outlined_bytes: segment_bytes >> 14,
        }
    }

    /// Thresholds that no partition reaches, for a file system on which trimming frees no space.
    #[must_use]
    pub fn never_pinning(segment_bytes: u64) -> Density {
        Density { dense_bytes: u64::MAX, run_bytes: u64::MAX, ..Density::of(segment_bytes) }
    }

    fn is_dense(&self, occupancy: &Occupancy) -> bool {
        occupancy.run_bytes() >= if occupancy.bytes >= self.dense_bytes { self.run_bytes / 4 } else { self.run_bytes }
    }
}

/// The form of a partition's next archive file.
pub(super) enum Form {
    /// It holds copies of the entries up to this one, at most.
    Copied(u64),
    /// It names the entries at these extents.
    Indexed(Vec<Extent>),
}

impl Context<'_> {
    /// The form of the archive file that begins with entry `first`, ends at `last` or earlier, and has about `bytes_max` at most.
    pub(super) fn choose_form(&self, group: GroupId, (first, last): (u64, u64), bytes_max: u64) -> Form {
        let (mut extents, mut bytes, mut next) = (Vec::new(), 0, first);
        while let Some((segment, end)) = self.journal.segment_of(group, next)
            && next <= last
            && let Some(share) = self.dense_share(group, segment).filter(|_| self.is_worth_pinning(segment))
            && (next == first || bytes + share <= bytes_max)
        {
            while next <= end.min(last) && bytes < bytes_max.max(1) {
                let extent = self.journal.extent(group, next).expect("the entry lies in that segment");
                extents.push(extent);
                bytes += u64::from(extent.bytes);
                next += 1;
            }
        }
        if extents.is_empty() { Form::Copied(self.last_copied(group, first).min(last)) } else { Form::Indexed(extents) }
    }

    /// Copying ends before the first WAL segment that is likely to be pinned, but takes one entry at least.
    fn last_copied(&self, group: GroupId, first: u64) -> u64 {
        let mut next = first;
        while let Some((segment, end)) = self.journal.segment_of(group, next) {
            if self.dense_share(group, segment).is_some()
                && (!self.journal.is_sealed(segment) || self.is_worth_pinning(segment))
            {
                return first.max(next - 1);
            }
            next = end + 1;
        }
        u64::MAX
    }

    /// The bytes of a partition in a WAL segment, if it is dense there. Compacted topics never are, because they are
    /// copied anyway.
    fn dense_share(&self, group: GroupId, segment: u64) -> Option<u64> {
        let occupancy = self.journal.occupancy(segment)?.get(&group).filter(|it| self.config.density.is_dense(it))?;
        let has_records = self.metadata.partitions.get(&group)?.coordinates.is_none();
        (has_records && Compaction::of(&self.metadata.partition_config(group)?).is_none()).then_some(occupancy.bytes)
    }

    fn is_worth_pinning(&self, segment: u64) -> bool {
        let Some(groups) = self.journal.occupancy(segment).filter(|_| self.journal.is_sealed(segment)) else {
            return false;
        };
        let dense: u64 = groups.keys().filter_map(|group| self.dense_share(*group, segment)).sum();
        let filled: u64 = groups.values().map(|it| it.bytes).sum();
        dense >= self.config.density.dense_bytes && filled >= self.config.density.filled_bytes
    }
}
