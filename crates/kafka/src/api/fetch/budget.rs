//! Decides how many bytes of records a fetch gets, and which partitions get them.
//!
//! Clients ask for 50 MiB by default, and one that is behind on many partitions could get them all. The whole response would be in
//! memory, so it gets less. Kafka's protocol allows that, and the remaining partitions have their turn in the next fetches.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::timeout;

use super::RequestedPartition;
use crate::limits::{FETCH_SHARE, FETCH_SHARE_BYTES_MIN, FETCHES_USUAL_BYTES};
use crate::memory::Lease;

/// A response takes at most this part of the memory that is left for its host.
const MEMORY_SHARE: usize = 2;
/// After waiting so long for memory, a fetch is answered without records.
const MEMORY_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub bytes: usize,
    /// Whether the client would take more.
    is_cut: bool,
    /// The position of the first partition that has records.
    first: usize,
}

impl Budget {
    /// Takes memory for a client that wants `bytes` of records. `None` if there is none even for one batch, or if there are no records.
    pub(super) async fn reserve(
        lease: &mut Lease,
        asked: &[RequestedPartition],
        bytes: RangeInclusive<usize>,
    ) -> Option<Budget> {
        let (mut wanted, mut one_batch, mut first) = (0_usize, 0, None);
        for (at, one) in asked.iter().enumerate() {
            if let Some(batch @ 1..) = one.available(1) {
                first.get_or_insert(at);
                wanted = wanted.saturating_add(usize::try_from(one.partition.partition_max_bytes).unwrap_or(0));
                // The size of an archived batch is not known before it is read.
                one_batch = one_batch.max(batch).max(one.batch_bytes_max);
            }
        }
        let (first, wanted) = (first?, wanted.min(*bytes.end()));
        let bytes = wanted.min(share(lease.pool_used(), *bytes.start(), one_batch)).min(lease.room() / MEMORY_SHARE);
        timeout(MEMORY_WAIT, lease.resize(bytes.max(one_batch))).await.ok()?;
        Some(Budget { bytes, is_cut: bytes < wanted, first })
    }

    /// A client whose own limit suffices for all its partitions need not vary their order. So that the last ones do not starve
    /// under the node's limit, reading goes on at a random one. The first with records stays first, as its batch may have any size.
    pub(super) fn rotation(self, partitions: usize) -> Option<Rotation> {
        let from = self.first + 1;
        (self.is_cut && from < partitions)
            .then(|| Rotation { from, by: getrandom::u32().unwrap_or(0) as usize % (partitions - from) })
    }
}

/// Changes the order of the partitions from a position on.
#[derive(Clone, Copy, Default)]
pub(super) struct Rotation {
    from: usize,
    by: usize,
}

impl Rotation {
    pub(super) fn apply<T>(self, partitions: &mut [T]) {
        partitions[self.from..].rotate_left(self.by);
    }

    pub(super) fn undo<T>(self, partitions: &mut [T]) {
        partitions[self.from..].rotate_right(self.by);
    }
}

/// The bytes for a fetch that has waited for `bytes_min`, while other responses hold `used`. The largest batch comes on top, so
/// that it fits behind the few records of other partitions.
fn share(used: usize, bytes_min: usize, one_batch: usize) -> usize {
    (FETCHES_USUAL_BYTES.saturating_sub(used) / FETCH_SHARE).max(FETCH_SHARE_BYTES_MIN).max(bytes_min) + one_batch
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn consumers_that_are_behind_share_the_memory_and_each_gets_a_batch() {
        let used_by = |consumers| (0..consumers).fold(0, |used, _| used + share(used, 1, MIB));
        assert_eq!([1, 2, 5, 20].map(|consumers| used_by(consumers) / MIB), [5, 8, 15, 45]);
        assert_eq!(share(usize::MAX, 1, 20 * MIB), 21 * MIB);
    }
}
