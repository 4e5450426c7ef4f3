//! Appends frames to the WAL so that recovery can tell a torn write from damage.
//!
//! Frames may complete in any order; they count in the order they were written. A change of segments waits until every
//! frame of the old one is durable, and the new one takes frames only once its header and states are. So whoever finds
//! a segment's header knows that everything before it was durable, and at most [`limits::ROUNDS_IN_FLIGHT_MAX`] writes
//! at the end of the last segment can be torn.

mod filler;

use std::collections::VecDeque;
use std::ops::Range;

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, Millis, Mono, ReplicaId, limits};
use wire::{Entry, HardState};

use self::filler::FrameFiller;
use crate::api::{DiskOpKind, FileId, JournalError};
use crate::framing::{About, BLOCK_BYTES, Frame, FrameBuilder, Kind, padded, zero_block};
use crate::index::Place;
use crate::io::{Io, Purpose};
use crate::limits::WAL_UNZEROED_FRAME_BYTES_MIN;
use crate::queue::{CheckpointDraft, Queue};
use crate::relocation::{self, MovingLog};
use crate::segment::Header;
use crate::table::Table;
use crate::witness::LogEnd;

/// A second frame is written beside the first only if it fills this part of a segment. Less is not worth a sync of its own.
const SECOND_FRAME_SHARE: u64 = 256;
/// A small frame in space that is only allocated takes along zeros for this part of a segment.
const ZEROS_SHARE: u64 = 128;
/// The number of frames over which their size is averaged.
const RECENT_FRAMES: u64 = 32;

/// What a record brings about when its frame is durable.
#[derive(Debug)]
pub(crate) enum Effect {
    Entry {
        group: GroupId,
        index: u64,
        term: u64,
        place: Place,
        ordinal: u64,
    },
    HardState {
        group: GroupId,
        hard_state: HardState,
    },
    Checkpoint {
        order: u64,
        draft: CheckpointDraft,
    },
    Removed {
        order: u64,
        group: GroupId,
    },
    /// The write batch is written whole.
    WriteBatch(u64),
    /// Logs lie at other places: group, index, term and place of each entry.
    Moved(Vec<(GroupId, u64, u64, Place)>),
}

impl Effect {
    fn groups(&self) -> impl Iterator<Item = GroupId> {
        let (group, moved) = match self {
            Effect::Entry { group, .. } | Effect::HardState { group, .. } | Effect::Removed { group, .. } => {
                (Some(*group), None)
            }
            Effect::Checkpoint { draft, .. } => (Some(draft.group), None),
            Effect::Moved(entries) => (None, Some(entries)),
            Effect::WriteBatch(_) => (None, None),
        };
        group.into_iter().chain(moved.into_iter().flatten().map(|entry| entry.0))
    }
}

/// A frame whose write was issued, and that does not count as durable yet.
#[derive(Debug)]
struct InFlightFrame {
    number: u64,
    offset: u64,
    /// The write has completed. The frame still waits for those before it.
    done: bool,
    /// Its write includes zeros where the next frame goes.
    with_zeros: bool,
    /// The last durable record when the frame was written.
    durable_lsn: u64,
    last_lsn: u64,
    /// The oldest segment that was needed when the frame was written.
    oldest: u64,
    effects: Vec<Effect>,
}

#[derive(Clone, Copy, Debug)]
struct Open {
    sequence: u64,
    /// Where the next frame goes.
    offset: u64,
    bytes: u64,
    /// Nothing but the states at its head so far.
    fresh: bool,
}

impl Open {
    /// Where an entry of `bytes` lies whose record begins `at` bytes behind the start of the next frame.
    fn place(&self, at: usize, bytes: usize) -> Place {
        const SMALL: &str = "a segment is below 4 GiB";
        Place {
            segment: self.sequence,
            offset: u32::try_from(self.offset + at as u64).expect(SMALL),
            bytes: u32::try_from(bytes).expect(SMALL),
        }
    }
}

#[derive(Debug)]
enum Segment {
    /// A new one is needed.
    Closed,

    /// It gets its header and states.
    Opening {
        end: u64,
        last_lsn: u64,
        oldest: u64,
    },
    Open(Open),
}

/// Where the log ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct End {
    /// The format of the open segment.
    pub format: u32,
    /// The open segment: number, offset, size; `None` in a new journal.
    pub segment: Option<(u64, u64, u64)>,
    /// Number of the last record.
    pub last_lsn: u64,
    /// Highest number that a durable frame calls durable.
    pub marked_lsn: u64,
}

/// The writing side.
#[derive(Debug)]
pub(crate) struct Writer {
    segment_bytes: u64,
    /// Each write ends at a multiple of this.
    sector_bytes: u64,
    /// The format of the latest segment.
    format: u32,
    next_format: u32,
    segment: Segment,
    /// Number of the latest segment, open or being opened.
    sequence: u64,
    next_lsn: u64,
    durable_lsn: u64,
    marked_lsn: u64,
    /// Last record that is not merely a mark.
    data_lsn: u64,
    in_flight: VecDeque<InFlightFrame>,
    next_frame: u64,
    /// About the bytes of the last [`RECENT_FRAMES`] frames.
    recent_bytes: u64,
    /// From this offset on, the open segment is only allocated.
    unzeroed_from: u64,
    /// When a frame last became durable.
    idle_since: Mono,
    /// What frames said of the oldest segment needed, until they are themselves marked durable.
    oldest_said: VecDeque<(u64, u64)>,
    oldest_marked: u64,
}

impl Writer {
    pub(crate) fn new(segment_bytes: u64, end: End, oldest: u64) -> Self {
        let segment = end.segment.map_or(Segment::Closed, |(sequence, offset, bytes)| {
            Segment::Open(Open { sequence, offset, bytes, fresh: false })
        });
        Writer {
            segment_bytes,
            sector_bytes: BLOCK_BYTES,
            format: end.format,
            next_format: end.format,
            segment,
            sequence: end.segment.map_or(0, |(sequence, ..)| sequence),
            next_lsn: end.last_lsn + 1,
            durable_lsn: end.last_lsn,
            marked_lsn: end.marked_lsn,
            data_lsn: end.last_lsn,
            in_flight: VecDeque::new(),
            next_frame: 0,
            recent_bytes: 0,
            unzeroed_from: u64::MAX,
            idle_since: Mono(0),
            oldest_said: VecDeque::new(),
            oldest_marked: oldest,
        }
    }

    /// A log that ends within a sector continues in a new segment. Without a spare it cannot, because only writes free space.
    pub(crate) fn align_to(&mut self, sector_bytes: u64, has_spare: bool) {
        self.sector_bytes = sector_bytes;
        if has_spare && matches!(self.segment, Segment::Open(open) if !open.offset.is_multiple_of(sector_bytes)) {
            self.close_segment();
        }
    }

    /// Format of the open segment.
    pub(crate) fn format(&self) -> u32 {
        if matches!(self.segment, Segment::Open(_)) { self.format } else { crate::segment::FORMAT_MIN }
    }

    /// The next segment has this format, unless it had a newer one already.
    pub(crate) fn use_format(&mut self, format: u32) {
        self.next_format = self.next_format.max(format);
    }

    /// Nothing more is written into the open segment, if the next one has a newer format.
    pub(crate) fn close_outdated_segment(&mut self) {
        if self.format < self.next_format {
            self.close_segment();
        }
    }

    /// Nothing more is written into the open segment.
    pub(crate) fn close_segment(&mut self) {
        if matches!(self.segment, Segment::Open(_)) {
            self.segment = Segment::Closed;
        }
    }

    /// The last durable record that is more than a mark.
    pub(crate) fn durable_end(&self) -> LogEnd {
        let is_opening = matches!(self.segment, Segment::Opening { .. });
        LogEnd { segment: self.sequence - u64::from(is_opening), lsn: self.data_lsn }
    }

    /// The open segment and the end of its durable frames.
    pub(crate) fn durable_position(&self) -> Option<(u64, u64)> {
        let Segment::Open(open) = self.segment else { return None };
        Some((open.sequence, self.in_flight.front().map_or(open.offset, |frame| frame.offset)))
    }

    /// Whether the log has at least its first segment, durable.
    pub(crate) fn has_segment(&self) -> bool {
        self.sequence > 1 || self.sequence == 1 && matches!(self.segment, Segment::Open(_) | Segment::Closed)
    }

    /// Whether a spare is to become the next segment now.
    pub(crate) fn wants_segment(&self) -> bool {
        matches!(self.segment, Segment::Closed) && self.in_flight.is_empty()
    }

    /// Bytes left in the open segment.
    pub(crate) fn room(&self) -> u64 {
        match &self.segment {
            Segment::Open(open) => open.bytes - open.offset,
            Segment::Opening { end, .. } => self.segment_bytes - end,

            Segment::Closed => 0,
        }
    }

    /// Segments below are needed by nothing durable, and that is itself marked durable.
    pub(crate) fn oldest_marked(&self) -> u64 {
        self.oldest_marked
    }

    /// Number of the latest segment, open or being opened.
    pub(crate) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether the next segment will be needed soon.
    pub(crate) fn is_nearly_full(&self) -> bool {
        matches!(self.segment, Segment::Open(open) if open.offset >= open.bytes / 4 * 3)
    }

    /// Whether the latest frames were so large that filling a segment with zeros would cost more than it saves.
    pub(crate) fn has_large_frames(&self) -> bool {
        let padding = self.sector_bytes - BLOCK_BYTES;
        self.recent_bytes / RECENT_FRAMES >= WAL_UNZEROED_FRAME_BYTES_MIN.min(self.segment_bytes / 16) + padding
    }

    /// Writes the header and the states of the next segment, whose file is there.
    ///
    /// # Errors
    /// If the segment is too small for them.
    pub(crate) fn begin_segment(&mut self, unzeroed: bool, table: &Table, io: &mut Io) -> Result<(), JournalError> {
        assert!(self.in_flight.is_empty(), "a segment begins only when every frame before it is durable");
        self.sequence += 1;
        self.unzeroed_from = if unzeroed { 0 } else { u64::MAX };
        self.format = self.next_format;
        let (format, sequence) = (self.format, self.sequence);
        let header = Header { format, sequence, first_lsn: self.next_lsn, bytes: self.segment_bytes };
        let mut builder = FrameBuilder::new(self.sequence, self.next_lsn);
        for (group, state) in table.iter() {
            let about =
                About { kind: Kind::Replica, group, index: state.checkpoint.index, term: state.checkpoint.term };
            let mut state = state.state();
            if planted(Plant::SegmentHeadForgetsVotes) {
                state.hard_state.vote = ReplicaId(0);
            }
            builder.push(about, &wire::encode(&state));
        }
        debug_assert_eq!(table.entry_bytes(), table.iter().map(|(_, group)| group.log.bytes()).sum::<usize>());
        let oldest = table.oldest(self.sequence);
        let frame = self.finish(builder, BLOCK_BYTES..self.segment_bytes, oldest);
        let end = BLOCK_BYTES + frame.bytes;
        if end + BLOCK_BYTES > self.segment_bytes {
            return Err(JournalError::Disk {
                operation: format!("opening {}", FileId::Wal(self.sequence).name()),
                reason: format!(
                    "the states of {} groups take {} bytes, which do not fit into a log segment of {} bytes: \
                     delete topics",
                    table.len(),
                    frame.bytes,
                    self.segment_bytes
                ),
            });
        }
        self.next_lsn = frame.last_lsn + 1;
        self.segment = Segment::Opening { end, last_lsn: frame.last_lsn, oldest };
        let mut data = vec![header.encode()];
        data.extend(frame.data);
        let write = DiskOpKind::Write { file: FileId::Wal(self.sequence), offset: 0, data, sync: true };
        io.issue(write, Purpose::SegmentOpen);
        Ok(())
    }

    /// The next segment is open; returns its number.
    pub(crate) fn segment_opened(&mut self, now: Mono) -> u64 {
        let Segment::Opening { end, last_lsn, oldest } = self.segment else {
            unreachable!("its header was being written");
        };
        let (sequence, bytes) = (self.sequence, self.segment_bytes);
        self.segment = Segment::Open(Open { sequence, offset: end, bytes, fresh: true });
        self.mark(self.durable_lsn, last_lsn, oldest);
        self.durable_lsn = last_lsn;
        self.data_lsn = last_lsn;
        self.idle_since = now;
        sequence
    }

    /// A frame that ends with `last_lsn` is durable and says that `durable_lsn` was, and `oldest` is the oldest needed.
    fn mark(&mut self, durable_lsn: u64, last_lsn: u64, oldest: u64) {
        self.marked_lsn = self.marked_lsn.max(durable_lsn);
        self.oldest_said.push_back((last_lsn, oldest));
        while let Some((lsn, oldest)) = self.oldest_said.front().copied().filter(|said| said.0 <= self.marked_lsn) {
            debug_assert!(lsn <= self.durable_lsn, "a mark covers what is durable");
            self.oldest_marked = self.oldest_marked.max(oldest);
            self.oldest_said.pop_front();
        }
    }

    /// Writes the next frame if there is something to write and a place for it; `false` if not.
    ///
    /// # Panics
    /// If an entry does not fit into a segment beside the states of all groups.
    pub(crate) fn write_next(&mut self, queue: &mut Queue, table: &Table, io: &mut Io) -> bool {
        let Segment::Open(open) = self.segment else { return false };
        let waits = !self.in_flight.is_empty() && queue.bytes() < self.segment_bytes / SECOND_FRAME_SHARE;
        if queue.is_empty() || waits || !self.may_write() {
            return false;
        }
        let mut filler = FrameFiller::new(open, self.next_lsn);
        if !filler.fill(queue) {
            self.segment = Segment::Closed;
            return false;
        }
        let (builder, effects) = filler.finish();
        if effects.is_empty() {
            return false;
        }
        self.write(builder, effects, open, table, io);
        true
    }

    /// Whether nothing has been written for `period`.
    pub(crate) fn is_idle(&self, period: Millis, now: Mono) -> bool {
        self.in_flight.is_empty() && now.since(self.idle_since) >= period
    }

    /// The groups of which something is being written, each perhaps several times.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.in_flight.iter().flat_map(|frame| &frame.effects).flat_map(Effect::groups)
    }

    /// Writes these logs at the end of the journal, in one frame. If the open segment has no room for them, it is closed if
    /// there is a spare, and they come back; except for a large one that has no better place to wait for.
    pub(crate) fn write_moved(
        &mut self,
        logs: Vec<MovingLog>,
        has_spare: bool,
        table: &Table,
        io: &mut Io,
    ) -> Result<(), Vec<MovingLog>> {
        let Segment::Open(open) = self.segment else { return Err(logs) };
        if !self.may_write() {
            return Err(logs);
        }
        // If the disk is full, votes and deletions need what is left, and so do the frames that free the old segment.
        let room = (open.bytes - open.offset) / if has_spare { 1 } else { 2 };
        let bytes = relocation::frame_bytes(&logs);
        if bytes > room {
            if bytes > self.segment_bytes / 4 && (open.fresh || !has_spare) {
                return Err(Vec::new());
            }
            if has_spare {
                self.segment = Segment::Closed;
            }
            return Err(logs);
        }
        mark(Mark::LogMoved);
        let mut builder = FrameBuilder::new(open.sequence, self.next_lsn);
        let mut moved = Vec::new();
        for MovingLog { group, entries, .. } in logs {
            for Entry { index, term, kind, data } in entries {
                let at = builder.push(About { kind: Kind::Entry(kind), group, index, term }, &data);
                moved.push((group, index, term, open.place(at, data.len())));
            }
        }
        self.write(builder, vec![Effect::Moved(moved)], open, table, io);
        Ok(())
    }

    /// Writes a durable mark if the log is idle and lacks one.
    pub(crate) fn write_mark(&mut self, table: &Table, io: &mut Io) {
        let Segment::Open(open) = self.segment else { return };
        let due = self.marked_lsn < self.data_lsn
            || self.oldest_said.iter().any(|said| said.1 > self.oldest_marked)
            || table.oldest(self.sequence) > self.oldest_said.back().map_or(self.oldest_marked, |said| said.1);
        // Completions are stamped with the tick before them, so half the bound here keeps the whole one.
        let idle = io.now.since(self.idle_since).0 * 2 >= limits::DURABLE_MARK_IDLE.0;
        if !due || !idle || !self.in_flight.is_empty() {
            return;
        }
        if open.bytes - open.offset < BLOCK_BYTES {
            self.segment = Segment::Closed;
            return;
        }
        mark(Mark::DurableMarkWritten);
        self.write(FrameBuilder::new(open.sequence, self.next_lsn), Vec::new(), open, table, io);
    }

    fn write(&mut self, builder: FrameBuilder, effects: Vec<Effect>, open: Open, table: &Table, io: &mut Io) {
        assert!(
            self.in_flight.len() < limits::ROUNDS_IN_FLIGHT_MAX,
            "recovery expects a bounded number of torn frames"
        );
        // The table shows the durable state. Frames in flight can only make more segments obsolete.
        let oldest = table.oldest(open.sequence);
        let Frame { mut data, bytes, last_lsn } = self.finish(builder, open.offset..open.bytes, oldest);
        self.next_lsn = last_lsn + 1;
        self.segment = Segment::Open(Open { offset: open.offset + bytes, fresh: false, ..open });
        let number = self.next_frame;
        self.next_frame += 1;
        self.recent_bytes = self.recent_bytes - self.recent_bytes / RECENT_FRAMES + bytes;
        let durable_lsn = self.durable_lsn;
        mark_if(Mark::FramesInFlight, || !self.in_flight.is_empty());
        let zeros = self.zeros_behind(open.offset + bytes, open.bytes);
        data.extend((0..zeros / BLOCK_BYTES).map(|_| zero_block()));
        self.in_flight.push_back(InFlightFrame {
            number,
            offset: open.offset,
            with_zeros: zeros > 0,
            done: false,
            durable_lsn,
            last_lsn,
            oldest,
            effects,
        });
        let sync = !planted(Plant::FramesNotSynced);
        let write = DiskOpKind::Write { file: FileId::Wal(open.sequence), offset: open.offset, data, sync };
        io.issue(write, Purpose::Frame(number));
    }

    /// Closes a frame that begins where the segment's `room` does. Recovery expects the next frame in the next block, so empty
    /// frames fill the rest of a larger sector.
    fn finish(&self, builder: FrameBuilder, room: Range<u64>, oldest: u64) -> Frame {
        let mut frame = builder.finish(self.durable_lsn, oldest);
        let end = (room.start + frame.bytes).next_multiple_of(self.sector_bytes).min(room.end);
        while room.start + frame.bytes < end {
            let empty = FrameBuilder::new(self.sequence, frame.last_lsn + 1).finish(self.durable_lsn, oldest);
            frame.data.extend(empty.data);
            frame.bytes += empty.bytes;
            frame.last_lsn = empty.last_lsn;
        }
        frame
    }

    fn may_write(&self) -> bool {
        self.in_flight.len() < limits::ROUNDS_IN_FLIGHT_MAX && self.in_flight.iter().all(|frame| !frame.with_zeros)
    }

    /// The zeros to write behind a frame that ends at `end`. When the load has dropped, they spare the next small frames the
    /// cost of space that is only allocated.
    fn zeros_behind(&mut self, end: u64, file_bytes: u64) -> u64 {
        if end <= self.unzeroed_from || self.has_large_frames() {
            return 0;
        }
        self.unzeroed_from = (end + padded(file_bytes / ZEROS_SHARE)).min(file_bytes);
        self.unzeroed_from - end
    }

    /// A frame's write is done. Returns what became durable, in order: nothing while an earlier one is under way.
    pub(crate) fn frame_done(&mut self, number: u64, now: Mono) -> Vec<Effect> {
        let frame = self.in_flight.iter_mut().find(|frame| frame.number == number);
        frame.expect("the frame is under way").done = true;
        mark_if(Mark::FrameDoneOutOfOrder, || self.in_flight.front().is_some_and(|frame| !frame.done));
        let mut effects = Vec::new();
        while self.in_flight.front().is_some_and(|frame| frame.done) {
            let Some(frame) = self.in_flight.pop_front() else { break };
            assert!(frame.last_lsn >= self.durable_lsn, "frames become durable in order");
            self.durable_lsn = frame.last_lsn;
            if !frame.effects.is_empty() {
                self.data_lsn = frame.last_lsn;
            }
            self.mark(frame.durable_lsn, frame.last_lsn, frame.oldest);
            self.idle_since = now;
            effects.extend(frame.effects);
        }
        effects
    }
}
