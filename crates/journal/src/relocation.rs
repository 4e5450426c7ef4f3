//! Small logs move out of the way. A segment is reused only when no log has an entry in it, so a group that wrote a few
//! entries long ago would keep that segment and everything behind it, gigabytes of deleted topics included. Such logs are
//! written again at the end of the journal.
//!
//! - **A log moves whole, in one frame.** Its first entry replaces all that follow, so a crash between two frames would lose
//!   acknowledged entries. To recovery it is an ordinary append that replaces a suffix.
//! - **Only if it frees the segment.** If a large log lies there too, it is archived first. One that cannot be, because
//!   its group has no majority to commit it, moves by itself ([`crate::Journal::move_log`]).
//! - **Only while nothing of the group is being written**: entries that were appended meanwhile would be lost.
//! - Entries at or below a checkpoint cannot be appended again. Their group needs another checkpoint that keeps less behind
//!   it ([`crate::Journal::wants_checkpoint`]). Until then nothing moves.

use std::collections::{BTreeSet, BinaryHeap};

use base::simulation::{Mark, mark};
use base::{GroupId, Millis, Mono, limits};
use wire::Entry;

use crate::framing::{BLOCK_BYTES, FRAME_HEAD_BYTES};
use crate::index::Place;
use crate::limits::LARGE_LOGS_MAX;
use crate::table::{Group, Table};

/// At most this part of a segment is written again to free one.
const SHARE: u64 = 8;
/// A checkpoint is requested when a group has held back a segment for this long, and again after that. The group's next
/// ordinary checkpoint mostly comes earlier.
const CHECKPOINT_AFTER: Millis = Millis(20_000);
/// The same if the log has grown long meanwhile.
const CHECKPOINT_AFTER_WHEN_LONG: Millis = Millis(1_000);
/// A log with a damaged entry is read again after this time.
const DAMAGE_PAUSE: Millis = Millis(1_000);

/// A log that is being moved.
#[derive(Debug)]
pub(crate) struct MovingLog {
    pub group: GroupId,
    first: u64,
    /// Where its entries are. Each place is used once, so an entry that was replaced is noticed.
    places: Vec<Place>,
    /// Those that have been read, from the first on.
    pub entries: Vec<Entry>,
}

impl MovingLog {
    fn of(group: GroupId, state: &Group) -> MovingLog {
        MovingLog { group, first: state.log.first(), places: state.log.places().collect(), entries: Vec::new() }
    }

    /// The entries that have not been read, first and last.
    fn missing(&self) -> Option<(u64, u64)> {
        let end = self.first + self.places.len() as u64;
        let next = self.first + self.entries.len() as u64;
        (next < end).then(|| (next, end - 1))
    }

    /// Takes in what has been appended to the durable log, so that a group that writes all the time is not read from the start
    /// again and again. `false`: the log is gone, or has changed otherwise.
    fn follow(&mut self, table: &Table) -> bool {
        let state = table.get(self.group).filter(|state| can_move(state) && state.log.first() == self.first);
        let Some(state) = state else { return false };
        let mut places = state.log.places();
        let same = self.places.iter().all(|place| places.next() == Some(*place));
        self.places.extend(places);
        same
    }

    /// Bytes of its records.
    pub(crate) fn bytes(&self) -> usize {
        self.places.iter().copied().map(Place::record_bytes).sum()
    }
}

/// Nothing at or below a checkpoint can be appended.
fn can_move(group: &Group) -> bool {
    group.log.first() > group.checkpoint.index
}

/// What is under way.
#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    /// A part of a log is being read.
    Reading(Vec<MovingLog>),
    /// The next part is to be read; or all was, and waits for a moment in which nothing of these groups is being written.
    Read(Vec<MovingLog>),
    Writing,
}

/// The oldest segment with how many logs begin there, and the open one, when they were last looked at. As long as they are
/// the same, so is the outcome.
type Looked = (u64, usize, u64);

/// Chooses what moves, and keeps it until it is written.
#[derive(Debug, Default)]
pub(crate) struct Relocation {
    /// Bytes that may be written again to free a segment.
    bytes_max: usize,
    /// Bytes of the records in the frame that is being prepared.
    frame_max: usize,
    /// Grows as the log is written. Moving a large log costs three times its bytes, more than it can make the log grow (by
    /// itself, and the unused end of a segment): otherwise such logs could chase each other for ever.
    credit: u64,
    step: Step,
    looked: Option<Looked>,
    /// The largest of the logs that begin in the oldest segment, until the rest is small enough to move.
    pub large: Vec<GroupId>,
    /// Groups that need the oldest segment for what they keep behind their checkpoints.
    blocked: Vec<GroupId>,
    /// Since when that segment is the oldest, or when they last had a checkpoint.
    blocked_since: Mono,
    paused_until: Mono,
}

impl Relocation {
    pub(crate) fn new(segment_bytes: u64, log_bytes: u64) -> Self {
        let bytes_max = usize::try_from(segment_bytes / SHARE).unwrap_or(usize::MAX);
        Relocation { bytes_max, credit: log_bytes, ..Relocation::default() }
    }

    /// A segment of `bytes` was opened; the log has `log_bytes` with it.
    pub(crate) fn segment_opened(&mut self, bytes: u64, log_bytes: u64) {
        self.credit = (self.credit + bytes).min(log_bytes);
    }

    /// See [`crate::Journal::move_log`].
    pub(crate) fn move_large(&mut self, id: GroupId, table: &Table, segment_bytes: u64) {
        let Some(group) = table.get(id).filter(|group| self.large.contains(&id) && can_move(group)) else { return };
        let (bytes, bytes_max) = (group.log.bytes() as u64, segment_bytes / 4 * 3);
        if let Some(credit) = self.credit.checked_sub(3 * bytes).filter(|_| bytes <= bytes_max) {
            self.credit = credit;
            self.large.clear();
            self.frame_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
            self.step = Step::Read(vec![MovingLog::of(id, group)]);
        }
    }

    /// See [`crate::Journal::wants_checkpoint`].
    pub(crate) fn wants_checkpoint(&self, group: GroupId, table: &Table, now: Mono) -> Option<u64> {
        let long = self.looked.is_some_and(|(oldest, _, open)| open > oldest + limits::ARCHIVE_AFTER_SEGMENTS);
        let patience = if long { CHECKPOINT_AFTER_WHEN_LONG } else { CHECKPOINT_AFTER };
        let wanted = self.blocked.contains(&group) && now.since(self.blocked_since) >= patience;
        table.get(group).filter(|_| wanted).map(|state| state.log.beyond_oldest_segment(0))
    }

    pub(crate) fn on_damage(&mut self, now: Mono) {
        self.paused_until = now.plus(DAMAGE_PAUSE);
    }

    /// A group has a new checkpoint.
    pub(crate) fn checkpointed(&mut self, group: GroupId, now: Mono) {
        if self.large.contains(&group) {
            // Its few new entries are not worth a file: whose log is the largest now shows at the next look.
            self.large.retain(|large| *large != group);
            self.looked = None;
        }
        if self.blocked.contains(&group) {
            self.blocked_since = now;
            self.looked = None;
        }
    }

    /// Looks for logs that keep the oldest segment, while `current` is written to.
    pub(crate) fn choose(&mut self, table: &Table, current: u64, now: Mono) {
        let (oldest, count) = table.oldest_in_use().unwrap_or((current, 0));
        let looked = (oldest, count, current);
        if !matches!(self.step, Step::Idle) || self.looked == Some(looked) || now < self.paused_until {
            return;
        }
        if self.blocked.is_empty() || self.looked.is_some_and(|before| before.0 != oldest) {
            self.blocked_since = now;
        }
        self.looked = Some(looked);
        self.large.clear();
        self.blocked.clear();
        if oldest >= current {
            return;
        }
        self.frame_max = limits::ROUND_BYTES_MAX.min(self.bytes_max) - FRAME_HEAD_BYTES;
        let begin_there = table.iter().filter(|(_, group)| group.log.oldest_segment() == Some(oldest));
        let (movable, blocked): (Vec<_>, Vec<_>) = begin_there.partition(|(_, group)| can_move(group));
        let sizes = || movable.iter().map(|(_, group)| group.log.bytes());
        self.blocked = blocked.into_iter().map(|(id, _)| id).collect();
        if sizes().any(|bytes| bytes > self.frame_max) || sizes().sum::<usize>() > self.bytes_max {
            mark(Mark::LogTooLargeToMove);
            self.large = self.largest(&movable);
            return self.blocked.clear();
        }
        let (mut logs, mut room) = (Vec::new(), self.frame_max);
        for (id, group) in movable.into_iter().filter(|_| self.blocked.is_empty()) {
            if let Some(left) = room.checked_sub(group.log.bytes()) {
                room = left;
                logs.push(MovingLog::of(id, group));
            }
        }
        if !logs.is_empty() {
            self.step = Step::Read(logs);
        }
    }

    fn largest(&self, logs: &[(GroupId, &Group)]) -> Vec<GroupId> {
        // `__meta` has no archive, so it comes last.
        let mut logs: BinaryHeap<_> =
            logs.iter().map(|(id, group)| (*id != GroupId::META, group.log.bytes(), *id)).collect();
        let mut left: usize = logs.iter().map(|(_, bytes, _)| bytes).sum();
        let mut largest = Vec::new();
        while let Some((_, bytes, id)) = logs.pop()
            && largest.len() < LARGE_LOGS_MAX
            && (largest.is_empty() || bytes > self.frame_max || left > self.bytes_max)
        {
            left -= bytes;
            largest.push(id);
        }
        largest
    }

    /// The next entries to be read, if none are being read: group, first and last.
    pub(crate) fn next_read(&mut self, table: &Table) -> Option<(GroupId, u64, u64)> {
        let frame_max = self.frame_max;
        let Step::Read(logs) = &mut self.step else { return None };
        let missing = |logs: &[MovingLog]| logs.iter().find_map(|log| Some((log.group, log.missing()?)));
        let mut next = missing(logs);
        if next.is_none() {
            logs.retain_mut(|log| log.follow(table));
            if logs.iter().map(MovingLog::bytes).sum::<usize>() > frame_max {
                logs.clear();
            }
            next = missing(logs);
        }
        let (group, (first, last)) = next?;
        self.step = Step::Reading(std::mem::take(logs));
        Some((group, first, last))
    }

    /// Takes what was read. A log of which nothing could be read is left out.
    pub(crate) fn read(&mut self, entries: Vec<Entry>) {
        let Step::Reading(logs) = &mut self.step else { return };
        let mut logs = std::mem::take(logs);
        if let Some(at) = logs.iter().position(|log| log.missing().is_some()) {
            if entries.is_empty() {
                logs.remove(at);
            } else {
                logs[at].entries.extend(entries);
            }
        }
        self.step = Step::Read(logs);
    }

    /// The logs that can be written now, once [`Relocation::next_read`] has nothing more to read. Those of `busy` groups are
    /// left out; if there are no others, they wait.
    pub(crate) fn take_read(&mut self, busy: impl Iterator<Item = GroupId>) -> Option<Vec<MovingLog>> {
        let Step::Read(logs) = &mut self.step else { return None };
        if logs.is_empty() {
            mark(Mark::LogChangedBeforeItMoved);
            self.end();
            return None;
        }
        let busy: BTreeSet<GroupId> = busy.collect();
        if logs.iter().all(|log| busy.contains(&log.group)) {
            return None;
        }
        logs.retain(|log| !busy.contains(&log.group));
        let logs = std::mem::take(logs);
        self.step = Step::Writing;
        Some(logs)
    }

    /// There is no place for them yet.
    pub(crate) fn put_back(&mut self, logs: Vec<MovingLog>) {
        if logs.is_empty() {
            return self.end();
        }
        self.step = Step::Read(logs);
    }

    /// They have moved, or there is nothing left to move: the next look begins anew.
    pub(crate) fn end(&mut self) {
        self.step = Step::Idle;
        self.looked = None;
    }
}

/// Bytes of the frame that carries these logs.
pub(crate) fn frame_bytes(logs: &[MovingLog]) -> u64 {
    let bytes = FRAME_HEAD_BYTES + logs.iter().map(MovingLog::bytes).sum::<usize>();
    (bytes as u64).next_multiple_of(BLOCK_BYTES)
}
