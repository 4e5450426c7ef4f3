//! Compaction of this node's replicas, one at a time (docs/contribute/design/storage.md).
//!
//! A round has the archiver move the partition's log to the archive, collects the keys of the dirty records, and copies what
//! stays of the archive into a draft. The draft replaces what it was made of, and Raft's log begins behind it. The partition's
//! next checkpoint makes that durable; after a crash before it, the round is done again.
//!
//! This file only moves pieces between the disk and [`Work::Clean`], one at a time.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use archive::{Cuts, Segment};
use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Millis, Mono, Now, Wall};
use bytes::Bytes;
use multiraft::ReplicaProgress;
use stream::topic::{Compaction, Retention};
use stream::{BatchHeader, Cleaning, CleaningPlan, Seek};
use wire::Entry;

use super::compacted::{self, Compacted};
use super::group::{Group, Machine};
use super::journal_io::ReadFor;
use super::spans::Span;
use super::{News, Replicas};
use crate::limits::{COMPACTION_BYTES_PER_MS, COMPACTION_HOLD_MAX, COMPACTION_PIECE_BYTES};
use crate::node::directory::{Peers, node_of};
use crate::work::Piece;
use crate::{Effect, Work};

/// An entry that was asked for and has not come is asked for again after this time.
const ASK_AGAIN: Millis = Millis(5_000);
/// The pause after a round that failed doubles so often.
const DOUBLINGS_MAX: u32 = 6;

/// What is under way.
#[derive(Default)]
pub(crate) struct Cleaner {
    next_check: Option<Mono>,
    /// Partitions that have not been looked at since the last check.
    unchecked: BTreeSet<GroupId>,
    /// Partitions whose last round had no room for all keys: they do not wait for the next check.
    unfinished: BTreeSet<GroupId>,
    /// The partition whose round comes next, and the entry up to which its log moves to the archive for that.
    rolling: Option<(GroupId, u64)>,
    round: Option<Round>,
    /// The throttle: nothing is read before then.
    read_at: Option<Mono>,
    /// Partitions whose last round is in no checkpoint yet, and when an entry was last asked for.
    unsaved: BTreeMap<GroupId, Option<Mono>>,
}

/// Why the compaction of one replica is put off.
#[derive(Default)]
pub(crate) struct Delays {
    /// Since when it waits for a follower that gets no further.
    held_since: Option<Mono>,
    /// The furthest that a follower has come with the compacted records.
    served: u64,
    /// Rounds that failed in a row, and checks that are left out for that.
    failures: u32,
    skips: u32,
}

impl Delays {
    /// A follower asks for the compacted records from this entry on.
    pub fn serves(&mut self, index: u64) {
        if index > self.served {
            (self.served, self.held_since) = (index, None);
        }
    }
}

struct Round {
    group: GroupId,
    /// `None` while it is away with a piece.
    cleaning: Option<Box<Cleaning>>,
    /// Of the read or the piece that is under way.
    token: Option<u64>,
    /// Offset that is read next.
    next: i64,
    /// The last entry that may be replaced. Once the keys are collected: that is.
    through: u64,
    /// Once the keys are collected: the offset behind that entry, ...
    end: Option<i64>,
    /// ... and the partition there.
    state: Bytes,
    /// What was copied and is still dirty.
    dirty: Option<Span>,
}

impl Cleaner {
    /// Whether a round relies on the segments of a group.
    pub fn reads(&self, group: GroupId) -> bool {
        self.round.as_ref().is_some_and(|round| round.group == group)
    }

    /// The round, if it waits for this.
    fn answered(&mut self, token: u64) -> Option<&mut Round> {
        self.round.as_mut().filter(|round| round.token == Some(token))
    }
}

fn compacted_of(entry: &Group) -> Compacted {
    entry.archived.as_ref().and_then(|archived| archived.origin.compacted.clone()).unwrap_or_default()
}

impl Replicas {
    /// Takes the next step, if one can be taken. Partitions are looked at `every` so often.
    pub fn drive_cleaner(&mut self, peers: &Peers, every: Millis, now: Now) {
        // A round is planned with the time that a majority confirms: it removes tombstones by their age.
        let confirmed = self.clocks.confirms(now);
        if self.cleaner.round.is_some() {
            self.continue_round(now);
        } else if let Some((group, through)) = self.cleaner.rolling.filter(|_| confirmed) {
            self.roll(group, through, peers, now);
        }
        if confirmed && self.cleaner.round.is_none() && self.cleaner.rolling.is_none() {
            self.choose_partition(every, now);
        }
        self.save_rounds(now.mono);
    }

    fn config_of(&self, group: GroupId) -> Cow<'_, [(String, String)]> {
        self.metadata.partition_config(group).unwrap_or_default()
    }

    /// Where the compacted segments of a partition end, so that retention can delete them one by one.
    pub(super) fn cuts_of(&self, group: GroupId) -> Cuts {
        let (retention, most) = (Retention::of(&self.config_of(group)), self.config.segment_bytes);
        let bytes = retention.segment_bytes.filter(|_| retention.bytes.is_some()).unwrap_or(most);
        Cuts { bytes: bytes.clamp(most / 64, most), time: retention.ms.map(|ms| ms / 8) }
    }

    fn choose_partition(&mut self, every: Millis, now: Now) {
        if self.cleaner.unchecked.is_empty() && self.cleaner.next_check.is_none_or(|at| at <= now.mono) {
            self.cleaner.next_check = Some(now.mono.plus(every));
            let compacted = self
                .metadata
                .topics
                .values()
                .filter(|topic| Compaction::of(&self.metadata.topic_config(topic)).is_some());
            self.cleaner.unchecked = compacted.flat_map(|topic| topic.partitions.iter().copied()).collect();
        }
        if self.cleaner.unchecked.is_empty() {
            let saved = self.cleaner.unfinished.extract_if(.., |group| !self.archive.has_other_files(*group));
            self.cleaner.unchecked.extend(saved);
        }
        while let Some(group) = self.cleaner.unchecked.pop_first() {
            if let Some(entry) = self.groups.get_mut(&group).filter(|entry| entry.delays.skips > 0) {
                entry.delays.skips -= 1;
                continue;
            }
            let Some((entry, rules)) = self.cleanable(group) else { continue };
            let (compacted, dirty) = (compacted_of(entry), self.is_dirty(group, entry, &rules, now.wall));
            if dirty || compacted.expirable(&rules, now.wall) > compacted.expired_below {
                self.cleaner.rolling = Some((group, if dirty { entry.applied } else { 0 }));
                return;
            }
        }
    }

    /// A replica of a compacted topic with nothing in the way of a round.
    fn cleanable(&self, group: GroupId) -> Option<(&Group, Compaction)> {
        let entry = self.groups.get(&group).filter(|it| it.running() && !it.damaged && it.lost.is_empty())?;
        let busy = self.is_being_replaced(group) || self.archive.has_other_files(group);
        Some((entry, Compaction::of(&self.config_of(group)).filter(|_| !busy)?))
    }

    fn is_dirty(&self, group: GroupId, entry: &Group, rules: &Compaction, wall: Wall) -> bool {
        let Machine::Partition(partition) = &entry.machine else { return false };
        let (start, stable) = (partition.log_start_offset(), partition.last_stable_offset());
        let segments = self.archive.segments(group).iter().filter(|segment| segment.last <= entry.archived_through());
        let copied = compacted_of(entry).dirty;
        let compacted: u64 = segments.clone().filter(|it| it.is_compacted()).map(|it| it.batch_bytes).sum();
        let archived = segments.filter(|it| !it.is_compacted() && it.batch_bytes > 0).map(Span::of);
        let spans = copied.into_iter().chain(archived).chain(entry.spans.iter().copied());
        let dirty: Vec<Span> =
            spans.filter(|it| it.next_offset > start && it.base_offset.max(start) < stable).collect();
        let clean_bytes = compacted.saturating_sub(copied.map_or(0, |span| span.bytes));
        compacted::is_due(rules, &dirty, clean_bytes, self.config.segment_bytes, wall)
    }

    /// Waits for the archiver. `through` is 0 if the round is only for tombstones and markers that have expired.
    fn roll(&mut self, group: GroupId, through: u64, peers: &Peers, now: Now) {
        if self.archiver.works_on(group) {
            return;
        }
        let left = self.cleanable(group).is_some_and(|(entry, _)| entry.archived_through() < through);
        if left && !self.archiver.waits(now.mono) {
            return self.archiver.want(group);
        }
        self.cleaner.rolling = None;
        let compactable = self.last_compactable_segment(group, peers, now.mono);
        self.cleaner.round = compactable.and_then(|last| self.plan_round(group, &last, through > 0, now.wall));
        self.continue_round(now);
    }

    /// The last segment that every reachable follower has completely. A follower that lacks a compacted entry would
    /// have to fetch the whole partition again.
    fn last_compactable_segment(&mut self, group: GroupId, peers: &Peers, now: Mono) -> Option<Segment> {
        let reachable = |of: &&ReplicaProgress| {
            node_of(&self.metadata, peers, group, of.replica).is_some_and(|node| peers.reachable(node, now))
        };
        let matched = self.raft.status(group)?.progress.iter().filter(reachable).map(|of| of.matched).min();
        let (segments, delays) = (self.archive.segments(group), &mut self.groups.get_mut(&group)?.delays);
        let next = segments.iter().find(|it| !it.is_compacted() && it.batch_bytes > 0).or(segments.last())?;
        let matched = matched.unwrap_or(u64::MAX);
        if matched >= next.last {
            delays.held_since = None;
            return segments.iter().rfind(|segment| segment.last <= matched).cloned();
        }
        mark(Mark::CompactionHeldBack);
        let overdue = now.since(*delays.held_since.get_or_insert(now)) >= COMPACTION_HOLD_MAX;
        segments.last().filter(|_| overdue).cloned()
    }

    fn plan_round(&self, group: GroupId, last: &Segment, dirty: bool, wall: Wall) -> Option<Round> {
        let (entry, rules) = self.cleanable(group)?;
        let Machine::Partition(partition) = &entry.machine else { return None };
        let (compacted, start) = (compacted_of(entry), partition.log_start_offset());
        let dirty_from = compacted.dirty_from.max(start);
        let stable = if planted(Plant::CompactionPassesUndecided) { i64::MAX } else { partition.last_stable_offset() };
        let cleaning = Some(Box::new(Cleaning::new(CleaningPlan {
            start,
            expired_below: compacted.expirable(&rules, wall),
            dirty_from,
            limit: if dirty { stable.min(last.next_offset) } else { dirty_from },
            timestamp_max: compacted::timestamp_max(&rules, wall),
            keys_max: self.config.compaction_keys_max,
            transactions: partition.transaction_index(),
        })));
        let (through, state) = (last.last, Bytes::new());
        Some(Round { group, cleaning, token: None, next: dirty_from, through, end: None, state, dirty: None })
    }

    fn continue_round(&mut self, now: Now) {
        let Some(round) = self.cleaner.round.as_mut().filter(|round| round.token.is_none()) else { return };
        let group = round.group;
        match (round.end, self.archive.draft_is_durable(group)) {
            (None, _) if round.cleaning.as_ref().is_some_and(|cleaning| cleaning.is_collecting()) => {}
            (None, _) => return self.begin_copying(group),
            (Some(_), None) => return self.round_failed("the disk has no room for the records that stay"),
            (Some(end), Some(true)) if round.next < end => {}
            // A job of the archiver has a copy of what is about to change.
            (Some(_), Some(true)) if !self.archiver.works_on(group) => return self.end_round(group, now.wall),
            (Some(_), Some(_)) => return,
        }
        if self.cleaner.read_at.is_some_and(|at| now.mono < at) {
            return;
        }
        self.cleaner.read_at = Some(now.mono);
        let token = self.reads.begin(ReadFor::Cleaner(group));
        round.token = Some(token);
        let bytes_max = COMPACTION_PIECE_BYTES.min(self.config.segment_bytes / 16) as usize;
        let seek = Some(Seek::Offset(round.next));
        self.archive.read(token, archive::Range { group, low: 0, high: round.through, seek, bytes_max });
    }

    /// The keys are collected: segments are replaced up to the one in which that ended.
    fn begin_copying(&mut self, group: GroupId) {
        let cuts = self.cuts_of(group);
        let (Some(round), Some(entry)) = (&mut self.cleaner.round, self.groups.get(&group)) else { return };
        let (Some(cleaning), Some(archived)) = (&round.cleaning, &entry.archived) else { return };
        let (plan, below) = (cleaning.plan(), cleaning.below());
        let changes = below > plan.dirty_from || plan.expired_below > compacted_of(entry).expired_below;
        let taken = |it: &&Segment| {
            it.last <= round.through && (it.is_compacted() || it.base_offset < below || it.batch_bytes == 0)
        };
        let last = self.archive.segments(group).iter().take_while(taken).last();
        let Some(last) = last.filter(|last| changes && last.next_offset > plan.start) else {
            return self.stop_cleaning(group);
        };
        round.through = last.last.max(archived.origin.meta.index);
        (round.next, round.end) = (plan.start, Some(last.next_offset));
        self.archive.begin_draft(group, entry.replica, plan.start, cuts);
        if round.through == archived.meta.index {
            round.state = archived.snapshot();
        } else {
            let token = self.reads.begin(ReadFor::Cleaner(group));
            round.token = Some(token);
            self.archive.read_state(token, group, round.through + 1);
        }
    }

    /// The partition behind the last entry that is replaced.
    pub(super) fn round_state_was_read(&mut self, token: u64, state: Bytes) {
        if let Some(round) = self.cleaner.answered(token) {
            (round.state, round.token) = (state, None);
        }
    }

    /// The next piece was read, or could not be.
    pub(super) fn piece_was_read(&mut self, token: u64, entries: Option<Vec<Entry>>) {
        let Some(round) = self.cleaner.answered(token) else { return };
        let (Some(mut entries), Some(cleaning)) = (entries, round.cleaning.take()) else {
            return self.round_failed("its archive cannot be read");
        };
        entries.retain(|entry| entry.kind == wire::EntryKind::Batch);
        let Some(last) = entries.last().and_then(|last| BatchHeader::read(&last.data).ok()) else {
            return self.round_failed("its archive does not hold what its index says");
        };
        round.next = last.last_offset() + 1;
        let bytes: u64 = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let work = Work::Clean { token, piece: Piece { cleaning, entries }, end: round.end };
        self.cleaner.read_at = self.cleaner.read_at.map(|began| began.plus(Millis(bytes / COMPACTION_BYTES_PER_MS)));
        self.tell(News::Effect(Effect::Work(work)));
    }

    /// A piece is back, with the batches that stay.
    pub(super) fn piece_was_cleaned(&mut self, token: u64, piece: Option<Piece>) {
        let Some(round) = self.cleaner.answered(token) else { return };
        let Some(Piece { cleaning, entries }) = piece else {
            return self.round_failed("a batch could not be processed");
        };
        let headers = entries.iter().filter_map(|entry| BatchHeader::read(&entry.data).ok());
        for header in headers.filter(|header| header.last_offset() >= cleaning.below()) {
            let span = Span::of_batch(header.base_offset, header.last_offset(), header.max_timestamp, header.bytes);
            round.dirty = Some(round.dirty.map_or(span, |dirty| dirty.and(span)));
        }
        (round.cleaning, round.token) = (Some(cleaning), None);
        if let Some(end) = round.end {
            self.archive.add_to_draft(round.group, &entries, round.next >= end);
        }
    }

    /// The draft is durable, and is what readers and followers get from now on.
    fn end_round(&mut self, group: GroupId, wall: Wall) {
        if Compaction::of(&self.config_of(group)).is_none() {
            return self.stop_cleaning(group);
        }
        let (Some(round), Some(entry)) = (self.cleaner.round.take(), self.groups.get_mut(&group)) else { return };
        let (Some(cleaning), Some(mut archived)) = (round.cleaning, entry.archived.clone()) else { return };
        let compacted = compacted_of(entry).after(&cleaning, round.dirty, wall);
        if let Some(partition) = entry.partition().filter(|_| !planted(Plant::AbortsOutliveMarkers)) {
            partition.forget_aborted_below(compacted.expired_below);
        }
        entry.delays = Delays { held_since: entry.delays.held_since, ..Delays::default() };
        if let Err(reason) = archived.begin_behind(&round.state, compacted) {
            return self.fatal(format!("the archive of group {group} cannot be read: {reason}"));
        }
        if cleaning.has_passed_over() {
            self.warn(format!(
                "group {group} has a record batch that compaction cannot rewrite, because it is malformed or too large \
                 when uncompressed: it is kept whole, and so are all later tombstones"
            ));
        }
        mark(Mark::PartitionCompacted);
        self.erasure.wanted = true;
        self.archive.adopt_draft(group, round.through);
        self.log_begins(group, *archived);
        self.cleaner.unsaved.insert(group, None);
        self.cleaner.unfinished.extend(cleaning.is_full().then_some(group));
    }

    /// At one index there is one checkpoint. So the next one needs another entry, which an idle partition has to be asked for.
    fn save_rounds(&mut self, now: Mono) {
        self.cleaner.unsaved.retain(|group, _| self.archive.has_replaced(*group));
        for (group, asked) in &mut self.cleaner.unsaved {
            let Some(entry) = self.groups.get(group).filter(|_| !self.archiver.works_on(*group)) else { continue };
            if entry.applied > entry.archived_through() {
                self.archiver.want(*group);
            } else if asked.is_none_or(|at| now.since(at) >= ASK_AGAIN) {
                *asked = Some(now);
                self.news.push(News::EntryWanted(*group));
            }
        }
    }

    fn round_failed(&mut self, reason: &str) {
        let Some(group) = self.cleaner.round.as_ref().map(|round| round.group) else { return };
        if let Some(Group { delays, .. }) = self.groups.get_mut(&group) {
            delays.skips = (1 << delays.failures) - 1;
            delays.failures = (delays.failures + 1).min(DOUBLINGS_MAX);
        }
        self.warn(format!("group {group} is not compacted for now: {reason}"));
        self.stop_cleaning(group);
    }

    /// Gives up the round of a partition, if it has one.
    pub(super) fn stop_cleaning(&mut self, group: GroupId) {
        if self.cleaner.round.take_if(|round| round.group == group).is_some() {
            self.archive.abandon_draft(group);
            // Deletion has waited for it.
            self.archiver.deleted(group);
        }
    }
}
