//! Raft does no I/O. This module hands it incoming messages, and carries out its outputs one step at a time.

use std::collections::VecDeque;

use base::simulation::{Mark, mark, mark_if};
use base::{GroupId, NodeId, Now};
use multiraft::{Committed, Install, LogRead, Output, Proposal, ProposeError, Proposed, Refused, Role, RoleChange};
use wire::{Entry, Membership, RaftMessage, RaftMessageKind};

use super::group::Group;
use super::machine::EntryForm;
use super::reads::ReadFor;
use super::{News, Replicas, RoleNews};
use crate::limits::EARLY_VOTES_MAX;

/// One piece of Raft's output that remains to be carried out. Steps run in order.
pub(super) enum Step {
    Role(RoleChange),
    Members(GroupId, Membership),
    Committed(Committed),
    /// The rest of what was committed at once, from the front.
    Apply(GroupId, VecDeque<Entry>),
    AppliedThrough(GroupId, u64),
    Install(Install),
    ReadLog(LogRead),
    Tell(News),
    /// The rest of what was read at a restart.
    Replay(GroupId, VecDeque<Entry>),
}

impl Replicas {
    /// Takes a Raft message from a replica on another node.
    pub fn on_message(&mut self, from: NodeId, group: GroupId, message: RaftMessage, now: Now) {
        if message.kind == RaftMessageKind::Snapshot {
            return self.pull_checkpoint(from, group, message, now.mono);
        }
        let asks_for_vote = matches!(message.kind, RaftMessageKind::Vote | RaftMessageKind::PreVote);
        if asks_for_vote && !self.groups.get(&group).is_some_and(Group::running) {
            if self.early_votes.len() < EARLY_VOTES_MAX || self.early_votes.contains_key(&group) {
                mark(Mark::EarlyVoteKept);
                self.early_votes.insert(group, message);
            }
            return;
        }
        if self.keeps_room_from(group, &message) || group.is_volume() && self.volume_declines(group, &message) {
            // This may be the first message of a new leader. It must still count, or this replica would campaign.
            self.raft.hear_leader(group, message.term, message.from);
        } else {
            self.step(group, message, now);
        }
    }

    /// Whether to drop a leader's entries, as a network might. On a full disk the rest of the log is reserved for votes
    /// and deletions.
    fn keeps_room_from(&mut self, group: GroupId, message: &RaftMessage) -> bool {
        if !self.disk_full || message.kind != RaftMessageKind::Append || message.entries.is_empty() {
            return false;
        }
        let bytes: usize = message.entries.iter().map(|entry| entry.data.len()).sum();
        let room = self.journal.room().saturating_sub(self.write_batches.admitted_bytes + bytes as u64);
        if group != GroupId::META && room < self.config.segment_bytes / 2 {
            mark(Mark::RecordsIgnoredDiskFull);
            return true;
        }
        self.write_batches.admitted_bytes += bytes as u64;
        false
    }

    /// Passes a message to Raft. Late and stray messages are refused routinely. The only fatal refusal is the proof
    /// that this node has lost its log.
    fn step(&mut self, group: GroupId, message: RaftMessage, now: Now) {
        let kind = message.kind;
        match self.raft.step(group, message) {
            Ok(()) => self.count_received(group, kind, now.mono),
            Err(lost @ Refused::LogLost { .. }) => self.fatal(format!(
                "group {group}: {lost}: this node's data was lost or replaced by an older copy. Delete the data \
                 directory and join with a new token"
            )),
            Err(_) => {}
        }
    }

    /// Answers a vote request that arrived before the replica ran. The first replica of a new group campaigns at once,
    /// often before the others know the group. Without this it would lead only after an election timeout.
    pub(super) fn answer_early_vote(&mut self, group: GroupId, now: Now) {
        if let Some(message) = self.early_votes.remove(&group) {
            mark(Mark::EarlyVoteAnswered);
            self.step(group, message, now);
        }
    }

    /// Proposes an entry, and records the time for the latency statistics.
    pub fn propose(&mut self, proposal: Proposal, now: Now) -> Result<Proposed, ProposeError> {
        let group = proposal.group;
        let proposed = self.raft.propose(proposal)?;
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.stats.proposed(proposed.index, now.mono);
        }
        Ok(proposed)
    }

    /// Takes Raft's output and queues it for [`Replicas::next_step`]. Returns whether there was any.
    pub fn flush_raft(&mut self, now: Now) -> bool {
        if !self.raft.is_dirty() {
            return false;
        }
        let out = self.raft.flush(self.write_batches.next());
        if out == Output::default() {
            return false;
        }
        self.append(out.round, out.appends, now);
        if !out.sends.is_empty() {
            self.tell(News::Messages(out.sends));
        }
        self.steps.extend(out.roles.into_iter().map(Step::Role));
        self.steps.extend(out.memberships.into_iter().map(|(group, members)| Step::Members(group, members)));
        self.steps.extend(out.committed.into_iter().map(Step::Committed));
        self.steps.extend(out.installs.into_iter().map(Step::Install));
        self.steps.extend(out.reads.into_iter().map(Step::ReadLog));
        self.steps.extend(out.read_states.into_iter().map(|read| Step::Tell(News::ReadPoint(read))));
        true
    }

    /// Takes the next step, if one is left. Its news are to be taken before the step after it.
    pub fn next_step(&mut self, now: Now) -> bool {
        let Some(step) = self.steps.pop_front() else { return false };
        match step {
            Step::Role(change) => self.role_changed(change),
            Step::Members(group, membership) => {
                if let Some(entry) = self.groups.get_mut(&group) {
                    entry.membership = membership;
                }
                self.tell(News::Members);
            }
            Step::Committed(Committed { group, entries }) => {
                self.count_committed(group, &entries, now.mono);
                self.apply_next(group, entries.into(), now);
            }
            Step::Apply(group, entries) => self.apply_next(group, entries, now),
            Step::AppliedThrough(group, index) => self.raft.applied(group, index),
            Step::Install(install) => self.install(install),
            // Compaction has changed these entries since Raft asked for them, so Raft must not get them.
            Step::ReadLog(read) if self.entry_form(read.group, read.low) == EntryForm::Compacted => {
                self.raft.entries_fetched(read.group, read.token, None);
            }
            Step::ReadLog(read) => {
                let token = self.reads.begin(ReadFor::Raft { group: read.group, token: read.token });
                self.read_entries(token, read.group, (read.low, read.high), None, read.bytes_max);
            }
            Step::Tell(news) => self.tell(news),
            Step::Replay(group, entries) => self.replay(group, entries, now),
        }
        true
    }

    /// Applies the first of these entries, and leaves the others for the next steps.
    fn apply_next(&mut self, group: GroupId, mut entries: VecDeque<Entry>, now: Now) {
        let Some(entry) = entries.pop_front() else { return };
        let index = entry.index;
        self.apply_entry(group, entry, now);
        let next = if entries.is_empty() { Step::AppliedThrough(group, index) } else { Step::Apply(group, entries) };
        self.steps.push_front(next);
    }

    fn role_changed(&mut self, change: RoleChange) {
        let follows = |entry: &&Group| change.role != Role::Leader || change.term != entry.term;
        if let Some(entry) = self.groups.get(&change.group).filter(follows) {
            entry.machine.kind().step_down(self, change.group);
        }
        let Some(group) = self.groups.get_mut(&change.group) else { return };
        let led = group.role == Role::Leader;
        let ended = led && (change.role != Role::Leader || change.term != group.term);
        self.stats.role_changed(ended, &mut group.stats, &change);
        if ended {
            mark_if(Mark::StepDownWithRound, || !group.write_batches.is_empty());
            group.active = false;
        }
        group.role = change.role;
        group.term = change.term;
        let replica = group.replica;
        let stepped_down = led && change.role != Role::Leader;
        self.tell(News::Role(RoleNews { change, replica, stepped_down }));
    }

    /// The leader of `term` has applied its own Noop: everything before its term is in its state, so offsets may be
    /// assigned and requests taken.
    pub fn activate(&mut self, group: GroupId, term: u64, now: Now) {
        let Some(entry) = self.groups.get_mut(&group) else { return };
        assert!(
            entry.role == Role::Leader && entry.term == term,
            "group {group}: only the leader of term {term} is activated"
        );
        entry.active = true;
        entry.led_since = Some(now.mono);
        entry.machine.kind().lead(self, group, term, now);
    }
}
