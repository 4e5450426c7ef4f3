//! The journal works for all replicas, and answers later. This module passes its outputs to the replicas that they concern.

use base::simulation::{Mark, mark, mark_if};
use base::{GroupId, Mono, Now};
use journal::{CheckpointPart, DiskDone, DiskError, DiskOp, OpId, Output, ReadError};
use stream::Seek;
use wire::Entry;

use super::disk_retries::Completion;
use super::group::GroupStage;
use super::raft_io::Step;
use super::reads::ReadFor;
use super::{News, Replicas};
use crate::Effect;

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
            Output::Recovered(groups) => self.on_recovered(groups),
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

    /// Reads entries from the WAL or, if they have left it, from the archive.
    pub(super) fn read_entries(
        &mut self,
        token: u64,
        group: GroupId,
        (low, high): (u64, u64),
        seek: Option<Seek>,
        bytes_max: usize,
    ) {
        let first = self.journal.first_index(group).unwrap_or(0);
        if low < first && !self.archive.files(group).is_empty() {
            mark(Mark::ArchiveRead);
            return self.archive.read(token, archive::Range { group, low, high: high.min(first - 1), seek, bytes_max });
        }
        self.journal.probe(token, group, low, high, bytes_max);
    }

    pub(super) fn log_was_read(&mut self, token: u64, mut result: Result<Vec<Entry>, ReadError>, verified: bool) {
        if let Err(ReadError::Record(record)) = result {
            if self.is_awaited_by_archiver(token) {
                self.with_archiver(|archiver, _| archiver.stop(record.group));
                self.on_record_in_the_way(record);
            } else if record.term.is_some() {
                return self.read_failed(token, record.into());
            }
        }
        if !verified
            && let Some(reader) = self.reads.reader(token)
            && let Ok(entries) = &mut result
        {
            let group = reader.group();
            if let Some(repair) = self.upkeep.repairs.get(&group) {
                repair.substitute(entries);
            }
            // These two have to get past a batch that is lost.
            let decides_itself = matches!(reader, ReadFor::Replay(_) | ReadFor::Archiver { .. });
            if !decides_itself && !self.keep_sound(token, group, entries) {
                return;
            }
        }
        match (self.reads.end(token), result) {
            (Some(ReadFor::Replay(group)), Ok(entries)) => self.steps.push_back(Step::Replay(group, entries.into())),
            (Some(ReadFor::Replay(group)), Err(error)) if self.is_recovering(group) => {
                self.fatal(format!("group {group} cannot be recovered: {error}"));
            }
            (Some(ReadFor::Raft { group, token }), result) => {
                self.raft.entries_fetched(group, token, result.ok());
            }
            (Some(ReadFor::Archiver { job, .. }), Ok(entries)) => self.on_read_for_archiver(job, entries, verified),
            (Some(ReadFor::Scrubber(group)), result) => self.on_entries_scrubbed(group, result),
            (Some(ReadFor::EntriesOfState(damaged, rebuild)), result) => {
                self.on_entries_of_state(*damaged, rebuild, result.ok())
            }
            (Some(ReadFor::ServeEntry { to, pull }), result) => self.serve_entry(to, pull, result),
            (Some(ReadFor::Cleaner { pass, .. }), result) => {
                self.with_cleaner(|cleaner, cx| cleaner.on_piece_read(cx, pass, result.ok()))
            }
            (Some(ReadFor::ServeRecords { to, pull }), Ok(batches)) => self.serve_records(to, pull, batches),
            (Some(ReadFor::Consumer(origin, _)), result) => self.consumer_read(origin, result),
            _ => {}
        }
    }

    /// A checkpoint is durable: a birth, one of our own, or an installed one.
    fn checkpoint_done(&mut self, group: GroupId, index: u64, now: Now) {
        mark_if(Mark::CheckpointEndedAfterRemoval, || !self.groups.contains_key(&group));
        let Some(entry) = self.groups.get(&group) else { return };
        if let GroupStage::Birth(birth) = &entry.stage {
            if birth.meta.index == index {
                self.on_first_checkpoint_durable(group, now);
            }
            return;
        }
        let machine = entry.machine.kind();
        match self.installed(group, index) {
            Some((meta, snapshot)) => machine.finish_install(self, group, meta, snapshot),
            None => machine.on_checkpoint_durable(self, group, index),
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
            (Some(ReadFor::Load { group, .. }), _) if !self.is_recovering(group) => {}
            (Some(ReadFor::Load { group, loaded }), Ok(part)) => self.load_part(group, loaded, &part, now),
            (Some(ReadFor::Load { group, .. }), Err(error)) => {
                self.fatal(format!("the checkpoint of group {group} cannot be read: {error}"));
            }
            (Some(ReadFor::Serve { to, group, index }), result) => self.serve_part(to, group, index, result.ok()),
            _ => {}
        }
    }
}
