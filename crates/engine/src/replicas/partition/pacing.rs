//! Producers are slowed down to the speed of the archiver, so that the log, and with it the time of the next start, has a bound.
//!
//! Their acknowledgements are delayed. Refusing records instead would lose those with `acks=0` and reorder those of producers
//! that are not idempotent. What counts is how far the archiver has fallen behind, not how long the log is: while the long log of
//! an older release is migrated, producers that are slower than the archiver notice nothing.

use std::collections::VecDeque;

use base::Mono;
use base::limits::ARCHIVE_AFTER_SEGMENTS;
use wire::{Entry, EntryKind};

use crate::Reply;
use crate::limits::{ARCHIVE_BACKLOG_SEGMENTS_MAX, ARCHIVE_GROUP_SHARE, PRODUCE_DELAY_MAX};
use crate::replicas::Answer;

/// See the module.
#[derive(Default)]
pub(crate) struct Pacing {
    /// Bytes that were appended, less those that were archived.
    backlog: u64,
    behind: bool,
    /// With when they are due at the latest.
    delayed: VecDeque<(Mono, Answer)>,
}

/// How the log stands.
pub struct LogState {
    pub bytes: u64,
    pub segment_bytes: u64,
    pub groups: usize,
    /// Otherwise there is nothing to wait for.
    pub archiving: bool,
}

pub fn batch_bytes(entries: &[Entry]) -> u64 {
    entries.iter().filter(|entry| entry.kind == EntryKind::Batch).map(|entry| entry.data.len() as u64).sum()
}

impl Pacing {
    pub fn appended(&mut self, entries: &[Entry]) {
        self.backlog += batch_bytes(entries);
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

    /// The answers that have waited enough.
    pub fn release(&mut self, log: &LogState, now: Mono) -> Vec<Answer> {
        // Deleted topics leave the log without being archived.
        self.backlog = self.backlog.min(log.bytes.saturating_sub(ARCHIVE_AFTER_SEGMENTS * log.segment_bytes));
        let allowed = (ARCHIVE_BACKLOG_SEGMENTS_MAX + log.groups as u64 / ARCHIVE_GROUP_SHARE) * log.segment_bytes;
        self.behind = log.archiving && self.backlog > allowed;
        let due = self.delayed.partition_point(|(at, _)| !self.behind || *at <= now);
        self.delayed.drain(..due).map(|(_, answer)| answer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::origin::Origin;

    const LONG: LogState = LogState { bytes: 10_000, segment_bytes: 10, groups: 1, archiving: true };

    fn segments(count: u64) -> [Entry; 1] {
        [Entry { index: 2, term: 1, kind: EntryKind::Batch, data: vec![0; 10 * count as usize].into() }]
    }

    fn is_delayed(pacing: &mut Pacing, log: &LogState) -> bool {
        pacing.release(log, Mono(0));
        pacing.pass((Origin::Local(1), Ok(Reply::Produced { base_offset: 0, log_start_offset: 0 })), Mono(0)).is_none()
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
