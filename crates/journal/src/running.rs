//! Connects the parts of the journal after recovery. Any request or completion may unblock another part, so this module
//! advances them all, and reports results in the order of the WAL.

use std::collections::VecDeque;

use base::simulation::{Plant, planted};
use base::{GroupId, Millis, Mono, limits};
use bytes::Bytes;
use wire::journal::CheckpointPosition;

use crate::api::{Checkpoint, DiskDone, DiskOpKind, FileId, JournalConfig, JournalError, Output, Verified, WriteBatch};
use crate::duplicator::Duplicator;
use crate::files::{Amendment, CheckpointFiles, checksums};
use crate::io::{Io, Purpose};
use crate::pool::Pool;
use crate::queue::{CheckpointDraft, Item, Queue, WriteBatchDraft};
use crate::reader::{self, Range, Reader, Reads};
use crate::recovery::Recovered;
use crate::relocation::Relocation;
use crate::table::Table;
use crate::verifier::Verifier;
use crate::view::Views;
use crate::witness::Witness;
use crate::writer::{Effect, Writer};

/// Spares beyond the first are pooled until the WAL has been idle for this long.
const SPARES_POOLED_FOR: Millis = Millis(10_000);

/// The running journal.
#[derive(Debug)]
pub(crate) struct Running {
    pub table: Table,
    pub views: Views,
    queue: Queue,
    pub writer: Writer,
    witness: Witness,
    pub pool: Pool,
    files: CheckpointFiles,
    pub duplicator: Duplicator,
    /// See [`crate::Journal::repaired_at_start`].
    pub repaired: Vec<JournalError>,
    pub reader: Reader,
    verifier: Option<Verifier>,
    pub relocation: Relocation,
    /// Files that the archive left here.
    pub archive: Vec<(FileId, u64)>,
    /// Write batches that are not durable, with when they were queued.
    pending: VecDeque<(u64, Mono)>,
    last_write_batch: u64,
    durable_write_batch: u64,
    /// The reason why the next segment could not be begun.
    pub failure: Option<JournalError>,
}

impl Running {
    /// Goes on from what recovery found; the first segment or a spare is asked for at once.
    pub(crate) fn begin(config: &JournalConfig, found: Recovered, io: &mut Io) -> Self {
        let Recovered { table, end, segments, spares, next_spare, oldest, archive, has_witness, duplicates, repaired } =
            found;
        let mut duplicator = Duplicator::default();
        table.iter().for_each(|(group, _)| duplicator.request(group));
        let mut pool = Pool::new(config.segment_bytes, &segments, spares, next_spare);
        pool.forget_below(oldest);
        pool.found(&archive, io);
        let mut running = Running {
            views: Views::of(&table),
            table,
            queue: Queue::default(),
            writer: Writer::new(config.segment_bytes, end, oldest),
            relocation: Relocation::new(config.segment_bytes, pool.bytes()),
            witness: Witness::begin(has_witness, io),
            pool,
            files: CheckpointFiles::new(duplicates),
            duplicator,
            repaired,
            reader: Reader::default(),
            verifier: None,
            archive,
            pending: VecDeque::new(),
            last_write_batch: 0,
            durable_write_batch: 0,
            failure: None,
        };
        running.advance(io);
        running
    }

    pub(crate) fn oldest_pending_since(&self) -> Option<Mono> {
        self.pending.front().map(|(_, since)| *since)
    }

    pub(crate) fn room(&self) -> u64 {
        (self.writer.room() + self.pool.spare_bytes()).saturating_sub(self.queue.bytes())
    }

    pub(crate) fn durable_write_batch(&self) -> u64 {
        self.durable_write_batch
    }

    pub(crate) fn append(&mut self, write_batch: WriteBatch, io: &mut Io) {
        assert!(
            write_batch.number == self.last_write_batch + 1,
            "round {} follows round {}",
            write_batch.number,
            self.last_write_batch
        );
        self.last_write_batch = write_batch.number;
        let mut drafts = VecDeque::new();
        for append in write_batch.groups {
            self.views.append(append, &mut drafts);
        }
        self.pending.push_back((write_batch.number, io.now));
        self.queue.push(Item::WriteBatch(WriteBatchDraft::new(write_batch.number, drafts)));
        self.advance(io);
    }

    pub(crate) fn checkpoint(&mut self, checkpoint: Checkpoint, io: &mut Io) {
        let Checkpoint { group, replica, .. } = checkpoint;
        let index = checkpoint.meta.index;
        // A state is a function of the log: at one index there is one, and its file is not written twice.
        let latest = self.views.latest_checkpoint(group).filter(|latest| latest.0 == index && latest.1 > 0);
        let (bytes, crc, chunks, writes) = match latest {
            Some((_, bytes, crc)) => (bytes, crc, Vec::new(), false),
            None => {
                let (crc, chunks) = checksums(&checkpoint.state);
                (checkpoint.state.len() as u64, crc, chunks, !checkpoint.state.is_empty())
            }
        };
        let order = self.queue.next_order();
        let (first_index, anew) = self.views.checkpoint(&checkpoint, (bytes, crc), order);
        let barrier = anew || checkpoint.hard_state.is_some();
        let Checkpoint { meta, state, hard_state, .. } = checkpoint;
        let position =
            CheckpointPosition { replica, meta, bytes, crc, install: anew, first_index, hard_state, amends: None };
        let draft = CheckpointDraft { group, position, chunks, ready: !writes, barrier };
        self.queue.push(Item::Checkpoint(draft));
        if writes {
            self.files.write(order, group, (index, state), barrier);
        } else {
            self.files.share(group, index);
        }
        self.advance(io);
    }

    pub(crate) fn amend_checkpoint(&mut self, checkpoint: Checkpoint, io: &mut Io) {
        let Checkpoint { group, replica, .. } = checkpoint;
        let stored = self.table.get(group).expect("the previous checkpoint is durable");
        assert!(
            !checkpoint.install && checkpoint.hard_state.is_none() && checkpoint.meta.index > stored.checkpoint.index,
            "group {group}: an amendment continues its checkpoint"
        );
        let Amendment { offset, blocks, crc, chunks } = Amendment::of(stored, &checkpoint.state);
        let bytes = offset + blocks.len() as u64;
        let order = self.queue.next_order();
        let (first_index, install) = self.views.checkpoint(&checkpoint, (bytes, crc), order);
        let amends = Some(stored.file_index());
        let position = CheckpointPosition {
            replica,
            meta: checkpoint.meta,
            bytes,
            crc,
            install,
            first_index,
            hard_state: None,
            amends,
        };
        self.queue.push(Item::Checkpoint(CheckpointDraft { group, position, chunks, ready: false, barrier: false }));
        self.files.append(order, group, (stored.file_index(), blocks), offset);
        self.advance(io);
    }

    pub(crate) fn remove(&mut self, group: GroupId, io: &mut Io) {
        if !self.views.remove(group) {
            io.output(Output::Removed { group });
            return;
        }
        let order = self.queue.push(Item::Remove(group));
        self.files.removal_queued(order, group);
        self.advance(io);
    }

    /// Begins a read; `false` if it was answered without the disk.
    pub(crate) fn begin_read(&mut self, range: Range, io: &mut Io) -> bool {
        let segments = self.reader.read(range, self.views.get(range.group), &self.table, io);
        segments.iter().for_each(|segment| self.pool.hold(*segment));
        !segments.is_empty()
    }

    pub(crate) fn read_checkpoint(&mut self, by: Reads, group: GroupId, part: (u64, usize), io: &mut Io) {
        let state = self.views.get(group).and(self.table.get(group));
        if let Some(file) = reader::read_checkpoint(by, group, part, state, io) {
            self.files.hold(file);
            if matches!((by, part), (Reads::Probe(_), (0, _))) {
                self.duplicator.request(group);
            }
        }
    }

    pub(crate) fn verify_frames(&mut self, io: &mut Io) {
        let Some(mut verifier) = self.verifier.take().or_else(|| self.writer.durable_position().map(Verifier::new))
        else {
            // No segment is open, so this pass is left out.
            return io.output(Output::FramesVerified(Verified::Wholly));
        };
        let Some(read) = verifier.next_read(self.pool.oldest_needed()) else {
            return io.output(Output::FramesVerified(Verified::Wholly));
        };
        if let DiskOpKind::Read { file, offset: 0, .. } = read {
            io.issue(DiskOpKind::Uncache { file }, Purpose::Uncache);
        }
        self.pool.hold(verifier.segment);
        io.issue(read, Purpose::Frames(verifier.segment));
        self.verifier = Some(verifier);
    }

    pub(crate) fn move_log(&mut self, group: GroupId) {
        if self.pool.has_spare() {
            self.relocation.move_large(group, &self.table, self.pool.segment_bytes);
        }
    }

    pub(crate) fn renew_files(&mut self, io: &mut Io) {
        self.pool.renew(self.writer.sequence());
        self.advance(io);
    }

    pub(crate) fn archive_limit(&self, group: GroupId) -> Option<u64> {
        let log = &self.table.get(group)?.log;
        let beyond = log.beyond_oldest_segment(self.pool.slack() / 2);
        (beyond < log.next()).then(|| beyond - 1)
    }

    pub(crate) fn close_outdated_segment(&mut self, io: &mut Io) {
        if self.pool.has_spare() {
            self.writer.close_outdated_segment();
            self.advance(io);
        }
    }

    /// Goes on moving the logs that keep the oldest segment.
    fn relocate(&mut self, io: &mut Io) {
        while let Some((group, low, high)) = self.relocation.next_read(&self.table) {
            let range = Range { by: Reads::Relocation, group, low, high, bytes_max: limits::ROUND_BYTES_MAX };
            if self.begin_read(range, io) {
                return;
            }
            // The group is about to go, or to replace all of this: the durable log does not show it yet.
            self.relocation.read(Vec::new());
        }
        let busy = self.queue.groups().chain(self.writer.groups());
        let Some(logs) = self.relocation.take_read(busy) else { return };
        if let Err(logs) = self.writer.write_moved(logs, self.pool.has_spare(), &self.table, io) {
            self.relocation.put_back(logs);
        }
    }

    pub(crate) fn tick(&mut self, io: &mut Io) {
        self.reader.forget_substitutes_below(self.writer.oldest_marked());
        self.relocation.choose(&self.table, self.writer.sequence(), io.now);
        self.relocate(io);
        self.advance(io);
        self.pool.drop_spares(self.writer.is_idle(SPARES_POOLED_FOR, io.now), io.now);
        self.writer.write_mark(&self.table, io);
        self.duplicator.has_turn = true;
        self.advance(io);
    }

    pub(crate) fn complete(&mut self, purpose: Purpose, done: DiskDone, io: &mut Io) -> Result<(), JournalError> {
        let (data, verified) = match &done {
            DiskDone::Data(data) => (data.clone(), false),
            DiskDone::Records { data, verified } => (data.clone(), *verified),
            DiskDone::Done | DiskDone::Listed(_) | DiskDone::Allocated(_) => (Bytes::new(), false),
        };
        match purpose {
            Purpose::Recovery(_) => unreachable!("recovery waits for everything it asked for"),
            Purpose::Frame(number) => {
                let effects = self.writer.frame_done(number, io.now);
                self.take_effect(effects, io);
            }
            Purpose::SegmentRename => self.pool.named(),
            Purpose::SegmentLink(segment) => self.pool.linked(segment),
            Purpose::SegmentUnlink(segment) => self.pool.unlinked(segment),
            Purpose::SegmentRetire(segment) => self.pool.retired(segment, io),
            Purpose::SegmentOpen => {
                self.pool.opened(self.writer.segment_opened(io.now));
                self.table.layout.forget_below(self.writer.oldest_marked());
                self.relocation.segment_opened(self.pool.segment_bytes, self.pool.bytes());
            }
            Purpose::Witness => self.witness.done(),
            Purpose::SpareCreate(spare) => self.pool.created(spare),
            Purpose::SpareRecycle(spare) => self.pool.recycled(spare, io),
            Purpose::CheckpointFile(order) => {
                if self.files.step_done(order, io) {
                    self.queue.ready(order);
                    if planted(Plant::OldCheckpointRemovedEarly)
                        && let Some(Item::Checkpoint(draft)) = self.queue.get_mut(order)
                    {
                        let old = self.table.get(draft.group).and_then(|group| group.file(draft.group));
                        old.into_iter().for_each(|file| self.files.doom(file));
                    }
                }
            }
            Purpose::SegmentRemove => self.pool.removed(),
            Purpose::RemoveFile(file) => self.files.removed(file),
            Purpose::Duplicate => self.duplicator.step_done(done, &self.table, &mut self.files, io),
            Purpose::Uncache => {}
            Purpose::Frames(segment) => {
                self.pool.release(segment);
                let mut verifier = self.verifier.take().expect("a pass is under way");
                let verified = verifier.on_read(&data);
                // A nearly full disk has no room for a renewal. The open segment can still be left, and then recycled.
                if let Verified::Damaged(JournalError::Corrupt { file, .. }) = &verified
                    && *file == FileId::Wal(self.writer.sequence()).name()
                    && self.pool.slack() == 0
                    && self.pool.has_spare()
                {
                    self.writer.close_segment();
                }
                self.verifier = (verified == Verified::Partly).then_some(verifier);
                io.output(Output::FramesVerified(verified));
            }
            Purpose::Entries(stretch)
                if data.is_empty()
                    && let Some(halves) = self.reader.halve(&stretch) =>
            {
                self.pool.hold(stretch.segment);
                halves.into_iter().for_each(|half| half.issue(io));
            }
            Purpose::Entries(stretch) => {
                self.pool.release(stretch.segment);
                if let Some(entries) = self.reader.entries_done(stretch, &data, verified, &self.table, io)? {
                    if entries.is_empty() {
                        self.relocation.on_damage(io.now);
                    }
                    self.relocation.read(entries);
                    self.relocate(io);
                }
            }
            Purpose::CheckpointPart(part) => {
                self.files.release(part.file);
                reader::checkpoint_done(*part, &data, io)?;
            }
        }
        self.advance(io);
        Ok(())
    }

    /// Does whatever has become possible.
    fn advance(&mut self, io: &mut Io) {
        let oldest_needed = if planted(Plant::SegmentReusedEarly) {
            self.table.oldest(self.writer.sequence())
        } else {
            self.writer.oldest_marked()
        };
        self.pool.forget_below(oldest_needed);
        for order in self.files.give_up_removed(io) {
            self.queue.take(order);
        }
        if self.witness.allows(self.writer.sequence(), io) {
            while self.writer.write_next(&mut self.queue, &self.table, io) {}
        }
        self.witness.follow(self.writer.durable_end(), io);
        if self.pool.can_replace(self.writer.sequence(), io) {
            self.writer.close_segment();
        }
        self.change_segments(io);
        self.pool.advance(io);
        if self.pool.slack() > 0 && !io.is_full() {
            self.duplicator.begin(&self.table, &mut self.files, io);
        }
        // A checkpoint file without a log would look like a log that was lost.
        if self.writer.has_segment() {
            self.files.advance(io);
        }
    }

    /// Begins the next segment if it is needed. Its file gets its name ahead, so that write batches do not wait for
    /// that. A nearly full disk goes without, because a restart would give up that file.
    fn change_segments(&mut self, io: &mut Io) {
        let next = self.writer.sequence() + 1;
        if self.failure.is_none()
            && self.writer.wants_segment()
            && let Some(unzeroed) = self.pool.take_next(next, io)
        {
            self.pool.skips_zeros = self.writer.has_large_frames();
            self.failure = self.writer.begin_segment(unzeroed, &self.table, io).err();
        } else if self.writer.is_nearly_full() && !self.pool.is_renewing() && self.pool.slack() > 0 {
            self.pool.name_next(next, io);
        }
    }

    /// Brings about what became durable, in the order of the log.
    fn take_effect(&mut self, effects: Vec<Effect>, io: &mut Io) {
        const CHECKED: &str = "what is appended was checked against the view, which runs ahead of the table";
        let mut persisted = None;
        for effect in effects {
            match effect {
                Effect::Entry { group, index, term, place, ordinal } => {
                    self.table.append(group, index, term, place).expect(CHECKED);
                    self.views.entry_durable(group, ordinal);
                }
                Effect::HardState { group, hard_state } => {
                    self.table.set_hard_state(group, hard_state).expect(CHECKED);
                }
                Effect::Moved(entries) => {
                    for (group, index, term, place) in entries {
                        self.table.append(group, index, term, place).expect(CHECKED);
                    }
                    self.relocation.end();
                }
                Effect::WriteBatch(number) => {
                    assert_eq!(
                        number,
                        self.durable_write_batch + 1,
                        "write batches become durable in order, without gaps"
                    );
                    self.pending.pop_front();
                    self.durable_write_batch = number;
                    persisted = Some(number);
                }
                Effect::Checkpoint { order, draft } => {
                    report(&mut persisted, io);
                    self.checkpoint_durable(order, draft, io);
                }
                Effect::Removed { order, group } => {
                    report(&mut persisted, io);
                    let file = self.table.remove(group);
                    self.files.removal_durable(order);
                    file.into_iter().for_each(|file| self.files.doom(file));
                    io.output(Output::Removed { group });
                }
            }
        }
        report(&mut persisted, io);
    }

    fn checkpoint_durable(&mut self, order: u64, draft: CheckpointDraft, io: &mut Io) {
        let CheckpointDraft { group, position, mut chunks, .. } = draft;
        let (index, first) = (position.meta.index, position.first_index);
        if let Some(stored) =
            self.table.get(group).filter(|stored| stored.checkpoint.index == index && position.bytes > 0)
            && chunks.is_empty()
        {
            chunks.clone_from(&stored.checkpoint_chunks);
        }
        let has_file = position.bytes > 0;
        let amended = position.amends.and(self.table.get(group)).map(|stored| stored.checkpoint_bytes);
        let old = self.table.checkpoint(group, position, chunks);
        let old = old.expect("what is queued was checked against the view, which runs ahead of the table");
        old.into_iter().for_each(|file| self.files.doom(file));
        if has_file {
            self.duplicator.on_checkpoint(group, amended);
        }
        self.views.checkpoint_durable(group, order, first);
        let archived = self.relocation.large == [group];
        self.relocation.checkpointed(group, io.now);
        if archived {
            // The archiver should not have to wait for the next tick.
            self.relocation.choose(&self.table, self.writer.sequence(), io.now);
        }
        io.output(Output::CheckpointDone { group, index });
    }
}

fn report(persisted: &mut Option<u64>, io: &mut Io) {
    if let Some(write_batch) = persisted.take() {
        io.output(Output::Persisted { write_batch });
    }
}
