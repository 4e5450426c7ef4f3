//! Records that cannot be read as they were written. If others have the partition, this replica is rebuilt from them. Otherwise
//! only reads of those records fail, and the node's status names them.
//!
//! The journal passes on batches that are damaged within, and copies keep that damage. So a batch's own checksum is verified
//! here, wherever it was read.

use archive::LostRecords;
use base::simulation::{Mark, mark};
use base::{ErrorCode, GroupId};
use journal::ReadError;
use metadata::Command;
use stream::BatchHeader;
use wire::{Entry, EntryKind};

use super::journal_io::ReadFor;
use super::partition::Health;
use super::{News, Replicas};
use crate::Effect;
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

    fn lost(&self) -> LostRecords {
        let next = self.0.last_offset().max(self.0.base_offset).saturating_add(1);
        LostRecords { first: self.0.base_offset, next, segment_end: next }
    }
}

impl Replicas {
    /// Takes note of damage; whether the replica is rebuilt.
    pub(super) fn found_damage(&mut self, group: GroupId, reason: &str, lost: Option<LostRecords>) -> bool {
        let shared = self.other_voters(group) > 0;
        let Some(entry) = self.groups.get_mut(&group) else { return false };
        let replica = entry.replica;
        let Some(entry) = entry.as_partition_mut() else { return false };
        let warning = if shared && std::mem::replace(&mut entry.health, Health::Retired) != Health::Retired {
            mark(Mark::ReplicaDamaged);
            let waits = self.metadata.cluster_version < Command::ReplaceReplica { group, replica }.since();
            let when = if waits { " once the cluster version has risen (see `muster cluster version`)" } else { "" };
            Some(format!("the replica of group {group} is built anew from the others{when}: {reason}"))
        } else if !shared && lost.is_some_and(|lost| entry.lost.insert(lost.first, lost).is_none()) {
            Some(format!("some records of group {group} are lost, and there is no other replica: {reason}"))
        } else {
            None
        };
        self.news.extend(warning.map(|warning| News::Effect(Effect::Warning(warning))));
        self.news.extend(shared.then_some(News::Damaged(group, replica)));
        shared
    }

    /// While a replica is replayed, its own membership is one of the past.
    fn other_voters(&self, group: GroupId) -> usize {
        let Some(entry) = self.groups.get(&group) else { return 0 };
        if entry.running() {
            return entry.membership.voters.iter().filter(|voter| **voter != entry.replica).count();
        }
        let replicas = self.metadata.partitions.get(&group).into_iter().flat_map(|record| &record.replicas);
        replicas.filter(|other| other.voter && other.replica != entry.replica).count()
    }

    /// A read has met damage.
    pub(super) fn read_failed(&mut self, token: u64, group: GroupId, reason: String, lost: Option<LostRecords>) {
        if !self.found_damage(group, &reason, lost) {
            return self.log_was_read(token, Err(ReadError::Damaged(reason)), false);
        }
        match self.reads.end(token) {
            Some(ReadFor::Raft { group, token }) => self.raft.entries_fetched(group, token, None),
            Some(ReadFor::Cleaner(_)) => self.with_cleaner(|cleaner, cx| cleaner.on_piece_read(cx, token, None)),
            Some(ReadFor::Consumer(origin, _)) => {
                let message = "these records are damaged on this node: another one is about to lead the partition";
                self.answer(origin, Err(error(ErrorCode::NotLeader, message)));
            }
            _ => {}
        }
    }

    /// Consumers, compaction and other replicas get what comes before a damaged batch. `false`: that is nothing, and the read has failed.
    pub(super) fn keep_sound(&mut self, token: u64, group: GroupId, entries: &mut Vec<Entry>) -> bool {
        match entries.iter().enumerate().find_map(|(at, entry)| Some((at, DamagedBatch::of(entry)?))) {
            Some((0, damaged)) => {
                self.read_failed(token, group, damaged.error().to_string(), Some(damaged.lost()));
                return false;
            }
            Some((at, _)) => entries.truncate(at),
            None => {}
        }
        true
    }

    /// Whether entries may leave the log. The only copy of a damaged batch is archived as it is.
    pub(super) fn may_archive(&mut self, group: GroupId, entries: &[Entry]) -> bool {
        entries.iter().filter_map(DamagedBatch::of).all(|damaged| self.goes_on_alone(group, &damaged))
    }

    /// Whether a replica goes on with this entry at a start. If not, it stays out of its group until the others have replaced it.
    pub(super) fn may_replay(&mut self, group: GroupId, entry: &Entry, committed: bool) -> bool {
        let Some(damaged) = DamagedBatch::of(entry) else { return true };
        if let Some(replica) = self.partition_mut(group) {
            // Only what comes from the disk is verified.
            replica.evict(entry.index);
        }
        // One other voter is no majority: it cannot replace this one without its help.
        self.goes_on_alone(group, &damaged) || self.other_voters(group) == 1 && committed && damaged.can_be_applied()
    }

    fn goes_on_alone(&mut self, group: GroupId, damaged: &DamagedBatch) -> bool {
        let alone = !self.found_damage(group, &damaged.error().to_string(), Some(damaged.lost()));
        if alone && !damaged.can_be_applied() {
            self.fatal(format!("group {group}: {}, and the partition cannot continue behind it", damaged.error()));
        }
        alone && damaged.can_be_applied()
    }
}
