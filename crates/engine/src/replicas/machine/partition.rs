//! A partition as a Raft group. Its entries are its data, so its snapshot is only the state before the oldest retained entry,
//! and the compacted records if there are any.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ClusterVersion, GroupId, Mono, NodeId, Now};
use bytes::Bytes;
use journal::CheckpointPart;
use wire::{CheckpointPull, Entry, EntryKind, SnapshotMeta, WireError};

use super::{EntryForm, StateMachine};
use crate::Request;
use crate::node::directory::Peers;
use crate::replicas::damage::Verdict;
use crate::replicas::partition::Health;
use crate::replicas::partition::archived::{Archived, Origin, checkpoint_from, compacted_in};
use crate::replicas::pulls::Pull;
use crate::replicas::upkeep::Damage;
use crate::replicas::waiters::replica_removed;
use crate::replicas::{AppliedCommand, Group, GroupStage, Replicas};

pub(super) struct PartitionMachine;

impl StateMachine for PartitionMachine {
    fn drive(&self, replicas: &mut Replicas, _: &Peers, now: Now) {
        replicas.drive_coordinators(now);
        replicas.drive_retention(replicas.config.retention_check, now);
    }

    fn no_op(&self, group: GroupId) -> Request {
        Request::DeleteRecords { group, offset: 0 }
    }

    fn on_appended(&self, replicas: &mut Replicas, entries: &[Entry]) {
        replicas.partitions.pacing.appended(entries);
    }

    fn on_entries_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64) {
        replicas.settle_unsynced(group, index);
    }

    fn apply(
        &self,
        replicas: &mut Replicas,
        group: GroupId,
        entry: &Entry,
        _: Now,
    ) -> Result<Option<AppliedCommand>, String> {
        let outlined_bytes = replicas.config.density.outlined_bytes_among(replicas.groups.len());
        let partition = replicas.groups.get_mut(&group).and_then(Group::as_partition_mut).expect("it is a partition");
        match partition.state.apply(entry.index, entry.term, entry.kind, &entry.data) {
            Ok(Some(batch)) => partition.on_committed(batch),
            Ok(None) if entry.kind == EntryKind::Command => {
                replicas.upkeep.archiver.on_records_deleted(group);
                replicas.upkeep.sweep.on_records_deleted(group, partition.start_offset());
            }
            Ok(None) => {}
            Err(error) => return Err(format!("group {group}: {error}")),
        }
        replicas.partitions.cache.add(group, entry.index, entry.data.len());
        if replicas.metadata.cluster_version >= ClusterVersion::V4 {
            partition.outlines.push(entry, outlined_bytes);
        }
        replicas.partitions.unpublished.insert(group);
        Ok(None)
    }

    fn on_applied(&self, replicas: &mut Replicas, group: GroupId, index: u64, now: Now) {
        replicas.settle_repeats(group);
        replicas.coordinator_applied(group, index, now);
    }

    fn entry_form(&self, replicas: &Replicas, group: GroupId, index: u64) -> EntryForm {
        let partition = replicas.partition(group).expect("it is a partition");
        let is_in_wal = replicas.journal.first_index(group).is_some_and(|first| first <= index);
        if partition.is_compacted(index) {
            EntryForm::Compacted
        } else if is_in_wal || partition.archived.is_some() {
            EntryForm::Original
        } else {
            EntryForm::Unknown
        }
    }

    fn lead(&self, replicas: &mut Replicas, group: GroupId, term: u64, now: Now) {
        if let Some(partition) = replicas.partition_mut(group) {
            partition.looked = None;
            partition.state.lead(term);
        }
        replicas.skip_lost_offsets(group, now);
        replicas.begin_coordinating(group, term, now);
        replicas.partitions.unpublished.insert(group);
    }

    fn step_down(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.stop_coordinating(group);
        if let Some(partition) = replicas.partition_mut(group) {
            partition.state.step_down();
        }
        replicas.partitions.unpublished.insert(group);
    }

    fn on_born(&self, replicas: &mut Replicas, group: GroupId, _: &Bytes) {
        replicas.partitions.unpublished.insert(group);
    }

    fn on_removed(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.stop_coordinating(group);
        for origin in replicas.take_unsynced(group) {
            replicas.answer(origin, Err(replica_removed()));
        }
        replicas.partitions.unpublished.remove(&group);
    }

    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, now: Now) {
        let Some(entry) = replicas.groups.get_mut(&group) else { return };
        let GroupStage::Replay { recovered, checkpoint: begins, .. } = &mut entry.stage else { return };
        let (archived, files) = match Archived::read(&checkpoint) {
            Ok(read) => read,
            Err(reason) => return replicas.fatal(format!("group {group} cannot be recovered: {reason}")),
        };
        mark(Mark::ArchiveReplayed);
        **recovered = archived.join(recovered);
        *begins = archived.origin.meta.clone();
        for archive::Absent { reason, lost, flaw } in replicas.archive.adopt(group, entry.replica, files) {
            replicas.found_damage(&Damage { group, reason, lost: Some(lost), flaw, term: None });
        }
        continue_from(replicas, group, archived);
        replicas.replay_next(group, now);
    }

    fn on_replayed(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.partitions.unpublished.insert(group);
        // The previous process may have stopped before it freed the space of deleted records.
        replicas.upkeep.archiver.on_records_deleted(group);
    }

    fn request_checkpoint(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.upkeep.archiver.request(group);
    }

    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict {
        replicas.repair_partition(damage)
    }

    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64) {
        replicas.with_archiver(|archiver, _| archiver.on_checkpoint_durable(group, index));
    }

    fn serve_snapshot(&self, replicas: &mut Replicas, to: NodeId, pull: &CheckpointPull, _: Mono) {
        let CheckpointPull { group, index, offset } = *pull;
        let part = replicas.partition(group).and_then(|partition| {
            let Origin { meta, state, .. } = &partition.archived.as_ref()?.origin;
            let rest = state.get(usize::try_from(offset).ok()?..).filter(|rest| !rest.is_empty())?;
            let data = state.slice_ref(&rest[..rest.len().min(replicas.config.checkpoint_part_bytes)]);
            Some(CheckpointPart {
                meta: meta.clone(),
                offset,
                total: state.len() as u64,
                crc: crc32c::crc32c(state),
                data,
            })
        });
        replicas.serve_part(to, group, index, part);
    }

    fn on_snapshot_pulled(&self, replicas: &mut Replicas, group: GroupId, pull: Pull, now: Mono) {
        match compacted_in(pull.snapshot()) {
            Some(compacted) => replicas.pull_records(group, pull, compacted, now),
            None => _ = replicas.offer_to_raft(group, pull),
        }
    }

    fn begin_install(&self, replicas: &mut Replicas, group: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError> {
        if compacted_in(snapshot).is_none() {
            // Any draft belongs to an older snapshot, which this one has overtaken.
            replicas.archive.abandon_draft(group);
        }
        replicas.with_archiver(|archiver, _| archiver.stop(group));
        checkpoint_from(snapshot, replicas.archive.draft(group))
    }

    fn finish_install(&self, replicas: &mut Replicas, group: GroupId, meta: SnapshotMeta, snapshot: Bytes) {
        let archived = match checkpoint_from(&snapshot, &[]).and_then(|checkpoint| Archived::read(&checkpoint)) {
            Ok((archived, _)) => archived,
            Err(reason) => return replicas.fatal(format!("the checkpoint of group {group} cannot be read: {reason}")),
        };
        mark(Mark::PartitionInstalled);
        replicas.upkeep.sweep.request();
        replicas.archive.remove_before(group, u64::MAX);
        replicas.archive.adopt_draft(group, meta.index);
        replicas.archive.remove_replaced(group);
        if let Some(entry) = replicas.groups.get_mut(&group) {
            entry.set_applied(&meta);
        }
        // All damage has gone with the old files.
        replicas.upkeep.repairs.remove(&group);
        if let Some(partition) = replicas.partition_mut(group).filter(|it| it.health != Health::Retired) {
            partition.lost.clear();
            partition.health = Health::Sound;
        }
        continue_from(replicas, group, archived);
        replicas.fail_replaced(group);
        replicas.raft.snapshot_installed(group, meta.index);
    }
}

/// Resets a replica to the last entry that has left its WAL.
fn continue_from(replicas: &mut Replicas, group: GroupId, archived: Archived) {
    let Some(entry) = replicas.groups.get_mut(&group) else { return };
    entry.basis = archived.basis;
    let Some(partition) = entry.as_partition_mut() else { return };
    partition.spans.clear();
    partition.reset(archived.partition.clone());
    if planted(Plant::ArchiveNotAnnounced) {
        partition.archived = Some(Box::new(archived));
        return;
    }
    replicas.set_archived(group, archived);
}
