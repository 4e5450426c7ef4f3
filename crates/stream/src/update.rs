//! What a partition tells its readers.

use bytes::Bytes;

use crate::TransactionIndex;

/// News of one partition on one node, in order. The first after a start has `reset`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Update {
    /// Forget everything known: batches come (again) from this offset on.
    pub reset: Option<i64>,
    /// `Some(leader epoch)` while this node leads and may serve reads; `None` otherwise.
    pub leader_epoch: Option<i32>,
    /// Offset after the last committed record.
    pub high_watermark: i64,
    /// First offset that can be read from the disk.
    pub log_start_offset: i64,
    /// Always: [`crate::Partition::tier`].
    pub tier: Option<std::sync::Arc<crate::tier::Tier>>,
    /// Always: [`crate::Partition::promoted_at`].
    pub promoted_at: Option<i64>,
    /// Always: [`crate::Partition::transaction_index`].
    pub transactions: TransactionIndex,
    /// Batches committed since the last update, in order.
    pub committed: Vec<CommittedBatch>,
    /// Batches up to this Raft index are not kept in memory.
    pub evict_through: u64,
    pub archived: Option<ArchiveChange>,
}

/// A change to the list of archived ranges. Ranges that stay are only counted, so a long list makes it no larger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchiveChange {
    /// So many of the newest ranges stay. The older ones are gone.
    pub kept: usize,
    /// These follow them.
    pub added: Vec<ArchivedRange>,
}

/// Entries of the partition that lie together in the archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ArchivedRange {
    /// Raft indexes.
    pub first: u64,
    pub last: u64,
    /// Offset after the last record.
    pub next_offset: i64,
    /// Greatest timestamp, in milliseconds since 1970.
    pub max_timestamp: i64,
    pub bytes: u64,
    /// Records may be missing in it.
    pub compacted: bool,
}

/// One committed batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedBatch {
    /// Raft index of its entry.
    pub index: u64,
    pub base_offset: i64,
    pub last_offset: i64,
    /// Kafka's max timestamp of the batch, in milliseconds since 1970.
    pub max_timestamp: i64,
    pub leader_epoch: i32,
    /// As stored: what a consumer gets.
    pub data: Bytes,
}
