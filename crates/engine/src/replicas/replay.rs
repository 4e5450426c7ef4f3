//! After a restart, a replica has only the state of its checkpoint. Replay applies the later entries, chunk by chunk,
//! before Raft runs the replica. Only entries above the commit index stay in memory.

use std::collections::VecDeque;

use base::limits::LOG_READ_BYTES_MAX;
use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Now};
use journal::CheckpointPart;
use multiraft::GroupInit;
use wire::{Entry, EntryKind, MembershipChange};

use super::Replicas;
use super::group::GroupStage;
use super::raft_io::Step;
use super::reads::ReadFor;

impl Replicas {
    /// Whether a replica still waits for its checkpoint or its log. It may have been removed since a read began.
    pub(super) fn is_recovering(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|it| matches!(it.stage, GroupStage::Replay { .. }))
    }

    pub(super) fn load_checkpoint(&mut self, group: GroupId, total: u64) {
        // A growing buffer would copy its contents again and again.
        self.load_next(group, Vec::with_capacity(usize::try_from(total).unwrap_or_default()));
    }

    fn load_next(&mut self, group: GroupId, loaded: Vec<u8>) {
        let offset = loaded.len() as u64;
        let token = self.reads.begin(ReadFor::Load { group, loaded });
        self.journal.read_checkpoint(token, group, offset, self.config.checkpoint_part_bytes);
    }

    pub(super) fn load_part(&mut self, group: GroupId, mut loaded: Vec<u8>, part: &CheckpointPart, now: Now) {
        loaded.extend_from_slice(&part.data);
        if (loaded.len() as u64) < part.total && !part.data.is_empty() {
            return self.load_next(group, loaded);
        }
        if let Some(machine) = self.machine(group) {
            machine.load(self, group, loaded.into(), now);
        }
    }

    /// Reads the next chunk, or hands the replica to Raft when all is read.
    pub(super) fn replay_next(&mut self, group: GroupId, now: Now) {
        let Some(entry) = self.groups.get(&group) else { return };
        let GroupStage::Replay { recovered, unapplied, .. } = &entry.stage else { return };
        let next = unapplied.last().map_or(entry.applied, |last| last.index) + 1;
        if next > recovered.last_index {
            return self.replay_done(group, now);
        }
        let high = recovered.last_index;
        if entry.machine.kind().pauses_replay(self, group) {
            return;
        }
        let token = self.reads.begin(ReadFor::Replay(group));
        self.journal.read(token, group, next, high, LOG_READ_BYTES_MAX);
    }

    /// Takes the first entry of a chunk; the others follow in steps of their own.
    pub(super) fn replay(&mut self, group: GroupId, mut entries: VecDeque<Entry>, now: Now) {
        let Some(log_entry) = entries.pop_front() else { return self.replay_next(group, now) };
        let Some(GroupStage::Replay { recovered, .. }) = self.groups.get(&group).map(|it| &it.stage) else { return };
        let committed = log_entry.index <= recovered.hard_state.commit;
        if !self.may_replay(group, &log_entry, committed) {
            return;
        }
        self.steps.push_front(Step::Replay(group, entries));
        let Some(entry) = self.groups.get_mut(&group) else { return };
        let GroupStage::Replay { unapplied, .. } = &mut entry.stage else { return };
        if !committed {
            mark(Mark::UncommittedEntryAtStart);
            unapplied.push(log_entry);
            return;
        }
        if log_entry.kind == EntryKind::Membership && !planted(Plant::MembershipLostOnRestart) {
            match wire::decode::<MembershipChange>(&log_entry.data) {
                Ok(change) => {
                    if let Some(after) = multiraft::changed(&entry.membership, &change) {
                        entry.membership = after;
                    }
                }
                Err(error) => return self.fatal(format!("group {group}: membership entry unreadable: {error}")),
            }
        }
        self.apply_entry(group, log_entry, now);
    }

    fn replay_done(&mut self, group: GroupId, now: Now) {
        let Some(entry) = self.groups.get_mut(&group) else { return };
        let GroupStage::Replay { checkpoint, recovered, unapplied } =
            std::mem::replace(&mut entry.stage, GroupStage::Running)
        else {
            return;
        };
        entry.stats.begins_in(recovered.hard_state.term);
        let single = entry.membership.voters == [entry.replica] && entry.membership.voters_outgoing.is_empty();
        self.raft.create(GroupInit {
            group,
            replica: entry.replica,
            hard_state: recovered.hard_state,
            checkpoint,
            membership: entry.membership.clone(),
            first_index: recovered.first_index,
            last_index: recovered.last_index,
            term_runs: recovered.term_runs,
            applied: entry.applied - u64::from(planted(Plant::AppliedAgainAtRestart)),
            unapplied,
            campaign: single,
        });
        let machine = entry.machine.kind();
        self.answer_early_vote(group, now);
        machine.on_replayed(self, group);
    }
}
