//! Creating and removing WAL segments is slow, so the pool recycles their files as spares.
//!
//! One spare is always prepared ahead, as a reserve. If it cannot be created, the disk counts as full while the open
//! segment still has room for votes and terms.
//!
//! A recycled file keeps its old bytes until they are overwritten. While the files are renewed, none is recycled.
//!
//! A pinned WAL segment has two names. The log removes only its own, and gets the file back when the archive is done
//! with it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{Mono, limits};

use crate::api::{DiskOpKind, FileId, Output};
use crate::io::{Io, Purpose};
use crate::limits::{
    WAL_BUSY_FOR, WAL_BUSY_SEGMENTS_MAX, WAL_DEMAND_WINDOW, WAL_SEGMENT_BYTES_PER_ENTRY, WAL_SPARE_SEGMENTS_MAX,
};

/// Files of a log just before the archiver frees some: those it waits for, one that is opened meanwhile, and the spare.
const CYCLE_SEGMENTS: usize = limits::ARCHIVE_AFTER_SEGMENTS as usize + 2;

#[derive(Debug)]
struct Live {
    bytes: u64,
    /// Reads under way.
    readers: usize,
    /// Its hard link is being made or taken back.
    linking: bool,
}

/// The spare that becomes the next segment.
#[derive(Clone, Copy, Debug)]
struct Next {
    spare: u64,
    /// It has that segment's name.
    named: bool,
}

/// All segment files.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    pub segment_bytes: u64,
    live: BTreeMap<u64, Live>,
    spares: VecDeque<u64>,
    next: Option<Next>,
    /// The segments that have a hard link, with their sizes.
    pinned: BTreeMap<u64, u64>,
    /// Files that wait for their removal.
    surplus: VecDeque<FileId>,
    /// The times at which the latest segments were begun.
    begun: VecDeque<Mono>,
    /// New spares are not filled with zeros.
    pub skips_zeros: bool,
    /// The spare that was last made in that way.
    unzeroed: Option<u64>,
    creating: Option<u64>,
    /// The spare that was made last, and holds only zeros.
    blank: Option<u64>,
    /// While the files are renewed: the last segment that may hold old bytes.
    stale_through: Option<u64>,
    /// The segments that the last renewal has replaced. Pinned ones among them may still hold what it was to erase.
    renewed: Range<u64>,
    /// Renames to spares under way.
    recycling: usize,
    /// A segment is being removed. One at a time: a deleted topic leaves thousands, and each keeps the disk from the log's
    /// own writes for a while.
    removing: bool,
    next_spare: u64,
    /// Segments below are not needed by anything durable.
    oldest: u64,
    /// The free space on the disk, as far as it is known.
    pub free_bytes: u64,
}

impl Pool {
    pub(crate) fn new(segment_bytes: u64, live: &BTreeMap<u64, u64>, spares: VecDeque<u64>, next_spare: u64) -> Self {
        let live = live
            .iter()
            .map(|(sequence, bytes)| (*sequence, Live { bytes: *bytes, readers: 0, linking: false }))
            .collect();
        Pool { segment_bytes, live, spares, next_spare, free_bytes: u64::MAX, ..Pool::default() }
    }

    /// Takes note of the pinned WAL segments among the files that were there at the start.
    pub(crate) fn found(&mut self, files: &[(FileId, u64)], io: &mut Io) {
        for &(file, bytes) in files {
            let FileId::Pinned(segment) = file else { continue };
            self.pinned.insert(segment, bytes);
            if !self.live.contains_key(&segment) {
                self.retired(segment, io);
            }
        }
    }

    pub(crate) fn is_pinned(&self, segment: u64) -> bool {
        self.pinned.contains_key(&segment)
    }

    /// See [`crate::Journal::pin`].
    pub(crate) fn pin(&mut self, segment: u64, io: &mut Io) -> bool {
        let pinned = self.is_pinned(segment);
        let live = self.live.get_mut(&segment).expect("only a segment of the log is pinned");
        if !pinned && !std::mem::replace(&mut live.linking, true) {
            io.issue(
                DiskOpKind::Link { from: FileId::Wal(segment), to: FileId::Pinned(segment) },
                Purpose::SegmentLink(segment),
            );
        }
        pinned
    }

    /// The segment's hard link is durable.
    pub(crate) fn linked(&mut self, segment: u64) {
        let live = self.live.get_mut(&segment).expect("it stays while it is linked");
        live.linking = false;
        self.pinned.insert(segment, live.bytes);
    }

    /// The segment certainly has no hard link.
    pub(crate) fn unlinked(&mut self, segment: u64) {
        self.live.get_mut(&segment).expect("it stays while it is unlinked").linking = false;
    }

    /// The WAL has removed its own name for the segment, so only the hard link is left.
    pub(crate) fn retired(&self, segment: u64, io: &mut Io) {
        io.output(Output::Retired { segment, bytes: self.pinned[&segment] });
    }

    /// See [`crate::Journal::free_pinned`].
    pub(crate) fn free_pinned(&mut self, segment: u64, io: &mut Io) {
        assert!(!self.live.contains_key(&segment), "segment {segment} is still in the log");
        let bytes = self.pinned.remove(&segment).expect("a pinned segment is freed once");
        // Its holes need space again.
        let is_fit = self.slack() > 1 && !io.is_full() && !self.renewed.contains(&segment);
        if !is_fit || !self.recycle(FileId::Pinned(segment), bytes, self.spares_wanted().max(self.begun.len()), io) {
            self.surplus.push_back(FileId::Pinned(segment));
        }
        self.advance(io);
    }

    /// Only one spare counts, unless the disk has no room for the log to grow into the others.
    pub(crate) fn is_long(&self) -> bool {
        let spares = self.spare_bytes();
        let ignored = if self.slack() > 0 { spares.saturating_sub(self.segment_bytes) } else { 0 };
        self.bytes() - ignored >= limits::ARCHIVE_AFTER_SEGMENTS * self.segment_bytes
    }

    pub(crate) fn is_crowded_by(&self, entries: usize) -> bool {
        entries as u64 > self.segment_bytes / WAL_SEGMENT_BYTES_PER_ENTRY
    }

    pub(crate) fn has_ample_space(&self, io: &Io) -> bool {
        !io.is_full() && self.slack() >= WAL_BUSY_SEGMENTS_MAX
    }

    /// Whether the log is busy, and still needs less than `bytes`.
    pub(crate) fn may_grow(&self, bytes: u64, io: &Io) -> bool {
        let is_busy = self.begun.back().is_some_and(|at| io.now.since(*at) < WAL_BUSY_FOR);
        let is_short =
            (self.live.range(self.oldest..).count() as u64) < WAL_BUSY_SEGMENTS_MAX.min(bytes / self.segment_bytes);
        is_busy && is_short && self.has_ample_space(io) && !self.is_renewing()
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
        (self.spares.len() as u64 + u64::from(self.next.is_some())) * self.segment_bytes
    }

    /// Gives up the spares that the log will not need soon. An `idle` log needs one.
    pub(crate) fn drop_spares(&mut self, idle: bool, now: Mono) {
        self.begun.retain(|at| now.since(*at) < WAL_DEMAND_WINDOW);
        let demand = self.slack().min(self.begun.len() as u64) as usize;
        let wanted =
            if idle { usize::from(self.next.is_none() || self.is_renewing()) } else { demand.max(CYCLE_SEGMENTS) };
        self.surplus.extend(self.spares.drain(wanted.min(self.spares.len())..).map(FileId::Spare));
    }

    /// Whether a next segment could be opened at once.
    pub(crate) fn has_spare(&self) -> bool {
        !self.spares.is_empty() || self.next.is_some()
    }

    /// Gives a spare the name of segment `next`, unless one has it. Recovery removes such a file if it was never opened.
    pub(crate) fn name_next(&mut self, next: u64, io: &mut Io) {
        if self.next.is_none()
            && let Some(spare) = self.spares.pop_front()
        {
            self.next = Some(Next { spare, named: false });
            io.issue(DiskOpKind::Rename { from: FileId::Spare(spare), to: FileId::Wal(next) }, Purpose::SegmentRename);
        }
    }

    pub(crate) fn named(&mut self) {
        self.next.as_mut().expect("it was being renamed").named = true;
    }

    /// Takes the file of segment `next`. Returns whether its space is only allocated, or `None` until it is ready.
    pub(crate) fn take_next(&mut self, next: u64, io: &mut Io) -> Option<bool> {
        mark_if(Mark::LogWaitedForSpare, || !self.has_spare());
        self.name_next(next, io);
        let Next { spare, .. } = self.next.take_if(|it| it.named)?;
        if self.blank != Some(spare) {
            self.stale_through = self.stale_through.and(Some(next));
        }
        self.begun.push_back(io.now);
        Some(self.unzeroed == Some(spare))
    }

    /// Begins to replace the segments up to `latest`, and all spares that were segments.
    pub(crate) fn renew(&mut self, latest: u64) {
        self.stale_through = Some(latest);
        self.renewed = self.live.keys().next().copied().unwrap_or(latest)..latest + 2;
    }

    pub(crate) fn is_renewing(&self) -> bool {
        self.stale_through.is_some()
    }

    /// A renewal pauses on a nearly full disk, which needs its files to be recycled.
    fn renews_now(&self, io: &Io) -> bool {
        self.is_renewing() && self.slack() > 0 && !io.is_full()
    }

    fn has_blank(&self) -> bool {
        self.blank
            .is_some_and(|blank| self.spares.front() == Some(&blank) || self.next.is_some_and(|it| it.spare == blank))
    }

    /// Whether the `open` segment is to be replaced, and a blank file is there for that.
    pub(crate) fn can_replace(&self, open: u64, io: &Io) -> bool {
        self.renews_now(io) && self.stale_through >= Some(open) && self.has_blank()
    }

    /// Removes the spares that were segments, one at a time, and ends the renewal when no stale file is left.
    fn remove_stale_spares(&mut self, io: &mut Io) {
        if !self.renews_now(io) || !self.has_blank() || self.removing || self.next.is_some() {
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
        self.live.insert(sequence, Live { bytes: self.segment_bytes, readers: 0, linking: false });
    }

    /// A read of the segment begins: the file stays what it is until [`Pool::release`].
    pub(crate) fn hold(&mut self, sequence: u64) {
        self.live.get_mut(&sequence).expect("what is indexed is there").readers += 1;
    }

    /// A read has ended.
    pub(crate) fn release(&mut self, sequence: u64) {
        self.live.get_mut(&sequence).expect("held").readers -= 1;
    }

    pub(crate) fn oldest_needed(&self) -> u64 {
        self.oldest.max(1)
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

    /// Makes a spare of the file, if there are fewer than `wanted`. Returns whether it does.
    fn recycle(&mut self, file: FileId, bytes: u64, wanted: usize, io: &mut Io) -> bool {
        let spares = self.spares.len() + usize::from(self.next.is_some()) + self.recycling;
        let recycles =
            bytes == self.segment_bytes && spares < wanted && spares as u64 <= self.slack() && !self.renews_now(io);
        if recycles {
            self.recycling += 1;
            let spare = self.new_spare();
            io.issue(DiskOpKind::Rename { from: file, to: FileId::Spare(spare) }, Purpose::SpareRecycle(spare));
        }
        recycles
    }

    /// Removes the file, unless another is being removed. Returns whether it does.
    fn remove(&mut self, file: FileId, io: &mut Io) -> bool {
        let removes = !std::mem::replace(&mut self.removing, true);
        if removes {
            mark(Mark::SegmentRemoved);
            io.issue(DiskOpKind::Remove { file }, Purpose::SegmentRemove);
        }
        removes
    }

    /// Takes the segments out of the log that it no longer needs.
    fn free_segments(&mut self, io: &mut Io) {
        let mut free = Vec::new();
        for (segment, live) in self.live.range_mut(..self.oldest) {
            if live.linking && io.cancel_waiting(&Purpose::SegmentLink(*segment)) {
                // Perhaps only the sync has failed. A file with two names would be recycled twice.
                io.issue(DiskOpKind::Remove { file: FileId::Pinned(*segment) }, Purpose::SegmentUnlink(*segment));
            }
            free.extend((live.readers == 0 && !live.linking).then_some((*segment, live.bytes)));
        }
        for (segment, bytes) in free {
            let file = FileId::Wal(segment);
            if self.pinned.contains_key(&segment) && !planted(Plant::KeptSegmentRecycled) {
                io.issue(DiskOpKind::Remove { file }, Purpose::SegmentRetire(segment));
            } else if !self.recycle(file, bytes, self.spares_wanted(), io) && !self.remove(file, io) {
                continue;
            }
            self.live.remove(&segment);
        }
    }

    /// Reuses or removes what is no longer needed and keeps a spare ahead.
    pub(crate) fn advance(&mut self, io: &mut Io) {
        self.free_segments(io);
        self.remove_stale_spares(io);
        if self.surplus.front().copied().is_some_and(|file| self.remove(file, io)) {
            self.surplus.pop_front();
        }
        let lacks_spare = !self.has_spare() && self.recycling == 0 || self.renews_now(io) && !self.has_blank();
        if lacks_spare && self.creating.is_none() {
            let spare = self.new_spare();
            self.creating = Some(spare);
            self.unzeroed = self.skips_zeros.then_some(spare).or(self.unzeroed);
            let (file, len) = (FileId::Spare(spare), self.segment_bytes);
            let create =
                if self.skips_zeros { DiskOpKind::Allocate { file, len } } else { DiskOpKind::Create { file, len } };
            io.issue(create, Purpose::SpareCreate(spare));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{DiskDone, DiskError};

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
                    Purpose::SegmentRename => self.pool.named(),
                    Purpose::SegmentLink(segment) => self.pool.linked(segment),
                    Purpose::SegmentRetire(_) => {}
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
                self.pool.name_next(self.open + 1, &mut self.io);
                self.settle();
                assert!(self.pool.take_next(self.open + 1, &mut self.io).is_some(), "one is prepared ahead");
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
    fn a_log_at_its_retention_limit_neither_makes_nor_removes_files() {
        let mut log = Log::new();
        log.cycle(1);
        for _ in 0..5 {
            let pinned = log.open..log.open + 20;
            for segment in pinned.clone() {
                log.pool.pin(segment, &mut log.io);
                log.cycle(2);
            }
            assert_eq!(log.pool.spares.len(), 1, "pinned segments are not recycled");
            pinned.for_each(|segment| log.pool.free_pinned(segment, &mut log.io));
            log.settle();
        }
        assert_eq!((log.made, log.removed), (22, 0));
        log.pool.drop_spares(false, Mono(0).plus(WAL_DEMAND_WINDOW));
        log.settle();
        assert_eq!((log.pool.spares.len(), log.removed), (CYCLE_SEGMENTS, 21 - CYCLE_SEGMENTS));
    }

    #[test]
    fn a_kept_segment_is_not_recycled_on_a_nearly_full_disk_or_after_its_renewal() {
        let tight: fn(&mut Pool) = |pool| pool.free_bytes = limits::WAL_SEGMENT_BYTES;
        for cause in [tight, |pool| pool.renew(1)] {
            let mut log = Log::new();
            log.cycle(1);
            log.pool.pin(1, &mut log.io);
            cause(&mut log.pool);
            log.cycle(2);
            assert!(!log.pool.is_renewing());
            log.pool.spares.clear();
            log.pool.free_pinned(1, &mut log.io);
            log.settle();
            assert_eq!(log.removed, 1);
        }
    }

    #[test]
    fn a_link_that_found_the_disk_full_is_removed_before_its_segment_is_recycled() {
        let mut log = Log::new();
        log.cycle(1);
        let Log { pool, io, .. } = &mut log;
        pool.pin(1, io);
        let Some(Output::Disk(link)) = io.poll() else { panic!("nothing is linked") };
        io.settle(link.id, Err(DiskError::Full)).expect("it waits for space");
        pool.forget_below(2);
        let mut advance = |pool: &mut Pool| -> Vec<DiskOpKind> {
            pool.advance(io);
            std::iter::from_fn(|| io.poll())
                .filter_map(|it| if let Output::Disk(op) = it { Some(op.kind) } else { None })
                .collect()
        };
        assert_eq!(advance(pool), [DiskOpKind::Remove { file: FileId::Pinned(1) }]);
        assert_eq!(advance(pool), []);
        pool.unlinked(1);
        assert!(matches!(advance(pool)[..], [DiskOpKind::Rename { from: FileId::Wal(1), .. }]));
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
