//! Decides what follows when a read meets damage: for the replica, and for whoever wanted the entries.
//!
//! Damage is [repaired](super::repairs) where that is possible. Otherwise the replica is rebuilt from the others. If they have
//! no sound copy either, only reads of those records fail, and the node's status names them.
//!
//! The journal passes on batches that are damaged within, and copies keep that damage. So a batch's own checksum is verified
//! here, wherever it was read.

use archive::{Flaw, LostRecords};
use base::simulation::{Mark, mark};
use base::{ClusterVersion, ErrorCode, GroupId};
use journal::{DamagedRecord, ReadError};
use metadata::Command;
use stream::BatchHeader;
use wire::{Entry, EntryKind};

use super::partition::Health;
use super::reads::ReadFor;
use super::upkeep::{Damage, Scrubbed};
use super::{News, Replicas};
use crate::errors::{EntryError, error};

/// A batch whose checksum is wrong. Of its header, only the first offset is certain.
pub(crate) struct DamagedBatch(BatchHeader);

impl DamagedBatch {
    pub fn of(entry: &Entry) -> Option<DamagedBatch> {
        let header = (entry.kind == EntryKind::Batch).then(|| BatchHeader::parse(&entry.data).ok())??;
        stream::batch::check_crc(&entry.data, &header).is_err().then_some(DamagedBatch(header))
    }

    pub fn error(&self) -> EntryError {
        EntryError::DamagedBatch { offset: self.0.base_offset }
    }

    /// Whether the partition can go on behind it: two fields agree on where it ends, and it decides no transaction.
    fn can_be_applied(&self) -> bool {
        self.0.record_count.checked_sub(1) == Some(self.0.last_offset_delta) && !self.0.is_control()
    }

    fn damage(&self, group: GroupId, entry: &Entry) -> Damage {
        let next = self.0.last_offset().max(self.0.base_offset).saturating_add(1);
        let lost = Some(LostRecords { first: self.0.base_offset, next, segment_end: next });
        Damage {
            group,
            reason: self.error().to_string(),
            lost,
            flaw: Some(Flaw::Entry(entry.index)),
            term: Some(entry.term),
        }
    }
}

impl From<DamagedRecord> for Damage {
    fn from(record: DamagedRecord) -> Damage {
        let flaw = Some(Flaw::Entry(record.index));
        Damage { group: record.group, reason: record.to_string(), lost: None, flaw, term: record.term }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Repairing,
    /// The replica is rebuilt from the others.
    Retired,
    Lost,
}

impl Replicas {
    pub(super) fn found_damage(&mut self, damage: &Damage) -> Verdict {
        self.machine(damage.group).map_or(Verdict::Lost, |machine| machine.on_damage(self, damage))
    }

    /// Asks for a checkpoint that replaces the entries up to `through`, and the checkpoint before them.
    pub(super) fn rewrite(&mut self, group: GroupId, through: u64, reason: &str) {
        if self.upkeep.rewriter.request(group, through) {
            self.warn(format!("damage in {} is being repaired from memory: {reason}", self.name_of(group)));
        }
    }

    pub(super) fn repair_partition(&mut self, damage: &Damage) -> Verdict {
        let group = damage.group;
        let can_ask = self.metadata.cluster_version >= ClusterVersion::V5 && !self.other_holders(group).is_empty();
        let partition = self.groups.get_mut(&group).and_then(|group| group.as_partition_mut());
        let flaw = damage.flaw.filter(|flaw| can_ask || matches!(flaw, Flaw::Index(_)));
        let (Some(partition), Some(flaw)) = (partition.filter(|it| it.health != Health::Retired), flaw) else {
            return self.give_up_replica(damage);
        };
        let repair = self.upkeep.repairs.entry(group).or_default();
        if !repair.on_damage(flaw, damage) {
            self.lose(damage);
            return Verdict::Lost;
        }
        partition.health = repair.health(self.journal.first_index(group).unwrap_or(0));
        Verdict::Repairing
    }

    /// Has the replica rebuilt, unless it is the only voter.
    pub(super) fn give_up_replica(&mut self, damage: &Damage) -> Verdict {
        let Damage { group, ref reason, .. } = *damage;
        if self.other_voters(group) == 0 {
            self.lose(damage);
            return Verdict::Lost;
        }
        let replica = self.groups[&group].replica;
        if let Some(partition) = self.partition_mut(group).filter(|it| it.health != Health::Retired) {
            partition.health = Health::Retired;
            mark(Mark::ReplicaDamaged);
            let waits = self.metadata.cluster_version < Command::ReplaceReplica { group, replica }.since();
            let when = if waits { " once the cluster version has risen (see `muster cluster version`)" } else { "" };
            self.warn(format!("the replica of group {group} is built anew from the others{when}: {reason}"));
        }
        self.tell(News::Damaged(group, replica));
        Verdict::Retired
    }

    /// Returns whether the damage is that of a whole record in the WAL, and new.
    fn note_lost_in_wal(&mut self, damage: &Damage) -> bool {
        match (self.partition_mut(damage.group), damage.lost, damage.flaw) {
            (Some(partition), None, Some(Flaw::Entry(index))) => partition.lost_in_wal.insert(index),
            _ => false,
        }
    }

    pub(super) fn lose(&mut self, damage: &Damage) {
        let is_new = self.note_lost_in_wal(damage);
        if let Some(Flaw::Entry(index)) = damage.flaw
            && self.split().1.has_no_records(damage.group)
        {
            self.rewrite(damage.group, index, &damage.reason);
            return self.upkeep.sweep.request_at_once();
        }
        if is_new {
            return self.warn(format!(
                "{}, and no sound copy is available. This node cannot start with that damage: keep it running, make a \
                 backup, and delete the topic of {}",
                damage.reason,
                self.name_of(damage.group)
            ));
        }
        let Some(partition) = self.partition_mut(damage.group) else { return };
        let Some(lost) = damage.lost.filter(|lost| lost.first < lost.next) else { return };
        if lost.next > partition.start_offset() && partition.lost.insert(lost.first, lost).is_none() {
            let name = self.name_of(damage.group);
            self.warn(format!(
                "some records of {name} are lost, unless another replica turns up with them: {}",
                damage.reason
            ));
        }
    }

    pub(super) fn name_of(&self, group: GroupId) -> String {
        if group == GroupId::META {
            return "the cluster's state".to_owned();
        }
        self.metadata.partitions.get(&group).map_or_else(|| format!("group {group}"), metadata::PartitionRecord::title)
    }

    /// While a replica is replayed, its own membership is one of the past.
    pub(super) fn other_voters(&self, group: GroupId) -> usize {
        let Some(entry) = self.groups.get(&group) else { return 0 };
        if entry.running() {
            return entry.membership.voters.iter().filter(|voter| **voter != entry.replica).count();
        }
        let replicas = self.metadata.partitions.get(&group).into_iter().flat_map(|record| &record.replicas);
        replicas.filter(|other| other.voter && other.replica != entry.replica).count()
    }

    pub(super) fn read_failed(&mut self, token: u64, damage: Damage) {
        // Until entries can be repaired, the scrubbers could retire all replicas for damage that no reader has met.
        let can_wait = self.metadata.cluster_version < ClusterVersion::V5
            && self.reads.is_optional(token)
            && self.partition(damage.group).is_some()
            && matches!(damage.flaw, Some(Flaw::Entry(_)))
            && self.other_voters(damage.group) > 0;
        let verdict = if can_wait {
            self.note_lost_in_wal(&damage);
            self.warn(format!(
                "{} will be repaired at cluster version 5: {}",
                self.name_of(damage.group),
                damage.reason
            ));
            Verdict::Lost
        } else {
            self.found_damage(&damage)
        };
        match (self.reads.end(token), verdict) {
            (Some(ReadFor::Raft { group, token }), _) => self.raft.entries_fetched(group, token, None),
            (Some(ReadFor::Cleaner { pass, .. }), _) => {
                self.with_cleaner(|cleaner, cx| cleaner.on_piece_read(cx, pass, None))
            }
            (Some(ReadFor::Scrubber(_)), _) => {
                let outcome = if verdict == Verdict::Repairing { Scrubbed::Repairing } else { Scrubbed::Unreadable };
                self.scrubbed(outcome(damage.flaw));
            }
            (Some(ReadFor::EntriesOfState(damaged, rebuild)), _) => self.on_entries_of_state(*damaged, rebuild, None),
            (Some(ReadFor::Consumer(origin, _)), Verdict::Lost) => {
                self.consumer_read(origin, Err(ReadError::Damaged(damage.reason)))
            }
            // All clients try again after this error.
            (Some(ReadFor::Consumer(origin, _)), _) => {
                let message = "these records are damaged on this node, and are being repaired: try again";
                self.answer(origin, Err(error(ErrorCode::NotLeader, message)));
            }
            // The wanted entry may be sound behind that damage, so the other node has to ask again.
            (Some(ReadFor::ServeEntry { pull, .. }), Verdict::Repairing)
                if damage.flaw != Some(Flaw::Entry(pull.index)) => {}
            (Some(ReadFor::ServeEntry { to, pull }), _) => {
                self.serve_entry(to, pull, Err(ReadError::Damaged(damage.reason)))
            }
            _ => {}
        }
    }

    /// Starts the repair of an entry without which the WAL cannot be reused. If it is lost, the WAL grows. Stopping would be
    /// worse, because the node could not start again.
    pub(super) fn on_record_in_the_way(&mut self, record: DamagedRecord) {
        if record.term.is_some() {
            self.found_damage(&record.into());
        }
    }

    /// Cuts off a read before its first damaged batch. If nothing is left, the read fails and this returns `false`.
    pub(super) fn keep_sound(&mut self, token: u64, group: GroupId, entries: &mut Vec<Entry>) -> bool {
        match entries.iter().enumerate().find_map(|(at, entry)| Some((at, DamagedBatch::of(entry)?))) {
            Some((0, damaged)) => {
                self.read_failed(token, damaged.damage(group, &entries[0]));
                return false;
            }
            Some((at, _)) => entries.truncate(at),
            None => {}
        }
        true
    }

    /// Whether entries may leave the WAL. A batch that is lost is archived as it is.
    pub(super) fn may_archive(&mut self, group: GroupId, entries: &[Entry]) -> bool {
        let mut damaged = entries.iter().filter_map(|entry| Some((entry, DamagedBatch::of(entry)?)));
        damaged.all(|(entry, batch)| {
            self.found_in_wal(group, entry, &batch, true) == Verdict::Lost && batch.can_be_applied()
        })
    }

    /// Whether a replica goes on with this entry at a start. If not, it stays out of its group until it is repaired or replaced.
    pub(super) fn may_replay(&mut self, group: GroupId, entry: &Entry, committed: bool) -> bool {
        let Some(batch) = DamagedBatch::of(entry) else { return true };
        let verdict = self.found_in_wal(group, entry, &batch, committed);
        if let Some(partition) = self.partition_mut(group) {
            partition.is_replay_stalled = verdict == Verdict::Repairing;
            if !partition.is_replay_stalled {
                // Only what comes from the disk is verified.
                partition.evict(entry.index);
            }
        }
        match verdict {
            Verdict::Repairing => false,
            Verdict::Lost => batch.can_be_applied(),
            // One other voter is no majority: it cannot replace this one without its help.
            Verdict::Retired => self.other_voters(group) == 1 && committed && batch.can_be_applied(),
        }
    }

    /// A lost batch has to be applied all the same. Raft would send an uncommitted one to the other replicas.
    fn found_in_wal(&mut self, group: GroupId, entry: &Entry, batch: &DamagedBatch, committed: bool) -> Verdict {
        let damage = batch.damage(group, entry);
        let verdict = match self.found_damage(&damage) {
            Verdict::Lost if !committed || !batch.can_be_applied() => self.give_up_replica(&damage),
            verdict => verdict,
        };
        if verdict == Verdict::Lost && !batch.can_be_applied() {
            self.fatal(format!("group {group}: {}, and the partition cannot continue behind it", batch.error()));
        }
        verdict
    }
}
