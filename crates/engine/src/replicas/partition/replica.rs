//! A partition's records lie in the WAL and the archive. Its replica remembers where they are, and what readers have been told.

use std::collections::{BTreeMap, BTreeSet};

use archive::{ArchiveFile, LostRecords};
use base::Mono;
use stream::{ArchiveChange, ArchivedRange, CommittedBatch, Partition, Update};

use super::archived::Archived;
use super::compacted::Compacted;
use super::outlines::Outlines;
use super::spans::{Span, Spans};
use crate::machines::coordinators::Coordinating;
use crate::replicas::group::PendingProduce;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Sound,
    /// The cleaner would stumble over the damage. So would the archiver, if it is in the WAL.
    Repairing {
        in_wal: bool,
    },
    /// The replica is damaged, and waits to be rebuilt from the others under a new id.
    Retired,
}

impl Health {
    pub fn is_repairing(self) -> bool {
        matches!(self, Health::Repairing { .. })
    }

    pub fn is_wal_sound(self) -> bool {
        matches!(self, Health::Sound | Health::Repairing { in_wal: false })
    }
}

/// A retry of batches that the partition has taken before. It is answered once the original is applied.
pub(crate) struct Retry {
    pub produce: PendingProduce,
    pub last_offset: i64,
}

pub(crate) struct PartitionReplica {
    /// The partition as of the last applied entry.
    pub state: Partition,
    /// The partition as of the last entry that has left the WAL.
    pub archived: Option<Box<Archived>>,
    /// The records in the WAL.
    pub spans: Spans,
    pub outlines: Outlines,
    /// Requests with acks=1, by the index that must be durable here before they are answered.
    pub unsynced: BTreeMap<u64, PendingProduce>,
    pub repeats: Vec<Retry>,
    pub health: Health,
    /// Replay has met a damaged batch, and continues after its repair.
    pub is_replay_stalled: bool,
    /// The records that no replica can read, by their first offset.
    pub lost: BTreeMap<i64, LostRecords>,
    /// The entries whose records in the WAL cannot be read at all, so that their offsets are not known.
    pub lost_in_wal: BTreeSet<u64>,
    /// On the leader: the time of the last search for idle producers, and the partition's end at that time.
    pub looked: Option<(Mono, i64)>,
    /// On the leader of a coordinating partition: the coordinator.
    pub coordinating: Option<Box<Coordinating>>,
    /// The changes that readers have not been told yet.
    update: Update,
    /// Readers know the archive files that end at or before this entry.
    announced_through: Option<u64>,
}

impl PartitionReplica {
    pub fn new(epoch_base: u32, spans: Spans) -> PartitionReplica {
        PartitionReplica {
            state: Partition::new(epoch_base),
            archived: None,
            spans,
            outlines: Outlines::default(),
            unsynced: BTreeMap::new(),
            repeats: Vec::new(),
            health: Health::Sound,
            is_replay_stalled: false,
            lost: BTreeMap::new(),
            lost_in_wal: BTreeSet::new(),
            looked: None,
            coordinating: None,
            update: Update { reset: Some(0), ..Update::default() },
            announced_through: None,
        }
    }

    /// The records below this offset are deleted from the disk.
    pub fn start_offset(&self) -> i64 {
        self.state.local_start_offset()
    }

    /// The last entry that has left the WAL.
    pub fn archived_through(&self) -> u64 {
        self.archived.as_ref().map_or(0, |archived| archived.meta.index)
    }

    /// The records below this offset have left the WAL.
    pub fn archived_offset(&self) -> i64 {
        self.archived.as_ref().map_or(0, |archived| archived.partition.next_offset())
    }

    pub fn archived_term(&self, index: u64) -> Option<u64> {
        self.archived.as_ref()?.term(index)
    }

    pub fn has_deleted_entries_in_wal(&self) -> bool {
        self.start_offset() > self.archived_offset()
    }

    /// How far compaction has come.
    pub fn compacted(&self) -> Compacted {
        self.archived.as_ref().and_then(|archived| archived.origin.compacted.clone()).unwrap_or_default()
    }

    pub fn is_compacted(&self, index: u64) -> bool {
        self.archived.as_ref().is_some_and(|it| it.origin.compacted.is_some() && index <= it.origin.meta.index)
    }

    /// All stored records, oldest first. An archive file counts only once its entries have left the WAL.
    pub fn stored<'a>(&'a self, files: &'a [ArchiveFile]) -> impl Iterator<Item = Span> + 'a {
        let archived = files.iter().filter(|file| file.last <= self.archived_through());
        archived.map(Span::of).chain(self.spans.iter().copied())
    }

    /// Continues from the state in a checkpoint.
    pub fn reset(&mut self, state: Partition) {
        self.update = Update { reset: Some(state.next_offset()), ..Update::default() };
        self.state = state;
        self.on_files_replaced();
    }

    /// Makes the next [`Self::on_archived`] tell readers of all files.
    pub fn on_files_replaced(&mut self) {
        self.announced_through = None;
    }

    pub fn on_committed(&mut self, batch: CommittedBatch) {
        self.spans.add(
            batch.index,
            Span::of_batch(batch.base_offset, batch.last_offset, batch.max_timestamp, batch.data.len()),
        );
        self.update.committed.push(batch);
    }

    /// Makes readers get the batches up to this index from the disk.
    pub fn evict(&mut self, index: u64) {
        self.update.evict_through = self.update.evict_through.max(index);
    }

    /// Takes note that the entries up to `archived` are deleted or in these files.
    pub fn on_archived(&mut self, archived: Archived, files: &[ArchiveFile]) {
        let begins = archived.origin.meta.index + 1;
        let first = files.get(files.partition_point(ArchiveFile::is_compacted));
        debug_assert!(first.is_none_or(|first| first.first == begins), "entries {begins} on are missing");
        let range = |file: &ArchiveFile| ArchivedRange {
            first: file.first,
            last: file.last,
            next_offset: file.next_offset,
            max_timestamp: file.max_timestamp,
            bytes: file.stored_bytes(),
            compacted: file.is_compacted(),
        };
        let kept = files.partition_point(|file| self.announced_through.is_some_and(|last| file.last <= last));
        self.update.archived = Some(ArchiveChange { kept, added: files[kept..].iter().map(range).collect() });
        self.lost_in_wal.retain(|index| *index > archived.meta.index);
        self.outlines.forget_through(archived.meta.index);
        self.spans.forget_below(archived.partition.next_offset());
        let start = self.start_offset();
        self.lost.retain(|_, lost| lost.next > start);
        self.archived = Some(Box::new(archived));
    }

    pub fn take_update(&mut self) -> Update {
        let mut update = std::mem::take(&mut self.update);
        if let Some(newest) = update.archived.as_ref().and_then(|change| change.added.last()) {
            self.announced_through = Some(newest.last);
        }
        update.leader_epoch = self.state.leading().and_then(|term| self.state.leader_epoch(term));
        update.high_watermark = self.state.next_offset();
        update.log_start_offset = self.state.local_start_offset();
        update.tier = self.state.tier().cloned();
        update.promoted_at = self.state.promoted_at();
        update.transactions = self.state.transaction_index();
        update
    }
}
