//! Decides which replica of a compacted topic is compacted next (docs/contribute/design/storage.md).
//!
//! A compaction [`Pass`] reads only archive files, so the cleaner first has the archiver move the partition out of the WAL. The
//! result of a pass is served at once, but becomes durable only with the partition's next checkpoint. After a crash before
//! that, the pass is repeated. One pass runs at a time.

mod pass;

use std::collections::{BTreeMap, BTreeSet};

use archive::ArchiveFile;
use base::simulation::{Mark, mark};
use base::{GroupId, Millis, Mono, Now, Wall};
use bytes::Bytes;
use stream::topic::Compaction;
use wire::Entry;

use self::pass::{Next, Pass, Step};
use super::{Context, StorageOp};
use crate::Work;
use crate::limits::{COMPACTION_BYTES_PER_MS, COMPACTION_HOLD_MAX};
use crate::replicas::partition::PartitionReplica;
use crate::replicas::partition::archived::Archived;
use crate::replicas::partition::compacted;
use crate::replicas::partition::pacing::batch_bytes;
use crate::replicas::partition::spans::Span;
use crate::work::Piece;

/// The pause between two requests for an entry.
const ASK_AGAIN: Millis = Millis(5_000);
/// The pause after a failed pass doubles so often.
const DOUBLINGS_MAX: u32 = 6;

pub(crate) struct CleanerInput {
    pub now: Now,
    /// The partitions are checked at this interval.
    pub check: Millis,
    /// A pass removes tombstones by their age, so it is planned only with a time that a majority confirms.
    pub is_clock_confirmed: bool,
    /// The partitions on which the archiver works.
    pub archiving: Vec<GroupId>,
    pub is_archiver_paused: bool,
    /// The last entry of the [upcoming](Cleaner::upcoming) partition that every reachable follower has.
    pub replicated_through: Option<u64>,
}

pub(crate) enum CleanerEffect {
    Storage(GroupId, StorageOp),
    /// The partition's entries have to leave the WAL, or it needs the checkpoint that comes with that.
    Archive(GroupId),
    Work(Work),
    /// An idle partition needs another entry, because there is only one checkpoint for each index.
    AppendEntry(GroupId),
    /// The compacted files have replaced the old ones.
    Finished {
        group: GroupId,
        archived: Box<Archived>,
        expired_below: i64,
    },
    /// The partition's files may be deleted again.
    Abandoned(GroupId),
    Warn(String),
    /// The node must stop.
    Fail(String),
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    /// The archiver moves the dirty entries. There are none if the pass only removes expired tombstones and markers.
    AwaitingArchiver {
        group: GroupId,
        dirty_through: Option<u64>,
    },
    Running(Box<Pass>, Step),
}

/// Lagging followers and failed passes put off the compaction of a replica.
#[derive(Default)]
struct Delays {
    /// The replica has waited since then for a follower that makes no progress.
    held_since: Option<Mono>,
    /// The furthest that a follower has come with the compacted records.
    served: u64,
    /// The passes that failed in a row.
    failures: u32,
    /// The checks that are left out because of them.
    skips: u32,
}

#[derive(Default)]
pub(crate) struct Cleaner {
    state: State,
    passes_begun: u64,
    next_check: Mono,
    /// The partitions that the current check has yet to visit.
    unchecked: BTreeSet<GroupId>,
    /// The partitions whose last pass had no room for all keys. They do not wait for the next check.
    unfinished: BTreeSet<GroupId>,
    /// The throttle allows the next read then.
    read_at: Mono,
    /// The partitions whose last pass is in no checkpoint yet, and when an entry was last requested.
    unsaved: BTreeMap<GroupId, Option<Mono>>,
    delays: BTreeMap<GroupId, Delays>,
}

impl Cleaner {
    /// The partition whose archive files a pass relies on.
    pub fn compacting(&self) -> Option<GroupId> {
        if let State::Running(pass, _) = &self.state { Some(pass.group) } else { None }
    }

    /// The partition whose pass is about to begin.
    pub fn upcoming(&self) -> Option<GroupId> {
        if let State::AwaitingArchiver { group, .. } = self.state { Some(group) } else { None }
    }

    /// A follower has asked for the compacted records from this entry on.
    pub fn on_records_served(&mut self, group: GroupId, index: u64) {
        let delays = self.delays.entry(group).or_default();
        if index > delays.served {
            delays.served = index;
            delays.held_since = None;
        }
    }

    pub fn drive(&mut self, cx: &Context<'_>, input: &CleanerInput) -> Vec<CleanerEffect> {
        let mut effects = Vec::new();
        if let State::AwaitingArchiver { group, dirty_through } = self.state
            && input.is_clock_confirmed
            && !input.archiving.contains(&group)
        {
            let is_in_wal = compactable(cx, group).is_some_and(|(it, _)| Some(it.archived_through()) < dirty_through);
            if is_in_wal && !input.is_archiver_paused {
                effects.push(CleanerEffect::Archive(group));
            } else {
                self.state = self.plan(cx, group, dirty_through.is_some(), input).unwrap_or_default();
            }
        }
        match std::mem::take(&mut self.state) {
            State::Running(mut pass, Step::Ready(cleaning)) => {
                let next = pass.proceed(cx, cleaning, input, &mut self.read_at);
                effects.extend(self.settle(cx, pass, next));
                if self.compacting().is_none() {
                    // The context does not show the end of the pass yet.
                    return effects;
                }
            }
            other => self.state = other,
        }
        if input.is_clock_confirmed && matches!(self.state, State::Idle) {
            self.state = self.choose(cx, input);
        }
        self.save_passes(cx, input, &mut effects);
        effects
    }

    fn choose(&mut self, cx: &Context<'_>, input: &CleanerInput) -> State {
        if self.unchecked.is_empty() && self.next_check <= input.now.mono {
            self.next_check = input.now.mono.plus(input.check);
            let topics =
                cx.metadata.topics.values().filter(|it| Compaction::of(&cx.metadata.topic_config(it)).is_some());
            self.unchecked = topics.flat_map(|topic| topic.partitions.iter().copied()).collect();
        }
        if self.unchecked.is_empty() {
            self.unchecked.extend(self.unfinished.extract_if(.., |group| !cx.archive.has_other_files(*group)));
        }
        while let Some(group) = self.unchecked.pop_first() {
            if let Some(delays) = self.delays.get_mut(&group).filter(|delays| delays.skips > 0) {
                delays.skips -= 1;
                continue;
            }
            let Some((partition, rules)) = compactable(cx, group) else { continue };
            let compacted = partition.compacted();
            let is_dirty = is_dirty(cx, group, partition, &rules, input.now.wall);
            if is_dirty || compacted.expirable(&rules, input.now.wall) > compacted.expired_below {
                return State::AwaitingArchiver { group, dirty_through: is_dirty.then(|| cx.groups[&group].applied) };
            }
        }
        State::Idle
    }

    fn plan(&mut self, cx: &Context<'_>, group: GroupId, is_dirty: bool, input: &CleanerInput) -> Option<State> {
        let replicated = input.replicated_through?;
        let last =
            self.delays.entry(group).or_default().last_file(cx.archive.files(group), replicated, input.now.mono)?;
        let (pass, step) = Pass::plan(cx, self.passes_begun, group, last, is_dirty, input.now.wall)?;
        self.passes_begun += 1;
        Some(State::Running(Box::new(pass), step))
    }

    pub fn on_state_read(&mut self, cx: &Context<'_>, number: u64, state: Bytes) -> Vec<CleanerEffect> {
        let Some((mut pass, step)) = self.take_pass(number) else { return Vec::new() };
        let next = pass.on_state_read(step, state);
        self.settle(cx, pass, next)
    }

    /// `None`: the read has failed.
    pub fn on_piece_read(&mut self, cx: &Context<'_>, number: u64, entries: Option<Vec<Entry>>) -> Vec<CleanerEffect> {
        let Some((mut pass, step)) = self.take_pass(number) else { return Vec::new() };
        let Some(entries) = entries else { return self.settle(cx, pass, Next::Fail("its archive cannot be read")) };
        self.read_at = self.read_at.plus(Millis(batch_bytes(&entries) / COMPACTION_BYTES_PER_MS));
        let next = pass.on_piece_read(step, entries);
        self.settle(cx, pass, next)
    }

    pub fn on_piece_cleaned(&mut self, cx: &Context<'_>, number: u64, piece: Option<Piece>) -> Vec<CleanerEffect> {
        let Some((mut pass, step)) = self.take_pass(number) else { return Vec::new() };
        assert!(matches!(step, Step::Working), "only a piece that was handed out comes back");
        let next = piece.map_or(Next::Fail("a batch could not be processed"), |piece| pass.on_piece_cleaned(piece));
        self.settle(cx, pass, next)
    }

    fn take_pass(&mut self, number: u64) -> Option<(Box<Pass>, Step)> {
        match std::mem::take(&mut self.state) {
            State::Running(pass, step) if pass.number == number => Some((pass, step)),
            other => {
                self.state = other;
                None
            }
        }
    }

    fn settle(&mut self, cx: &Context<'_>, pass: Box<Pass>, next: Next) -> Vec<CleanerEffect> {
        let group = pass.group;
        match next {
            Next::Wait(step, ops) => {
                self.state = State::Running(pass, step);
                ops.into_iter().map(|op| CleanerEffect::Storage(group, op)).collect()
            }
            Next::Work(piece) => {
                let work = Work::Clean { token: pass.number, piece, end: pass.end() };
                self.state = State::Running(pass, Step::Working);
                vec![CleanerEffect::Work(work)]
            }
            Next::Finish(cleaning, wall) => {
                let delays = self.delays.entry(group).or_default();
                *delays = Delays { held_since: delays.held_since, ..Delays::default() };
                self.unsaved.insert(group, None);
                self.unfinished.extend(cleaning.is_full().then_some(group));
                pass.finish(cx, &cleaning, wall)
            }
            Next::Abandon => abandon(group),
            Next::Fail(reason) => {
                self.delays.entry(group).or_default().on_failure();
                let mut effects = abandon(group);
                effects.push(CleanerEffect::Warn(format!("group {group} is not compacted for now: {reason}")));
                effects
            }
        }
    }

    fn save_passes(&mut self, cx: &Context<'_>, input: &CleanerInput, effects: &mut Vec<CleanerEffect>) {
        self.unsaved.retain(|id, _| cx.archive.has_replaced(*id));
        for (id, asked) in &mut self.unsaved {
            let Some((group, partition)) = cx.partition(*id).filter(|_| !input.archiving.contains(id)) else {
                continue;
            };
            if group.applied > partition.archived_through() {
                effects.push(CleanerEffect::Archive(*id));
            } else if asked.is_none_or(|at| input.now.mono.since(at) >= ASK_AGAIN) {
                *asked = Some(input.now.mono);
                effects.push(CleanerEffect::AppendEntry(*id));
            }
        }
    }

    /// Gives up the pass of a partition, if it has one.
    pub fn stop(&mut self, group: GroupId) -> Vec<CleanerEffect> {
        if self.compacting() != Some(group) {
            return Vec::new();
        }
        self.state = State::Idle;
        abandon(group)
    }

    /// The same for a replica that is being removed.
    pub fn forget(&mut self, group: GroupId) -> Vec<CleanerEffect> {
        self.delays.remove(&group);
        self.stop(group)
    }
}

impl Delays {
    /// The last file that may be compacted. A follower that lacks a compacted entry has to fetch the whole partition again, so
    /// a pass stays behind the followers unless they make no progress.
    fn last_file<'a>(&mut self, files: &'a [ArchiveFile], replicated: u64, now: Mono) -> Option<&'a ArchiveFile> {
        let next = files.iter().find(|it| !it.is_compacted() && it.batch_bytes > 0).or(files.last())?;
        if replicated >= next.last {
            self.held_since = None;
            return files.iter().rfind(|file| file.last <= replicated);
        }
        mark(Mark::CompactionHeldBack);
        let is_overdue = now.since(*self.held_since.get_or_insert(now)) >= COMPACTION_HOLD_MAX;
        files.last().filter(|_| is_overdue)
    }

    fn on_failure(&mut self) {
        self.skips = (1 << self.failures) - 1;
        self.failures = (self.failures + 1).min(DOUBLINGS_MAX);
    }
}

fn abandon(group: GroupId) -> Vec<CleanerEffect> {
    vec![CleanerEffect::Storage(group, StorageOp::AbandonDraft), CleanerEffect::Abandoned(group)]
}

/// A replica of a compacted topic with nothing in the way of a pass.
fn compactable<'a>(cx: &Context<'a>, group: GroupId) -> Option<(&'a PartitionReplica, Compaction)> {
    let (_, partition) = cx.archivable(group).filter(|(_, it)| !it.health.is_repairing())?;
    if !partition.lost.is_empty() || cx.pulls.is_replacing(group) || cx.archive.has_other_files(group) {
        return None;
    }
    Some((partition, Compaction::of(&cx.settings(group))?))
}

fn is_dirty(cx: &Context<'_>, group: GroupId, partition: &PartitionReplica, rules: &Compaction, wall: Wall) -> bool {
    let start = partition.start_offset();
    let stable = partition.state.last_stable_offset();
    let files = cx.archive.files(group).iter().filter(|file| file.last <= partition.archived_through());
    let copied = partition.compacted().dirty;
    let compacted: u64 = files.clone().filter(|it| it.is_compacted()).map(|it| it.batch_bytes).sum();
    let archived = files.filter(|it| !it.is_compacted() && it.batch_bytes > 0).map(Span::of);
    let spans = copied.into_iter().chain(archived).chain(partition.spans.iter().copied());
    let dirty: Vec<Span> = spans.filter(|it| it.next_offset > start && it.base_offset.max(start) < stable).collect();
    let clean_bytes = compacted.saturating_sub(copied.map_or(0, |span| span.bytes));
    compacted::is_due(rules, &dirty, clean_bytes, cx.config.segment_bytes, wall)
}
