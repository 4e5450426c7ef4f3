//! Decides whether entries that leave the WAL are copied, or stay where they are and get an index.
//!
//! A partition is *dense* in a WAL segment if its entries lie together, so that they can be read from there as fast as from a copy.
//! Under heavy load, shorter runs will do: every replica would pay for the copy, but only a late reader pays for the scattering.
//! A WAL segment is pinned if it is mostly filled, and mostly by dense partitions.

use base::GroupId;
use journal::{Extent, Occupancy};
use stream::topic::Compaction;

use super::Context;

/// Each partition's share of a pinned WAL segment stays in memory, and trimming reads its index. So smaller ones are copied.
const SHARES_MAX: u64 = 256;

/// The thresholds, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Density {
    /// The dense partitions of a pinned WAL segment have so much in it together, ...
    pub dense_bytes: u64,
    /// ... and all groups so much. The rest is mostly padding, which a pinned WAL segment never gives back.
    pub filled_bytes: u64,
    /// The average run of a dense partition. A quarter will do for one that has `dense_bytes` alone, and an eighth under heavy load.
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

    /// With many groups the WAL grows longer, and their smallest batches are copied anyway.
    pub(crate) fn outlined_bytes_among(&self, groups: usize) -> u64 {
        self.outlined_bytes * if groups as u64 > SHARES_MAX { 2 } else { 1 }
    }

    /// Trimming rewrites the blocks around each of the segment's `gaps`, so short runs count only among large writes.
    fn is_dense(&self, occupancy: &Occupancy, gaps: u64) -> bool {
        let has_large_writes = gaps.saturating_mul(self.run_bytes) <= self.dense_bytes;
        let run_bytes_min = match occupancy.bytes {
            bytes if bytes < self.dense_bytes / (SHARES_MAX / 2) => return false,
            _ if has_large_writes => self.run_bytes / 8,
            bytes if bytes >= self.dense_bytes => self.run_bytes / 4,
            _ => self.run_bytes,
        };
        occupancy.run_bytes() >= run_bytes_min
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
        let occupancy = self
            .journal
            .occupancy(segment)?
            .get(&group)
            .filter(|it| self.config.density.is_dense(it, self.journal.gaps(segment)))?;
        let has_records = self.metadata.partitions.get(&group)?.coordinates.is_none();
        (has_records && Compaction::of(&self.metadata.partition_config(group)?).is_none()).then_some(occupancy.bytes)
    }

    fn is_worth_pinning(&self, segment: u64) -> bool {
        let Some(groups) = self.journal.occupancy(segment).filter(|_| self.journal.is_sealed(segment)) else {
            return false;
        };
        let gaps = self.journal.gaps(segment);
        let candidates = groups.iter().filter(|(_, it)| self.config.density.is_dense(it, gaps));
        let dense: u64 = candidates.filter_map(|(group, _)| self.dense_share(*group, segment)).sum();
        let filled: u64 = groups.values().map(|it| it.bytes).sum();
        dense >= self.config.density.dense_bytes && filled >= self.config.density.filled_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::fake_disk::{Host, entries, entry};

    /// Whether one of so many partitions is dense in a segment of 1 MiB, to which they write records of 248 bytes in turns.
    fn is_dense(partitions: u64, records_per_write: usize) -> bool {
        let mut wal = Host::started(4 << 20);
        (1..=partitions).for_each(|group| wal.birth(group, group));
        let records = (0..4_000).map(|at| entries(1 + at % partitions, vec![entry(2 + at / partitions, 1, &[0; 200])]));
        for write in Vec::from_iter(records).chunks(records_per_write) {
            wal.append(write.to_vec());
            wal.settle();
        }
        Density::of(1 << 20).is_dense(&wal.journal.occupancy(1).unwrap()[&GroupId(1)], wal.journal.gaps(1))
    }

    #[test]
    fn short_runs_are_dense_among_large_writes_of_few_partitions() {
        assert_eq!([is_dense(64, 32), is_dense(64, 5), is_dense(400, 32)], [true, false, false]);
    }
}
