//! After a restart, a replica has only the state of its checkpoint. Replay applies the later entries, chunk by chunk,
//! before Raft runs the replica. Only entries above the commit index stay in memory.

use std::collections::VecDeque;

use base::limits::LOG_READ_BYTES_MAX;
use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Now};
use metadata::Metadata;
use multiraft::GroupInit;
use wire::{Entry, EntryKind, MembershipChange};

use super::Replicas;
use super::group::GroupStage;
use super::journal_io::ReadFor;
use super::raft_io::Step;
use crate::work::UnreadableState;

impl Replicas {
    /// The checkpoint of `__meta` is loaded: its size and state.
    pub(super) fn checkpoint_loaded(&mut self, bytes: u64, state: Result<Box<Metadata>, UnreadableState>, now: Now) {
        match state {
            Ok(metadata) => {
                self.budget.replaced(bytes);
                if self.replace_metadata(*metadata) {
                    self.replay_next(GroupId::META, now);
                }
            }
            Err(error) => self.fatal(format!("the checkpoint of __meta cannot be read: {error}")),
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
        self.unpublished.insert(group);
        machine.on_replayed(self, group);
    }
}
