//! A partition's entries are its data, so they stay long after they are applied. These modules take and serve its records, and
//! decide how long they stay. `machine/partition.rs` connects them to the code that all groups share.

pub(super) mod archived;
mod cache;
pub(super) mod compacted;
mod coordinating;
mod lost_offsets;
mod mirror;
mod outlines;
pub(super) mod pacing;
pub(super) mod produce;
mod replica;
mod retention;
mod revived_events;
pub(super) mod spans;
pub(super) mod state_records;
mod tier;

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Now};

use self::cache::CacheBudget;
use self::pacing::{LogState, Pacing};
use self::replica::Retry;
pub(super) use self::replica::{Health, PartitionReplica};
use self::retention::RetentionClock;
use super::{Answer, Group, Replicas};

/// All partitions of a core share this state.
#[derive(Default)]
pub(crate) struct Partitions {
    pub pacing: Pacing,
    pub(super) cache: CacheBudget,
    retention: RetentionClock,
    /// This node runs the coordinators of these partitions.
    coordinated: BTreeSet<GroupId>,
    /// These partitions have news for their readers.
    pub(super) unpublished: BTreeSet<GroupId>,
}

impl Replicas {
    /// Returns the acknowledgements that were delayed for the archiver, and are due.
    pub fn take_delayed(&mut self, now: Now) -> Vec<Answer> {
        let log = self.log_state();
        self.partitions.pacing.release(&log, now.mono)
    }

    pub(super) fn log_state(&self) -> LogState {
        LogState {
            file_bytes: self.journal.log_bytes(),
            entry_bytes: self.journal.entry_bytes(),
            is_crowded: self.journal.is_crowded(),
            segment_bytes: self.config.segment_bytes,
            free_segments: self.journal.free_segments(),
            groups: self.groups.len(),
            archiving: !self.upkeep.archiver.archiving().is_empty(),
        }
    }

    /// The bytes of record batches in each replica, in archive and log together.
    pub fn sizes(&self) -> BTreeMap<GroupId, u64> {
        let size = |(id, group): (&GroupId, &Group)| {
            let stored = group.as_partition().into_iter().flat_map(|it| it.stored(self.archive.files(*id)));
            (*id, stored.map(|span| span.bytes).sum())
        };
        self.groups.iter().map(size).collect()
    }

    /// The same for one replica, without the records that are deleted and still wait to leave the disk.
    pub fn retained_bytes(&self, id: GroupId) -> Option<u64> {
        self.bytes_from(id, self.partition(id)?.start_offset())
    }

    fn bytes_from(&self, id: GroupId, offset: i64) -> Option<u64> {
        Some(self.partition(id)?.stored(self.archive.files(id)).map(|span| span.bytes_from(offset)).sum())
    }

    /// Returns what the readers of partitions have to learn.
    pub fn take_updates(&mut self) -> impl Iterator<Item = (GroupId, stream::Update)> {
        let bytes_max = cache::bytes_max(self.config.segment_bytes, self.groups.len());
        for (group, index) in self.partitions.cache.evict(bytes_max) {
            let Some(replica) = self.groups.get_mut(&group) else { continue };
            if replica.waiters.is_empty() {
                // An empty map keeps its last node, which adds up with thousands of partitions.
                replica.waiters.clear();
            }
            let Some(partition) = replica.as_partition_mut() else { continue };
            partition.evict(index);
            self.raft.evict(group, index);
            self.partitions.unpublished.insert(group);
        }
        std::iter::from_fn(|| self.partitions.unpublished.pop_first())
            .filter_map(|id| Some((id, self.groups.get_mut(&id)?.as_partition_mut()?.take_update())))
    }

    pub(super) fn partition(&self, group: GroupId) -> Option<&PartitionReplica> {
        self.groups.get(&group)?.as_partition()
    }

    pub(super) fn partition_mut(&mut self, group: GroupId) -> Option<&mut PartitionReplica> {
        self.groups.get_mut(&group)?.as_partition_mut()
    }
}
