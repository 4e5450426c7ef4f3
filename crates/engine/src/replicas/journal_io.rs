//! The journal works for all replicas, and answers later. This module remembers who waits for each read, and passes the
//! journal's outputs to the replicas that they concern.

use std::collections::BTreeMap;

use base::simulation::{Mark, mark};
use base::{GroupId, Mono, NodeId, Now};
use journal::{CheckpointPart, DiskDone, DiskError, DiskOp, OpId, Output, ReadError};
use stream::Seek;
use wire::{Entry, EntryPull, RecordsPull};

use super::disk_retries::Completion;
use super::raft_io::Step;
use super::state_records::DamagedState;
use super::upkeep::StateRebuild;
use super::{News, Replicas};
use crate::Effect;
use crate::limits::LOG_READS_FOR_OTHERS_MAX;
use crate::origin::Origin;

/// Why something is being read from the journal.
pub(crate) enum ReadFor {
    /// Recovery of a replica.
    Replay(GroupId),
    /// Raft, for a follower that lags.
    Raft {
        group: GroupId,
        token: u64,
    },
    /// The archiver.
    Archive(GroupId),
    /// One entry, for a replica in which it is damaged.
    ServeEntry {
        to: NodeId,
        pull: EntryPull,
    },
    Scrubber(GroupId),
    /// The state record before a damaged one.
    BaseOfState(Box<DamagedState>),
    /// The entries between the two.
    EntriesOfState(Box<DamagedState>, StateRebuild),
    /// Compaction.
    Cleaner(GroupId),
    /// Our compacted records, for a replica that lacks them.
    ServeRecords {
        to: NodeId,
        pull: RecordsPull,
    },
    /// A consumer.
    Consumer(Origin, GroupId),
    /// Our own checkpoint, at recovery.
    Load {
        group: GroupId,
        loaded: Vec<u8>,
    },
    /// Our checkpoint, for a joiner.
    Serve {
        to: NodeId,
        group: GroupId,
        index: u64,
    },
}

impl ReadFor {
    /// Whether a client or another node has asked for the read. Only those reads need a limit: the others are bounded
    /// by the groups on this node.
    fn is_for_others(&self) -> bool {
        matches!(
            self,
            ReadFor::Consumer(..) | ReadFor::Serve { .. } | ReadFor::ServeRecords { .. } | ReadFor::ServeEntry { .. }
        )
    }

    fn group(&self) -> GroupId {
        match *self {
            ReadFor::Replay(group)
            | ReadFor::Archive(group)
            | ReadFor::Scrubber(group)
            | ReadFor::Cleaner(group)
            | ReadFor::Consumer(_, group)
            | ReadFor::Raft { group, .. }
            | ReadFor::Load { group, .. }
            | ReadFor::Serve { group, .. } => group,
            ReadFor::BaseOfState(ref damaged) | ReadFor::EntriesOfState(ref damaged, _) => damaged.group,
            ReadFor::ServeRecords { pull, .. } => pull.group,
            ReadFor::ServeEntry { pull, .. } => pull.group,
        }
    }
}

/// Reads under way, by token.
#[derive(Default)]
pub(crate) struct Reads {
    next: u64,
    under_way: BTreeMap<u64, ReadFor>,
    for_others: usize,
}

impl Reads {
    /// The token of a read for one of our own groups.
    pub fn begin(&mut self, what: ReadFor) -> u64 {
        self.for_others += usize::from(what.is_for_others());
        self.next += 1;
        self.under_way.insert(self.next, what);
        self.next
    }

    /// The same of a read for others; `None` while there are [`LOG_READS_FOR_OTHERS_MAX`].
    pub fn begin_for_others(&mut self, what: ReadFor) -> Option<u64> {
        debug_assert!(what.is_for_others());
        (self.for_others < LOG_READS_FOR_OTHERS_MAX).then(|| self.begin(what))
    }

    /// Whether this node can do without the result.
    pub fn is_optional(&self, token: u64) -> bool {
        matches!(
            self.under_way.get(&token),
            Some(ReadFor::Scrubber(_) | ReadFor::EntriesOfState(..) | ReadFor::ServeEntry { .. })
        )
    }

    /// How many there are.
    pub fn under_way(&self) -> usize {
        self.under_way.len()
    }

    pub fn end(&mut self, token: u64) -> Option<ReadFor> {
        let what = self.under_way.remove(&token)?;
        self.for_others -= usize::from(what.is_for_others());
        Some(what)
    }
}

/// Says what an operator can do about a journal that cannot be used.
fn with_remedy(error: &journal::JournalError) -> String {
    let alone = match error {
        journal::JournalError::Shortened { .. } => ", or go on without those writes with `muster recover`",
        journal::JournalError::Corrupt { file, offset: 0, .. } if file.starts_with("wal-") => {
            ", or see what `muster recover` can save"
        }
        journal::JournalError::Corrupt { .. } => "; `muster log inspect` shows what can still be read",
        journal::JournalError::Disk { .. } | journal::JournalError::NewerFormat { .. } => return error.to_string(),
    };
    format!(
        "{error}. If you still have the file unchanged, put it back. Otherwise, if other nodes have the data, run `muster node \
         remove` on one of them, delete this data directory and join again. If none has, restore a backup{alone}"
    )
}

impl Replicas {
    pub(super) fn submit(&mut self, op: DiskOp) {
        self.retries.watch(&op);
        self.tell(News::Effect(Effect::Disk(op)));
    }

    /// The disk has carried out an operation.
    pub fn disk_done(&mut self, id: OpId, result: Result<DiskDone, DiskError>, now: Mono) {
        match self.retries.complete(id, result, now) {
            Completion::Final(result) if id.0 >= archive::FIRST_OP => self.archive.complete(id, result),
            Completion::Final(result) => self.journal.complete(id, result),
            Completion::Continue(kind) => self.tell(News::Effect(Effect::Disk(DiskOp { id, kind }))),
            Completion::Postponed => {}
        }
    }

    pub fn disk_tick(&mut self, now: Mono) {
        self.journal.tick(now);
        self.news.extend(self.retries.take_due(now).map(|op| News::Effect(Effect::Disk(op))));
    }

    /// Handles the journal's next output, and returns whether there was one. The resulting steps and news must be taken
    /// before the next call.
    pub fn next_from_journal(&mut self, now: Now) -> bool {
        let Some(output) = self.journal.poll() else { return false };
        self.stirred |= !matches!(output, Output::Disk(_) | Output::Persisted { .. });
        match output {
            Output::Disk(op) => self.submit(op),
            Output::Recovered(groups) => {
                // The process before may have ended between a deletion and its sweep.
                if !groups.is_empty() {
                    self.upkeep.sweep.request();
                }
                self.recovered = groups.into_iter().map(|group| (group.group, group)).collect();
                let files = self.journal.take_archive_files();
                let replica = |group: GroupId| self.recovered.get(&group).map(|found| found.replica);
                self.archive.start(files, |group, of| replica(group) == Some(of));
                let meta = self.recovered.remove(&GroupId::META);
                self.archive.await_groups(self.recovered.keys().copied());
                self.tell(News::Recovered(meta));
            }
            Output::Persisted { write_batch } => self.persisted(write_batch, now),
            Output::Read { token, result, verified } => self.log_was_read(token, result, verified),
            Output::MoveBlocked(record) => self.on_record_in_the_way(record),
            Output::FramesVerified(verified) => self.on_frames_scrubbed(&verified),
            Output::Retired { segment, bytes } => self.archive.retired(segment, bytes),
            Output::CheckpointDone { group, index } => self.checkpoint_done(group, index, now),
            Output::CheckpointRead { token, result } => self.checkpoint_was_read(token, result, now),
            Output::Removed { group } => self.archive.remove(group),
            Output::DiskFull(full) => {
                mark(if full { Mark::DiskFull } else { Mark::DiskFullOver });
                self.disk_full = full;
            }
            Output::Fatal(error) => self.fatal(with_remedy(&error)),
        }
        true
    }

    /// Tells Raft that all write batches up to this one are durable, and answers the produce requests with acks=1.
    fn persisted(&mut self, write_batch: u64, now: Now) {
        assert!(
            write_batch < self.next_write_batch,
            "write batch {write_batch} is durable, so it must have been appended"
        );
        self.stats.write_batches_persisted(write_batch, now.mono);
        self.raft.persisted(write_batch);
        let mut synced = Vec::new();
        self.appending.retain(|id| {
            let Some(group) = self.groups.get_mut(id) else { return false };
            let mut durable_index = 0;
            while let Some(oldest) = group.write_batches.front().copied()
                && oldest.number <= write_batch
            {
                durable_index = oldest.last_index;
                group.write_batches.pop_front();
            }
            while let Some(oldest) = group.unsynced.first_entry()
                && *oldest.key() <= durable_index
            {
                synced.push(oldest.remove());
            }
            !group.write_batches.is_empty()
        });
        for produce in synced {
            self.answer_produced(produce);
        }
    }

    /// Reads entries from the WAL or, if they have left it, from the archive.
    pub(super) fn read_entries(
        &mut self,
        token: u64,
        group: GroupId,
        (low, high): (u64, u64),
        seek: Option<Seek>,
        bytes_max: usize,
    ) {
        self.split().1.read(token, archive::Range { group, low, high, seek, bytes_max });
    }

    pub(super) fn log_was_read(&mut self, token: u64, mut result: Result<Vec<Entry>, ReadError>, verified: bool) {
        if let Err(ReadError::Record(record)) = result {
            if self.upkeep.archiver.awaits(token).is_some() {
                self.upkeep.archiver.stop(&mut self.archive, record.group);
                self.on_record_in_the_way(record);
            } else if record.term.is_some() {
                return self.read_failed(token, record.into());
            }
        }
        if !verified
            && let Some(reader) = self.reads.under_way.get(&token)
            && let Ok(entries) = &mut result
        {
            let group = reader.group();
            if let Some(repair) = self.upkeep.repairs.get(&group) {
                repair.substitute(entries);
            }
            // These two have to get past a batch that is lost.
            let decides_itself = matches!(reader, ReadFor::Replay(_) | ReadFor::Archive(_));
            if !decides_itself && !self.keep_sound(token, group, entries) {
                return;
            }
        }
        match (self.reads.end(token), result) {
            (Some(ReadFor::Replay(group)), Ok(entries)) => self.steps.push_back(Step::Replay(group, entries.into())),
            (Some(ReadFor::Replay(group)), Err(error)) if self.groups.contains_key(&group) => {
                self.fatal(format!("group {group} cannot be recovered: {error}"));
            }
            (Some(ReadFor::Raft { group, token }), result) => {
                self.raft.entries_fetched(group, token, result.ok());
            }
            (Some(ReadFor::Archive(_)), Ok(entries)) => self.on_read_for_archiver(token, entries, verified),
            (Some(ReadFor::Scrubber(group)), result) => self.on_entries_scrubbed(group, result),
            (Some(ReadFor::EntriesOfState(damaged, rebuild)), result) => {
                self.on_entries_of_state(*damaged, rebuild, result.ok())
            }
            (Some(ReadFor::ServeEntry { to, pull }), result) => self.serve_entry(to, pull, result),
            (Some(ReadFor::Cleaner(_)), result) => {
                self.with_cleaner(|cleaner, cx| cleaner.on_piece_read(cx, token, result.ok()))
            }
            (Some(ReadFor::ServeRecords { to, pull }), Ok(batches)) => self.serve_records(to, pull, batches),
            (Some(ReadFor::Consumer(origin, _)), result) => self.consumer_read(origin, result),
            _ => {}
        }
    }

    fn checkpoint_was_read(&mut self, token: u64, result: Result<CheckpointPart, ReadError>, now: Now) {
        let reader = self.reads.end(token);
        if let (Some(reader), Err(ReadError::Damaged(reason))) = (&reader, &result)
            && let Some(checkpoint) = self.journal.checkpoint_of(reader.group())
        {
            self.rewrite(reader.group(), checkpoint.index + 1, reason);
        }
        match (reader, result) {
            (Some(ReadFor::Scrubber(_)), result) => self.on_checkpoint_scrubbed(result.ok()),
            (Some(ReadFor::Load { group, loaded }), Ok(part)) => self.load_part(group, loaded, &part, now),
            (Some(ReadFor::Load { group, .. }), Err(error)) => {
                self.fatal(format!("the checkpoint of group {group} cannot be read: {error}"));
            }
            (Some(ReadFor::Serve { to, group, index }), result) => self.serve_part(to, group, index, result.ok()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_for_others_are_bounded_and_those_of_our_own_groups_are_not_held_up() {
        let mut reads = Reads::default();
        let serve = || ReadFor::Serve { to: NodeId(2), group: GroupId::META, index: 7 };
        let consumer = || ReadFor::Consumer(Origin::Local(1), GroupId(1));
        let first = reads.begin_for_others(serve()).expect("there is room");
        for _ in 1..LOG_READS_FOR_OTHERS_MAX {
            reads.begin_for_others(consumer()).expect("there is room");
        }
        assert_eq!(reads.begin_for_others(consumer()), None);
        let own = reads.begin(ReadFor::Replay(GroupId::META));
        assert!(reads.end(own).is_some() && reads.end(own).is_none());
        assert_eq!(reads.begin_for_others(serve()), None, "one of our own made no room");
        assert!(reads.end(first).is_some());
        assert!(reads.begin_for_others(consumer()).is_some());
    }
}
