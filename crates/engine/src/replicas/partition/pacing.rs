//! Producers are slowed down to the speed of the archiver, so that the log, and with it the time of the next start, has a bound.
//!
//! Their acknowledgements are delayed. Refusing records instead would lose those with `acks=0` and reorder those of producers
//! that are not idempotent. What counts is how far the archiver has fallen behind, not how long the log is: while the long log of
//! an older release is migrated, producers that are slower than the archiver notice nothing.
//!
//! The archiver in turn is slowed down to the speed of the producers. At full speed it works in bursts, which take the cores and
//! the disk from them. So it copies one partition at a time, and more only as the backlog nears its limit.

use std::collections::VecDeque;

use base::Mono;
use base::limits::ARCHIVE_AFTER_SEGMENTS;
use journal::limits::WAL_BUSY_SEGMENTS_MAX;
use wire::{Entry, EntryKind};

use crate::Reply;
use crate::limits::{
    ARCHIVE_BACKLOG_GROUPS_PER_SEGMENT, ARCHIVE_BACKLOG_SEGMENTS_MAX, ARCHIVE_GROUP_SHARE, ARCHIVER_GROUPS_PER_SEGMENT,
    ARCHIVER_HALVING_SHARE, ARCHIVER_JOBS_MAX, PRODUCE_DELAY_MAX, PRODUCERS_BUSY_FOR, PRODUCERS_BUSY_SHARE,
};
use crate::replicas::Answer;

/// See the module.
#[derive(Default)]
pub(crate) struct Pacing {
    /// Bytes that were appended, less those that were archived.
    backlog: u64,
    behind: bool,
    busy_until: Mono,
    /// Bytes that were appended since `busy_until` was set.
    recent_bytes: u64,
    /// With when they are due at the latest.
    delayed: VecDeque<(Mono, Answer)>,
}

/// How the log stands.
pub struct LogState {
    pub file_bytes: u64,
    /// The entries that have not left it.
    pub entry_bytes: u64,
    /// There are so many of them that their index takes too much memory.
    pub is_crowded: bool,
    pub segment_bytes: u64,
    /// The disk has room for so many more.
    pub free_segments: u64,
    pub groups: usize,
    /// Otherwise there is nothing to wait for.
    pub archiving: bool,
}

impl LogState {
    /// The bytes beyond those at which archiving begins. One segment is a spare then, and one has just been opened.
    fn excess(&self) -> u64 {
        self.entry_bytes.saturating_sub((ARCHIVE_AFTER_SEGMENTS - 2) * self.segment_bytes)
    }

    /// The backlog beyond which producers wait, in segments. It includes what partitions may gather before they are archived.
    fn backlog_segments_max(&self) -> u64 {
        if self.is_crowded {
            return ARCHIVE_BACKLOG_SEGMENTS_MAX;
        }
        let groups = self.groups as u64;
        let gathering = WAL_BUSY_SEGMENTS_MAX.min(groups / ARCHIVE_GROUP_SHARE);
        let for_many_groups = gathering.max(groups / ARCHIVE_BACKLOG_GROUPS_PER_SEGMENT);
        ARCHIVE_BACKLOG_SEGMENTS_MAX + for_many_groups.min(self.free_segments)
    }
}

pub fn batch_bytes(entries: &[Entry]) -> u64 {
    entries.iter().filter(|entry| entry.kind == EntryKind::Batch).map(|entry| entry.data.len() as u64).sum()
}

impl Pacing {
    pub fn appended(&mut self, entries: &[Entry]) {
        let bytes = batch_bytes(entries);
        self.backlog += bytes;
        self.recent_bytes += bytes;
    }

    pub fn archived(&mut self, bytes: u64) {
        self.backlog = self.backlog.saturating_sub(bytes);
    }

    /// Returns the answer unless it has to wait.
    pub fn pass(&mut self, answer: Answer, now: Mono) -> Option<Answer> {
        if !self.behind || !matches!(answer.1, Ok(Reply::Produced { .. })) {
            return Some(answer);
        }
        self.delayed.push_back((now.plus(PRODUCE_DELAY_MAX), answer));
        None
    }

    /// The number of partitions that the archiver may copy at once.
    pub fn archiver_jobs(&self, log: &LogState, now: Mono) -> usize {
        let affordable = WAL_BUSY_SEGMENTS_MAX + log.groups as u64 / ARCHIVER_GROUPS_PER_SEGMENT;
        let excess_max = log.backlog_segments_max().min(affordable) * log.segment_bytes;
        // Partitions leave in turns, so about half of the files is archived already. Deleted records can add any amount.
        let file_bytes_max = 2 * (excess_max + ARCHIVE_AFTER_SEGMENTS * log.segment_bytes);
        // A nearly full disk allows only one job, so the archiver has to catch up before that.
        let is_short_of_space = log.free_segments < 2 * WAL_BUSY_SEGMENTS_MAX;
        if now >= self.busy_until || is_short_of_space || log.is_crowded || log.file_bytes > file_bytes_max {
            return ARCHIVER_JOBS_MAX;
        }
        let headroom = excess_max.saturating_sub(log.excess());
        let halvings = headroom * ARCHIVER_HALVING_SHARE / log.segment_bytes;
        ARCHIVER_JOBS_MAX >> halvings.min(ARCHIVER_JOBS_MAX.ilog2().into())
    }

    /// The answers that have waited enough.
    pub fn release(&mut self, log: &LogState, now: Mono) -> Vec<Answer> {
        // Deleted topics leave the log without being archived.
        self.backlog = self.backlog.min(log.excess());
        self.behind = log.archiving && self.backlog > log.backlog_segments_max() * log.segment_bytes;
        if self.recent_bytes > log.segment_bytes / PRODUCERS_BUSY_SHARE {
            self.recent_bytes = 0;
            self.busy_until = now.plus(PRODUCERS_BUSY_FOR);
        }
        let due = self.delayed.partition_point(|(at, _)| !self.behind || *at <= now);
        self.delayed.drain(..due).map(|(_, answer)| answer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::origin::Origin;

    const LONG: LogState = LogState {
        file_bytes: 10_000,
        entry_bytes: 10_000,
        is_crowded: false,
        segment_bytes: 10,
        free_segments: 1_000,
        groups: 1,
        archiving: true,
    };

    fn segments(count: u64) -> [Entry; 1] {
        [Entry { index: 2, term: 1, kind: EntryKind::Batch, data: vec![0; 10 * count as usize].into() }]
    }

    fn is_delayed(pacing: &mut Pacing, log: &LogState) -> bool {
        pacing.release(log, Mono(0));
        pacing.pass((Origin::Local(1), Ok(Reply::Produced { base_offset: 0, log_start_offset: 0 })), Mono(0)).is_none()
    }

    /// The pacing after producers have written so many segments.
    fn after(count: u64, log: &LogState) -> Pacing {
        let mut pacing = Pacing::default();
        pacing.appended(&segments(count));
        pacing.release(log, Mono(0));
        pacing
    }

    #[test]
    fn the_archiver_has_all_its_jobs_before_producers_wait() {
        for (groups, limit) in [(64, 12), (200, 16), (1_000, 17), (10_000, 35)] {
            let log = |count: u64| LogState { file_bytes: 20 * count, entry_bytes: 10 * count, groups, ..LONG };
            let jobs = |count| after(count, &log(count)).archiver_jobs(&log(count), Mono(0));
            assert_eq!([limit - 2, limit - 1, limit].map(jobs), [1, 2, ARCHIVER_JOBS_MAX], "{groups} groups");
            assert!(!is_delayed(&mut after(limit, &log(limit)), &log(limit)));
        }
    }

    #[test]
    fn an_idle_or_overlong_log_is_archived_at_full_speed() {
        let log = LogState { file_bytes: 60, entry_bytes: 30, groups: 64, ..LONG };
        let pacing = after(1, &log);
        assert_eq!(pacing.archiver_jobs(&log, Mono(1)), 1);
        assert_eq!(pacing.archiver_jobs(&log, Mono(0).plus(PRODUCERS_BUSY_FOR)), ARCHIVER_JOBS_MAX);
        assert_eq!(pacing.archiver_jobs(&LogState { entry_bytes: 120, ..log }, Mono(1)), ARCHIVER_JOBS_MAX);
        assert_eq!(pacing.archiver_jobs(&LogState { free_segments: 27, ..log }, Mono(1)), ARCHIVER_JOBS_MAX);
        assert_eq!(pacing.archiver_jobs(&LogState { is_crowded: true, ..log }, Mono(1)), ARCHIVER_JOBS_MAX);
        assert_eq!(pacing.archiver_jobs(&LogState { file_bytes: 290, ..log }, Mono(1)), ARCHIVER_JOBS_MAX);
    }

    #[test]
    fn producers_wait_before_the_backlog_fills_disk_or_memory() {
        let log = LogState { file_bytes: 160, entry_bytes: 100, groups: 1_000, ..LONG };
        assert!(!is_delayed(&mut after(10, &log), &log));
        for log in [LogState { free_segments: 4, ..log }, LogState { is_crowded: true, ..log }] {
            assert!(is_delayed(&mut after(10, &log), &log));
        }
    }

    #[test]
    fn producers_wait_only_while_they_outrun_the_archiver() {
        let mut pacing = Pacing::default();
        assert!(!is_delayed(&mut pacing, &LONG), "the log was long from the start");
        pacing.appended(&segments(ARCHIVE_BACKLOG_SEGMENTS_MAX + 1));
        assert!(!is_delayed(&mut pacing, &LogState { archiving: false, ..LONG }));
        assert!(!is_delayed(&mut pacing, &LogState { groups: 100, ..LONG }));
        assert!(is_delayed(&mut pacing, &LONG));
        assert!(pacing.pass((Origin::Local(2), Ok(Reply::Done)), Mono(0)).is_some(), "others do not wait");
        assert_eq!(pacing.release(&LONG, Mono(1)).len(), 0);
        assert_eq!(pacing.release(&LONG, Mono(0).plus(PRODUCE_DELAY_MAX)).len(), 1, "nobody waits for ever");
        assert!(is_delayed(&mut pacing, &LONG));
        pacing.archived(batch_bytes(&segments(1)));
        assert_eq!(pacing.release(&LONG, Mono(1)).len(), 1);
    }
}
