//! Decides how many bytes of records a fetch gets, and which partitions get them.
//!
//! Clients ask for 50 MiB by default, and one that is behind on many partitions could get them all. The whole response would be in
//! memory, so it gets less. Kafka's protocol allows that, and the remaining partitions have their turn in the next fetches. Batches that
//! are in memory anyway come on top, because a consumer that reads along would fall behind without them.

use std::time::Duration;

use kafka_protocol::messages::FetchRequest;
use tokio::time::timeout;

use super::{RequestedPartition, bytes_max, bytes_min, sessions};
use crate::client::ConnectionState;
use crate::limits::{FETCH_SHARE, FETCH_SHARE_BYTES_MIN, FETCHES_USUAL_BYTES};
use crate::memory::Lease;

/// A response takes at most this part of the memory that is left for its host.
const MEMORY_SHARE: usize = 2;
/// After waiting so long for memory, a fetch is answered without records.
const MEMORY_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub bytes: usize,
    /// So many of them may come from the disk.
    pub disk_bytes: usize,
    /// A rest below this is not given to a further partition. It would cost that one a read and its turn, for almost nothing.
    pub portion_min: usize,
    /// The position of the partition at which reading begins.
    pub start: usize,
}

impl Budget {
    /// Takes memory for a response of at most `quota` bytes. `None` if there is none even for one batch, or if there are no records.
    pub(super) async fn reserve(
        lease: &mut Lease,
        connection: &ConnectionState,
        request: &FetchRequest,
        asked: &[RequestedPartition],
        quota: usize,
    ) -> Option<Budget> {
        let (mut wanted, mut uncached, mut cached) = (0_usize, 0_usize, 0);
        let (mut one_batch, mut with_records) = (None, Vec::new());
        for (at, one) in asked.iter().enumerate() {
            if let Some(first @ 1..) = one.available(1) {
                with_records.push(at);
                wanted = wanted.saturating_add(one.bytes_max());
                // Counting takes a step for each batch, so it ends at the size of the response.
                match one.cached_bytes(bytes_max(request) - cached) {
                    Some(bytes) => cached += bytes,
                    None => uncached = uncached.saturating_add(one.bytes_max()),
                }
                // The size of an archived batch is not known before it is read.
                one_batch = one_batch.max(Some(first.max(one.batch_bytes_max)));
            }
        }
        let (one_batch, wanted) = (one_batch?, wanted.min(bytes_max(request)));
        let used = lease.pool_used().saturating_sub(connection.read_ahead.bytes());
        let disk_bytes = share(used, bytes_min(request), one_batch);
        let bytes = wanted.min(disk_bytes + cached).min(quota).min(lease.room() / MEMORY_SHARE);
        timeout(MEMORY_WAIT, lease.resize(bytes.max(one_batch))).await.ok()?;
        if bytes == wanted && uncached.min(bytes) <= disk_bytes {
            return Some(Budget { bytes, disk_bytes, portion_min: 0, start: 0 });
        }
        // The partitions of a session take turns anyway.
        let start = if sessions::is_full(request) { start(&with_records, getrandom::u32().unwrap_or(0)) } else { 0 };
        Some(Budget { bytes, disk_bytes, portion_min: FETCH_SHARE_BYTES_MIN.min(bytes / 2), start })
    }
}

/// A client whose own limit suffices for all its partitions need not vary their order. So that the last ones do not starve under the
/// node's limit, half of the fetches begin at any partition that has records. The others keep the order, because a client that does
/// vary it expects its first partition to return a batch of any size.
fn start(with_records: &[usize], random: u32) -> usize {
    with_records.get(random as usize % (2 * with_records.len())).copied().unwrap_or(0)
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
        assert_eq!([1, 2, 5, 20].map(|consumers| used_by(consumers) / MIB), [9, 15, 27, 57]);
        assert_eq!(share(usize::MAX, 1, 20 * MIB), 21 * MIB);
    }

    #[test]
    fn reading_begins_in_the_clients_order_or_where_there_are_records() {
        assert_eq!([0, 1, 2, 3, 4, 5].map(|random| start(&[7, 8, 900], random)), [7, 8, 900, 0, 0, 0]);
    }
}
