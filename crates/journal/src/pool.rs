//! The segment files: which are there, which wait as spares, which may go.
//!
//! One spare is always kept ahead. It is the reserve: when not even that can be made the disk counts as full, while
//! the open segment still has room for votes and terms.
//!
//! A recycled file keeps its old bytes until they are overwritten. While the files are renewed, none is recycled.

use std::collections::{BTreeMap, VecDeque};

use base::limits;
use base::simulation::{Mark, mark, mark_if};

use crate::api::{DiskOpKind, FileId};
use crate::io::{Io, Purpose};
use crate::limits::WAL_SPARE_SEGMENTS_MAX;

/// Files of a log just before the archiver frees some: those it waits for, one that is opened meanwhile, and the spare.
const CYCLE_SEGMENTS: usize = limits::ARCHIVE_AFTER_SEGMENTS as usize + 2;

#[derive(Debug)]
struct Live {
    bytes: u64,
    /// Reads under way.
    readers: usize,
}

/// All segment files.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    pub segment_bytes: u64,
    live: BTreeMap<u64, Live>,
    spares: VecDeque<u64>,
    creating: Option<u64>,
    /// The spare that was made last, and holds only zeros.
    blank: Option<u64>,
    /// While the files are renewed: the last segment that may hold old bytes.
    stale_through: Option<u64>,
    /// Renames to spares under way.
    recycling: usize,
    /// A segment is being removed. One at a time: a deleted topic leaves thousands, and each keeps the disk from the log's
    /// own writes for a while.
    removing: bool,
    next_spare: u64,
    /// Segments below are not needed by anything durable.
    oldest: u64,
    /// On the disk, as far as that is known.
    pub free_bytes: u64,
}

impl Pool {
    pub(crate) fn new(segment_bytes: u64, live: &BTreeMap<u64, u64>, spares: VecDeque<u64>, next_spare: u64) -> Self {
        let live = live.iter().map(|(sequence, bytes)| (*sequence, Live { bytes: *bytes, readers: 0 })).collect();
        Pool { segment_bytes, live, spares, next_spare, free_bytes: u64::MAX, ..Pool::default() }
    }

    /// Bytes of all of them.
    pub(crate) fn bytes(&self) -> u64 {
        let live: u64 = self.live.values().map(|live| live.bytes).sum();
        live + self.spare_bytes()
    }

    /// Segments that the disk has room for, beyond one for the next spare and one for the archive.
    pub(crate) fn slack(&self) -> u64 {
        (self.free_bytes / self.segment_bytes).saturating_sub(2)
    }

    /// Bytes of the spares.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.spares.len() as u64 * self.segment_bytes
    }

    /// Removes a spare if there is more than one.
    pub(crate) fn drop_spare(&mut self, io: &mut Io) {
        if self.spares.len() > 1
            && let Some(spare) = self.spares.pop_back()
        {
            let file = FileId::Spare(spare);
            io.issue(DiskOpKind::Remove { file }, Purpose::RemoveFile(file));
        }
    }

    /// Whether a next segment could be opened at once.
    pub(crate) fn has_spare(&self) -> bool {
        !self.spares.is_empty()
    }

    /// Takes a spare for segment `next`, if there is one.
    pub(crate) fn take_spare(&mut self, next: u64) -> Option<u64> {
        mark_if(Mark::LogWaitedForSpare, || self.spares.is_empty());
        let spare = self.spares.pop_front()?;
        if self.blank != Some(spare) {
            self.stale_through = self.stale_through.and(Some(next));
        }
        Some(spare)
    }

    /// Begins to replace the segments up to `latest`, and all spares that were segments.
    pub(crate) fn renew(&mut self, latest: u64) {
        self.stale_through = Some(latest);
    }

    pub(crate) fn is_renewing(&self) -> bool {
        self.stale_through.is_some()
    }

    /// A renewal pauses on a nearly full disk, which needs its files to be recycled.
    fn renews_now(&self, io: &Io) -> bool {
        self.is_renewing() && self.slack() > 0 && !io.is_full()
    }

    fn has_blank(&self) -> bool {
        self.blank.is_some_and(|blank| self.spares.front() == Some(&blank))
    }

    /// Whether the `open` segment is to be replaced, and a blank file is there for that.
    pub(crate) fn can_replace(&self, open: u64, io: &Io) -> bool {
        self.renews_now(io) && self.stale_through >= Some(open) && self.has_blank()
    }

    /// Removes the spares that were segments, one at a time, and ends the renewal when no stale file is left.
    fn remove_stale_spares(&mut self, io: &mut Io) {
        if !self.renews_now(io) || !self.has_blank() || self.removing {
            return;
        }
        if let Some(spare) = self.spares.remove(1) {
            self.removing = true;
            io.issue(DiskOpKind::Remove { file: FileId::Spare(spare) }, Purpose::SegmentRemove);
        } else if self.recycling == 0 && self.live.keys().next().copied() > self.stale_through {
            self.stale_through = None;
        }
    }

    /// The segment is open.
    pub(crate) fn opened(&mut self, sequence: u64) {
        self.live.insert(sequence, Live { bytes: self.segment_bytes, readers: 0 });
    }

    /// A read of the segment begins: the file stays what it is until [`Pool::release`].
    pub(crate) fn hold(&mut self, sequence: u64) {
        self.live.get_mut(&sequence).expect("what is indexed is there").readers += 1;
    }

    /// A read has ended.
    pub(crate) fn release(&mut self, sequence: u64) {
        self.live.get_mut(&sequence).expect("held").readers -= 1;
    }

    /// It is durable, and known to be, that nothing needs segments below `oldest`.
    pub(crate) fn forget_below(&mut self, oldest: u64) {
        self.oldest = self.oldest.max(oldest);
    }

    /// A spare was made.
    pub(crate) fn created(&mut self, spare: u64) {
        self.creating = None;
        self.blank = Some(spare);
        self.spares.push_front(spare);
    }

    /// A segment has become a spare.
    pub(crate) fn recycled(&mut self, spare: u64, io: &mut Io) {
        mark(Mark::SegmentRecycled);
        self.recycling -= 1;
        self.spares.push_back(spare);
        // If the disk has no room for a new one, this one serves as well.
        if let Some(creating) = self.creating
            && io.cancel_waiting(&Purpose::SpareCreate(creating))
        {
            mark(Mark::SpareCameFromRecycling);
            self.creating = None;
            let file = FileId::Spare(creating);
            io.issue(DiskOpKind::Remove { file }, Purpose::RemoveFile(file));
        }
    }

    /// A segment's file is gone.
    pub(crate) fn removed(&mut self) {
        self.removing = false;
    }

    fn new_spare(&mut self) -> u64 {
        self.next_spare += 1;
        self.next_spare - 1
    }

    /// How many spares are worth keeping: those that the log takes again before it is next archived. Making a segment
    /// costs as much as filling it, and where the file system discards freed blocks, removing one stalls every sync.
    fn spares_wanted(&self) -> usize {
        // Small segments cost little to make.
        if self.segment_bytes < limits::WAL_SEGMENT_BYTES {
            return WAL_SPARE_SEGMENTS_MAX - 1;
        }
        let needed = self.live.range(self.oldest..).count();
        CYCLE_SEGMENTS.saturating_sub(needed).max(WAL_SPARE_SEGMENTS_MAX)
    }

    /// Reuses or removes what is no longer needed and keeps a spare ahead.
    pub(crate) fn advance(&mut self, io: &mut Io) {
        let free = |(sequence, live): (&u64, &Live)| (live.readers == 0).then_some((*sequence, live.bytes));
        let free: Vec<_> = self.live.range(..self.oldest).filter_map(free).collect();
        for (sequence, bytes) in free {
            let file = FileId::Wal(sequence);
            let kept = self.spares.len() + self.recycling;
            let kept_max = self.slack().min(self.spares_wanted() as u64 - 1) as usize + 1;
            if bytes == self.segment_bytes && kept < kept_max && !self.renews_now(io) {
                self.live.remove(&sequence);
                self.recycling += 1;
                let spare = self.new_spare();
                let to = FileId::Spare(spare);
                io.issue(DiskOpKind::Rename { from: file, to }, Purpose::SpareRecycle(spare));
            } else if !self.removing {
                self.live.remove(&sequence);
                self.removing = true;
                mark(Mark::SegmentRemoved);
                io.issue(DiskOpKind::Remove { file }, Purpose::SegmentRemove);
            }
        }
        self.remove_stale_spares(io);
        let lacks_spare = self.spares.is_empty() && self.recycling == 0 || self.renews_now(io) && !self.has_blank();
        if lacks_spare && self.creating.is_none() {
            let spare = self.new_spare();
            self.creating = Some(spare);
            let file = FileId::Spare(spare);
            io.issue(DiskOpKind::Create { file, len: self.segment_bytes }, Purpose::SpareCreate(spare));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{DiskDone, Output};

    /// A pool of full-sized segments on a disk that does everything at once.
    struct Log {
        pool: Pool,
        io: Io,
        open: u64,
        made: usize,
        removed: usize,
    }

    impl Log {
        fn new() -> Log {
            let pool = Pool::new(limits::WAL_SEGMENT_BYTES, &BTreeMap::new(), VecDeque::new(), 1);
            let mut log = Log { pool, io: Io::default(), open: 0, made: 0, removed: 0 };
            log.settle();
            log
        }

        fn settle(&mut self) {
            self.pool.advance(&mut self.io);
            while let Some(Output::Disk(op)) = self.io.poll() {
                match self.io.settle(op.id, Ok(DiskDone::Done)).expect("it succeeded").expect("there is room").0 {
                    Purpose::SpareCreate(spare) => {
                        self.made += 1;
                        self.pool.created(spare);
                    }
                    Purpose::SpareRecycle(spare) => self.pool.recycled(spare, &mut self.io),
                    _ => {
                        self.removed += 1;
                        self.pool.removed();
                    }
                }
                self.pool.advance(&mut self.io);
            }
        }

        /// It grows to so many segments, and then all but the open one are freed.
        fn cycle(&mut self, segments: usize) {
            while self.pool.live.len() < segments {
                self.pool.take_spare(self.open + 1).expect("one is kept ahead");
                self.open += 1;
                self.pool.opened(self.open);
                self.settle();
            }
            self.pool.forget_below(self.open);
            self.settle();
        }
    }

    #[test]
    fn a_log_that_is_archived_in_time_neither_makes_nor_removes_files() {
        let archived_at = limits::ARCHIVE_AFTER_SEGMENTS as usize;
        for segments in [archived_at, archived_at + 1] {
            let mut log = Log::new();
            (0..10).for_each(|_| log.cycle(segments));
            assert_eq!((log.made, log.removed), (segments + 1, 0));
        }
    }

    #[test]
    fn what_a_backlog_added_is_removed() {
        let mut log = Log::new();
        log.cycle(20);
        assert_eq!(log.pool.bytes(), CYCLE_SEGMENTS as u64 * limits::WAL_SEGMENT_BYTES);
    }

    #[test]
    fn a_disk_that_is_nearly_full_keeps_one_spare() {
        let mut log = Log::new();
        log.pool.free_bytes = limits::WAL_SEGMENT_BYTES;
        log.cycle(CYCLE_SEGMENTS);
        assert_eq!(log.pool.spare_bytes(), limits::WAL_SEGMENT_BYTES);
    }
}
