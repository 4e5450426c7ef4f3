//! Makes the Raft logs of a core durable. A sync for each group would be too slow, so all groups share one write-ahead
//! log (WAL). The journal is that WAL and the checkpoint files. In this crate, a segment is always a WAL segment.
//!
//! It is sans-IO: calls put work in, [`Journal::poll`] gives [`Output`]s, among them disk operations whose completions
//! come back through [`Journal::complete`]. Operations may complete in any order. It knows entries, hard states and
//! checkpoints, but not what a leader is.
//!
//! # The log
//!
//! ```text
//! wal-…1          wal-…2          wal-…3                                        spare-…1
//! ┌────────────┐  ┌────────────┐  ┌────────┬────────┬───────┬─────┬──────────┐  ┌────────────┐
//! │ …          │  │ …          │  │ header │ states │ frame │ …   │ zeros or │  │ zeros or   │
//! └────────────┘  └────────────┘  │ 4 KiB  │ (frame)│       │     │ old life │  │ old life   │
//!                                 └────────┴────────┴───────┴─────┴──────────┘  └────────────┘
//! header  "musterWL", format u32, CRC u32, sequence u64, first LSN u64, size u64
//! frame   one write: head record, records, zeros up to a multiple of 4 KiB; whole or not at all
//! record  length u32, CRC u32, LSN u64, group u64, index u64, term u64, kind u8, 3 zeros, payload
//! head    durable LSN u64, oldest segment needed u64, last LSN u64, bytes u32, CRC of the record CRCs u32
//! ```
//!
//! Numbers are little-endian, checksums CRC-32C, those of records seeded with the segment's sequence number, so that
//! what an earlier life of a recycled file left never validates. LSNs count records, without gaps, across segments. The
//! payload of an entry is its data as it is; other payloads are in [`wire::journal`].
//!
//! # Invariants
//!
//! - A write batch is reported as persisted only when its frames and all before them are durable.
//! - A frame starts on its own block, so a torn write never damages what an earlier one made durable.
//! - Each frame says what was durable when it was written; an idle log gets a frame that says it (a *mark*). Damage
//!   below a mark is refused at start, with file and offset; above it the log is cut. A frame found behind the cut is
//!   zeroed before anything new is written, so that it can never be taken for what follows.
//! - One kind of damage is passed on instead: that which a record batch's own checksum covers. It concerns one replica
//!   only, and whoever reads batches has to verify that checksum.
//! - A segment is opened only when every frame before it is durable, and used only when its header and the states of
//!   all replicas are. Segments are numbered without gaps.
//! - A segment takes frames only when the witness names it. A log that ends before what the witness names is refused.
//! - A segment is reused only when no log has an entry in it, a durable frame says so, and a later durable frame marks
//!   that one. The states at the head of the open segment stand in for everything older: recycling forgets no vote.
//! - A checkpoint counts from the record in the log that names its size and checksum; its file is durable before, and
//!   the file before it is removed after. A file may be longer than that record says, because of an amendment that never counted.
//! - A full disk stops nothing for good: the operation waits and is tried again. The spare that is prepared ahead is the
//!   reserve: when it cannot be made the disk counts as full, before the open segment is.
//!
//! # The archive
//!
//! Old entries of large partitions move to files of their own, which the `archive` crate writes into the same directory
//! ([`Journal::large_logs`] says whose). Then their partition gets a checkpoint, and the journal forgets them.
//!
//! Alternatively the entries stay where they are, and the archive writes only an index. A hard link first pins their
//! segment ([`Journal::pin`]). The WAL never recycles a pinned segment: it removes its own name, and reports
//! [`Output::Retired`].

mod api;
mod check;
mod checkpoint_check;
mod contents;
mod duplicator;
mod files;
mod framing;
mod index;
mod io;
mod layout;
pub mod limits;
mod pinning;
mod pool;
mod queue;
mod reader;
mod recovery;
mod relocation;
mod running;
mod salvage;
mod scan;
mod segment;
mod table;
mod verifier;
mod view;
mod witness;
mod writer;

pub use api::*;
pub use check::{RecordCheck, RecordFormat, record_crc};
pub use contents::{Found, LogRecord, RecordContent, SegmentSummary, read_segment};
pub use framing::{BLOCK_BYTES, segment_check, take_entry};
pub use layout::{Extent, Occupancy};
pub use salvage::{Salvaged, restored_record, salvage};
pub use witness::LogEnd;

use base::{GroupId, Mono};
use wire::SnapshotMeta;

use crate::io::{Io, Purpose};
use crate::reader::{Range, Reads};
use crate::recovery::Recovery;
use crate::running::Running;

/// The journal of one node, without I/O.
#[derive(Debug)]
pub struct Journal {
    config: JournalConfig,
    io: Io,
    phase: Phase,
    free_bytes: u64,
    sector_bytes: u64,
}

#[derive(Debug)]
enum Phase {
    New,
    Recovering(Box<Recovery>),
    Running(Box<Running>),
    /// After [`Output::Fatal`]: everything is ignored, the process is about to stop.
    Failed,
}

impl Journal {
    /// A journal that knows nothing yet; call [`Journal::start`].
    ///
    /// # Panics
    /// If the segment size is not what [`JournalConfig`] says.
    #[must_use]
    pub fn new(config: JournalConfig) -> Self {
        let bytes = config.segment_bytes;
        let fits = (JournalConfig::SEGMENT_BYTES_MIN..1 << 32).contains(&bytes) && bytes.is_multiple_of(BLOCK_BYTES);
        assert!(fits, "segments of {bytes} bytes");
        Journal { config, io: Io::default(), phase: Phase::New, free_bytes: u64::MAX, sector_bytes: BLOCK_BYTES }
    }

    /// Lets no two writes of the WAL share a sector of this size. It must be called before recovery ends.
    #[must_use]
    pub fn with_sector_bytes(self, sector_bytes: u64) -> Self {
        assert!(sector_bytes.is_power_of_two() && sector_bytes >= BLOCK_BYTES, "sectors of {sector_bytes} bytes");
        Journal { sector_bytes, ..self }
    }

    /// Begins recovery. Ends with [`Output::Recovered`] or [`Output::Fatal`].
    pub fn start(&mut self) {
        assert!(matches!(self.phase, Phase::New), "a journal starts once");
        self.phase = Phase::Recovering(Box::new(Recovery::start(&self.config, &mut self.io)));
    }

    /// Queues a write batch. Several queued write batches may be written as one.
    ///
    /// # Panics
    /// Like all calls that change something: before [`Output::Recovered`]; and if the write batch does not follow the
    /// one before it, an entry leaves a gap or lies at or below its group's checkpoint, or a hard state goes back.
    pub fn append(&mut self, write_batch: WriteBatch) {
        self.run(|running, io| running.append(write_batch, io));
    }

    /// Writes a checkpoint file, then its position into the log. Also the birth of a replica (its state is then empty).
    /// Ends with [`Output::CheckpointDone`].
    ///
    /// # Panics
    /// If it lies below the group's latest checkpoint or, without `install`, beyond its log.
    pub fn checkpoint(&mut self, checkpoint: Checkpoint) {
        self.run(|running, io| running.checkpoint(checkpoint, io));
    }

    /// Whether the group's latest checkpoint has this index, has a file, and is durable. Its duplicate needs room too.
    #[must_use]
    pub fn can_amend(&self, group: GroupId, index: u64) -> bool {
        let latest = self.running().and_then(|running| running.views.latest_checkpoint(group));
        !self.is_short_of_space()
            && latest.is_some_and(|(latest, bytes, _)| latest == index && bytes > 0)
            && self.checkpoint_of(group).is_some_and(|it| it.index == index)
    }

    /// Like [`Journal::checkpoint`], but appends its state to the file of the previous one, in blocks of its own that zeros
    /// fill. It needs [`Journal::can_amend`] and cluster version 5.
    pub fn amend_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.run(|running, io| running.amend_checkpoint(checkpoint, io));
    }

    /// Forgets a group. Ends with [`Output::Removed`]. Until then a crash brings it back.
    pub fn remove(&mut self, group: GroupId) {
        self.run(|running, io| running.remove(group, io));
    }

    /// Reads entries `low..=high` as appended so far, durable or not: at most about `bytes_max` bytes, which other groups'
    /// records in between count towards when they are read along, but at least one entry. Ends with [`Output::Read`].
    pub fn read(&mut self, token: u64, group: GroupId, low: u64, high: u64, bytes_max: usize) {
        self.run(|running, io| {
            running.begin_read(Range { by: Reads::Caller(token), group, low, high, bytes_max }, io);
        });
    }

    /// Like [`Journal::read`], but a damaged record only ends the read, and does not stop the journal.
    pub fn probe(&mut self, token: u64, group: GroupId, low: u64, high: u64, bytes_max: usize) {
        self.run(|running, io| {
            running.begin_read(Range { by: Reads::Probe(token), group, low, high, bytes_max }, io);
        });
    }

    /// Reads a part of the group's latest checkpoint, verified against its checksum: at most `len` bytes, at most
    /// [`base::limits::LOG_READ_BYTES_MAX`]. Ends with [`Output::CheckpointRead`].
    pub fn read_checkpoint(&mut self, token: u64, group: GroupId, offset: u64, len: usize) {
        self.run(|running, io| running.read_checkpoint(Reads::Caller(token), group, (offset, len), io));
    }

    /// Like [`Journal::read_checkpoint`], but damage only fails the read.
    pub fn probe_checkpoint(&mut self, token: u64, group: GroupId, offset: u64, len: usize) {
        self.run(|running, io| running.read_checkpoint(Reads::Probe(token), group, (offset, len), io));
    }

    /// The file of a group's latest durable checkpoint, unless its state is empty.
    #[must_use]
    pub fn checkpoint_file(&self, group: GroupId) -> Option<FileId> {
        self.running()?.table.get(group)?.file(group)
    }

    /// Verifies the next piece of the WAL as recovery would. Wait for [`Output::FramesVerified`].
    pub fn verify_frames(&mut self) {
        self.run(Running::verify_frames);
    }

    /// Makes reads return this sound copy in place of the entry's damaged record, if the log has that index and term.
    pub fn substitute(&mut self, group: GroupId, entry: wire::Entry) {
        self.run(|running, _| {
            if let Some(group) = running.table.get(group) {
                running.reader.substitute(group, entry);
            }
        });
    }

    fn run(&mut self, call: impl FnOnce(&mut Running, &mut Io)) {
        match &mut self.phase {
            Phase::Running(running) => call(running, &mut self.io),
            Phase::Failed => {}
            Phase::New | Phase::Recovering(_) => panic!("the journal has not recovered yet"),
        }
    }

    /// Hands in a completion.
    ///
    /// # Panics
    /// If no such operation is under way.
    pub fn complete(&mut self, op: OpId, result: Result<DiskDone, DiskError>) {
        if matches!(self.phase, Phase::Failed) {
            return;
        }
        let outcome = match self.io.settle(op, result) {
            Ok(Some((purpose, done))) => self.completed(purpose, done),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            self.io.fail(error);
            self.phase = Phase::Failed;
        }
    }

    fn completed(&mut self, purpose: Purpose, done: DiskDone) -> Result<(), JournalError> {
        let (mut recovery, asked) = match (std::mem::replace(&mut self.phase, Phase::Failed), purpose) {
            (Phase::Recovering(recovery), Purpose::Recovery(asked)) => (recovery, asked),
            (Phase::Running(mut running), purpose) => {
                let outcome = running.complete(purpose, done, &mut self.io);
                self.phase = Phase::Running(running);
                return outcome;
            }
            (phase, purpose) => unreachable!("{purpose:?} in {phase:?}"),
        };
        if !recovery.complete(asked, done, &mut self.io)? {
            self.phase = Phase::Recovering(recovery);
            return Ok(());
        }
        let found = recovery.result();
        let groups = found.table.iter().map(|(id, group)| group.recovered(id)).collect();
        self.io.output(Output::Recovered(groups));
        let mut running = Running::begin(&self.config, found, &mut self.io);
        running.pool.free_bytes = self.free_bytes;
        running.writer.align_to(self.sector_bytes, running.pool.has_spare());
        self.phase = Phase::Running(Box::new(running));
        Ok(())
    }

    /// Lets time pass: durable marks on idle, retries of a full disk. To be called at least every
    /// [`base::limits::TICK`].
    pub fn tick(&mut self, now: Mono) {
        self.io.now = self.io.now.max(now);
        self.io.retry();
        if let Phase::Running(running) = &mut self.phase {
            running.tick(&mut self.io);
        }
    }

    /// The next output, if any. Call until `None` after every other call.
    pub fn poll(&mut self) -> Option<Output> {
        if let Phase::Running(running) = &mut self.phase
            && let Some(error) = running.failure.take()
        {
            self.io.fail(error);
            self.phase = Phase::Failed;
        }
        self.io.poll()
    }

    /// When the oldest write batch that is not durable was queued, to the tick: a stuck disk shows here.
    #[must_use]
    pub fn oldest_pending_since(&self) -> Option<Mono> {
        self.running()?.oldest_pending_since()
    }

    /// Bytes of the log's files, spare ones too; checkpoints do not count.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.running().map_or(0, |running| running.pool.bytes())
    }

    /// The bytes of the durable entries that have not left the log, of all groups.
    #[must_use]
    pub fn entry_bytes(&self) -> u64 {
        self.running().map_or(0, |running| running.table.entry_bytes() as u64)
    }

    /// Whether the log has so many entries that their places take too much memory, however small the entries are.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.running().is_some_and(|running| running.pool.is_crowded_by(running.table.entries()))
    }

    /// Whether the log has so many segments that old entries should leave it.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.running().is_some_and(|running| running.pool.is_long())
    }

    /// Whether the disk has room for no more than the next spare and one file of the archive.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        self.io.is_full() || self.running().is_some_and(|running| running.pool.slack() == 0)
    }

    /// Bytes that can still be appended if the disk has no space for another segment.
    #[must_use]
    pub fn room(&self) -> u64 {
        self.running().map_or(0, Running::room)
    }

    /// Set if the log could give back space if the group had a checkpoint as of now that keeps no entries before this index.
    #[must_use]
    pub fn wants_checkpoint(&self, group: GroupId) -> Option<u64> {
        let running = self.running()?;
        running.relocation.wants_checkpoint(group, &running.table, self.io.now)
    }

    /// The groups that most need their old entries to be archived, so that the log can be used again: those whose logs begin
    /// in the oldest segment are too large to be moved.
    #[must_use]
    pub fn large_logs(&self) -> &[GroupId] {
        self.running().map_or(&[], |running| &running.relocation.large)
    }

    /// The bytes of a group's durable entries.
    #[must_use]
    pub fn bytes_of(&self, group: GroupId) -> u64 {
        self.running().and_then(|running| running.table.get(group)).map_or(0, |group| group.log.bytes() as u64)
    }

    /// Whether a long log may grow on for now, until each of its groups has so many bytes in it.
    #[must_use]
    pub fn may_grow(&self, group_bytes: u64) -> bool {
        let wanted = |running: &Running| running.table.len() as u64 * group_bytes;
        !self.is_crowded() && self.running().is_some_and(|running| running.pool.may_grow(wanted(running), &self.io))
    }

    /// The number of segments that the log can still grow by before the disk is nearly full.
    #[must_use]
    pub fn free_segments(&self) -> u64 {
        self.running().map_or(0, |running| running.pool.slack())
    }

    /// Whether the disk has room for several new files of the archive.
    #[must_use]
    pub fn has_ample_space(&self) -> bool {
        self.running().is_some_and(|running| running.pool.has_ample_space(&self.io))
    }

    /// Nothing of this one of [`Journal::large_logs`] can be archived, so it is written again at the end of the log, if it has at most three
    /// quarters of a segment and the log has grown enough to be worth it.
    pub fn move_log(&mut self, group: GroupId) {
        self.run(|running, _| running.move_log(group));
    }

    /// Replaces every file of the log that has held anything so far, as soon as the disk has room for that. Entries that no
    /// group keeps are then in no file.
    pub fn renew_files(&mut self) {
        self.run(Running::renew_files);
    }

    /// Whether some of those files are left. Like a long log, they wait for [`Journal::large_logs`] to be archived.
    #[must_use]
    pub fn is_renewing(&self) -> bool {
        self.running().is_some_and(|running| running.pool.is_renewing())
    }

    /// Tells the journal how much space is free on the disk.
    pub fn set_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = bytes;
        if let Phase::Running(running) = &mut self.phase {
            running.pool.free_bytes = bytes;
        }
    }

    /// The last entry of a group that may be archived now, if not all may. What is archived takes space twice until all groups
    /// have left its segment, so the less space there is, the more they keep to the oldest ones.
    #[must_use]
    pub fn archive_limit(&self, group: GroupId) -> Option<u64> {
        self.running().and_then(|running| running.archive_limit(group))
    }

    /// The first index that [`Journal::read`] returns.
    #[must_use]
    pub fn first_index(&self, group: GroupId) -> Option<u64> {
        self.running()?.views.get(group).map(|view| view.first())
    }

    /// The latest durable checkpoint of a group.
    #[must_use]
    pub fn checkpoint_of(&self, group: GroupId) -> Option<&SnapshotMeta> {
        self.running()?.table.get(group).map(|group| &group.checkpoint)
    }

    /// The files of the archive that were there at the start, with their sizes; once.
    pub fn take_archive_files(&mut self) -> Vec<(FileId, u64)> {
        if let Phase::Running(running) = &mut self.phase { std::mem::take(&mut running.archive) } else { Vec::new() }
    }

    /// Format of the open segment.
    #[must_use]
    pub fn format(&self) -> u32 {
        self.running().map_or(base::version::SEGMENT_FORMAT_MIN, |running| running.writer.format())
    }

    /// New segments have this format from now on. There is no way back: older releases refuse them.
    pub fn use_format(&mut self, format: u32) {
        if let Phase::Running(running) = &mut self.phase {
            running.writer.use_format(format);
        }
    }

    /// Keeps a duplicate of each checkpoint from now on. Older releases would never remove those files.
    pub fn duplicate_checkpoints(&mut self) {
        if let Phase::Running(running) = &mut self.phase {
            running.duplicator.is_enabled = true;
        }
    }

    /// The damage that recovery found in checkpoints, and repaired from their duplicates.
    #[must_use]
    pub fn repaired_at_start(&self) -> &[JournalError] {
        self.running().map_or(&[], |running| &running.repaired)
    }

    /// Closes the open segment early if it has an older format and a spare is ready.
    pub fn close_outdated_segment(&mut self) {
        self.run(Running::close_outdated_segment);
    }

    fn running(&self) -> Option<&Running> {
        if let Phase::Running(running) = &self.phase { Some(running) } else { None }
    }

    /// The highest write batch number that is durable.
    #[must_use]
    pub fn durable_write_batch(&self) -> u64 {
        self.running().map_or(0, Running::durable_write_batch)
    }
}
