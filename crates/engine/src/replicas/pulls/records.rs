//! The compacted records that belong to a partition's checkpoint. They are pulled behind its state, part by part, into a draft
//! of the archive. Raft sees the checkpoint when all of them are durable.

use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Mono, NodeId};
use wire::{Entry, PeerMessage, RecordsPart, RecordsPull};

use super::Pull;
use crate::replicas::partition::archived::with_compacted;
use crate::replicas::partition::compacted::Compacted;
use crate::replicas::reads::ReadFor;
use crate::replicas::{News, Replicas};

/// How far they have come.
pub(super) struct Records {
    compacted: Compacted,
    /// The part that is wanted next.
    pub next: RecordsPull,
    /// The last part is being written.
    pub writing: bool,
    complete: bool,
}

impl Replicas {
    /// The state has come, and stands on compacted records.
    pub(in crate::replicas) fn pull_records(
        &mut self,
        group: GroupId,
        mut pull: Pull,
        compacted: Compacted,
        now: Mono,
    ) {
        let Some(replica) = self.groups.get(&group).map(|entry| entry.replica) else { return };
        // The leader offers it again.
        if self.disk_full || self.pulls.is_replacing(group) {
            return;
        }
        self.with_cleaner(|cleaner, _| cleaner.stop(group));
        let cuts = self.split().1.cuts(group);
        self.archive.begin_draft(group, replica, compacted.first_offset, cuts);
        let next = RecordsPull { group, index: pull.meta.index, round: compacted.round, from: 0 };
        pull.records = Some(Records { compacted, next, writing: false, complete: false });
        self.pulls.under_way.insert(group, pull);
        self.ask_for_part(group, now);
    }

    pub fn on_records(&mut self, from: NodeId, part: &RecordsPart, now: Mono) {
        let group = part.pull.group;
        let Some(pull) = self.pulls.under_way.get_mut(&group).filter(|pull| pull.from == from) else { return };
        let Some(records) = pull.records.as_mut().filter(|it| it.next == part.pull && !it.writing) else { return };
        let Some(last) = part.batches.last() else {
            // The leader has the part, and a throttle holds it back.
            pull.progressed = now;
            return;
        };
        records.next.from = last.index + 1;
        (records.writing, records.complete) = (true, part.last);
        // Retention goes on meanwhile.
        records.compacted.first_offset = records.compacted.first_offset.max(part.first_offset);
        let lost = usize::from(planted(Plant::PulledRecordsLoseBatch) && part.batches.len() > 1);
        self.archive.add_to_draft(group, &part.batches[lost..], part.last);
    }

    /// Something has happened to the draft of a group.
    pub(in crate::replicas) fn drafted(&mut self, group: GroupId, now: Mono) {
        let Some(pull) = self.pulls.under_way.get_mut(&group) else { return };
        let Some(records) = pull.records.as_mut().filter(|records| records.writing) else { return };
        match self.archive.draft_is_durable(group) {
            None => self.give_up_pull(group),
            Some(false) => {}
            Some(true) if records.complete => self.records_pulled(group),
            Some(true) => {
                (records.writing, pull.progressed) = (false, now);
                self.ask_for_part(group, now);
            }
        }
    }

    fn records_pulled(&mut self, group: GroupId) {
        let Some(mut pull) = self.pulls.under_way.remove(&group) else { return };
        let Some(records) = pull.records.take() else { return };
        mark(Mark::CompactedRecordsPulled);
        match with_compacted(&pull.data, records.compacted) {
            Ok(state) => pull.data = state.into(),
            Err(reason) => return self.fatal(format!("the checkpoint of group {group} cannot be read: {reason}")),
        }
        if !self.offer_to_raft(group, pull) {
            self.archive.abandon_draft(group);
        }
    }

    /// What is asked for, if this replica still has it. Parts of two compaction passes do not fit together: the first
    /// may have a value whose tombstone the second has removed.
    fn compacted_for(&self, pull: &RecordsPull) -> Option<&Compacted> {
        let origin = &self.partition(pull.group)?.archived.as_ref()?.origin;
        origin.compacted.as_ref().filter(|it| (origin.meta.index, it.round) == (pull.index, pull.round))
    }

    pub fn on_records_pull(&mut self, to: NodeId, pull: RecordsPull) {
        let RecordsPull { group, index, from, .. } = pull;
        let Some(first) = self.compacted_for(&pull).and(self.archive.files(group).first()) else {
            return self.serve_part(to, group, index, None);
        };
        // Without room for another read it is not answered, and asks again.
        let Some(token) = self.reads.begin_for_others(ReadFor::ServeRecords { to, pull }) else { return };
        let (low, bytes_max) = (from.max(first.first), self.config.checkpoint_part_bytes);
        self.archive.read(token, archive::Range { group, low, high: index, seek: None, bytes_max });
        self.upkeep.cleaner.on_records_served(group, from);
    }

    pub(in crate::replicas) fn serve_records(&mut self, to: NodeId, pull: RecordsPull, batches: Vec<Entry>) {
        let Some(first_offset) = self.compacted_for(&pull).map(|compacted| compacted.first_offset) else {
            return self.serve_part(to, pull.group, pull.index, None);
        };
        if batches.is_empty() {
            return; // An empty part would make the replica wait for good.
        }
        let end = self.archive.files(pull.group).iter().rfind(|file| file.is_compacted());
        let last = end.map(|file| file.last) == batches.last().map(|batch| batch.index);
        self.tell(News::Tell(to, PeerMessage::RecordsPart(RecordsPart { pull, batches, last, first_offset })));
    }
}
