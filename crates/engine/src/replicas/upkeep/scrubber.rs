//! Reads everything that the replicas have stored, slowly, again and again.
//!
//! Old records are seldom read, and those of a follower never. Checkpoints and votes are read only at a start, when their damage
//! stops the node. A *tour* visits each group's checkpoint, archive files and entries in the WAL, and then the frames of the WAL.
//! The scrubber only chooses what to read. Any read that finds damage starts its repair in the same way.

use archive::{Bookmark, Flaw};
use base::{GroupId, Millis, Mono};

use super::Context;
use crate::limits::{SCRUB_PIECES_PER_CHECK, SCRUB_REST_CHECKS};
use crate::replicas::partition::Health;

/// The bookmark is saved after so many pieces.
const PIECES_PER_BOOKMARK: u64 = 64;
/// Within its limits, the rest after a tour is so many times as long as the tour. A node with little data then stays idle.
const REST_FACTOR: u64 = 100;
/// An index is rebuilt from a whole file, so the tour waits for so many checks instead of one.
const INDEX_REPAIR_CHECKS: u64 = 6;

#[derive(Clone, Copy)]
pub(crate) struct ScrubberInput {
    pub now: Mono,
    /// All pauses are proportional to this.
    pub check: Millis,
    /// Damage of [`Scrubber::group`] is being repaired.
    pub is_repairing: bool,
}

/// The scrubber reads one such piece at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Piece {
    Checkpoint {
        offset: u64,
    },
    /// The state record of the archive file that begins with this entry.
    State {
        first: u64,
    },
    Entries {
        low: u64,
        high: u64,
    },
    Frames,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScrubberEffect {
    Read(GroupId, Piece),
    Save(Bookmark),
}

/// How the read of a piece has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scrubbed {
    /// The tour continues at this entry, or this offset of the checkpoint. The journal knows its place among the frames.
    ContinueAt(u64),
    /// The checkpoint, state record or WAL needs no further read.
    Finished,
    Repairing(Option<Flaw>),
    Unreadable(Option<Flaw>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Step {
    #[default]
    Starting,
    /// The next tour begins at the bookmark.
    Resting {
        until: Mono,
    },
    Pausing {
        until: Mono,
    },
    Reading {
        piece: Piece,
        next_at: Mono,
    },
    /// The piece is read again once it is repaired, because more may be damaged behind it.
    AwaitingRepair {
        flaw: Option<Flaw>,
        since: Mono,
    },
}

/// How far a tour has come in its present group.
#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Arriving,
    Checkpoint {
        offset: u64,
    },
    Entries {
        /// The tour leaves the group behind this entry. It could never catch up with a busy one.
        through: u64,
        /// The first entry of the last file whose state record was read.
        state_of: u64,
    },
    /// All groups have been visited.
    Frames,
    Done,
}

#[derive(Default)]
struct Tour {
    next: Bookmark,
    stage: Stage,
    /// `None` if the tour has continued that of an earlier process.
    began: Option<Mono>,
    pieces: u64,
}

#[derive(Default)]
pub(crate) struct Scrubber {
    step: Step,
    tour: Tour,
}

impl Scrubber {
    /// The group that the tour is in.
    pub fn group(&self) -> GroupId {
        self.tour.next.group
    }

    /// Chooses the next piece if one is due.
    #[must_use]
    pub fn drive(&mut self, cx: &Context<'_>, input: &ScrubberInput) -> Vec<ScrubberEffect> {
        let ScrubberInput { now, check, is_repairing } = *input;
        let patience = |flaw| Millis(check.0 * if let Some(Flaw::Index(_)) = flaw { INDEX_REPAIR_CHECKS } else { 1 });
        match self.step {
            Step::Starting => {
                self.step = Step::Resting { until: now.plus(check) };
                return Vec::new();
            }
            Step::Resting { until } if until <= now => {
                let next = cx.archive.bookmark();
                self.tour = Tour { next, began: (next == Bookmark::default()).then_some(now), ..Tour::default() };
            }
            Step::Pausing { until } if until <= now => {}
            Step::AwaitingRepair { .. } if !is_repairing => {}
            Step::AwaitingRepair { flaw, since } if since.plus(patience(flaw)) <= now => self.tour.skip(cx, flaw),
            _ => return Vec::new(),
        }
        let Some(piece) = self.tour.next_piece(cx) else {
            let rest = |began| {
                let proportional = now.since(began).0 * REST_FACTOR;
                Millis(proportional.clamp(check.0 * SCRUB_REST_CHECKS.start, check.0 * SCRUB_REST_CHECKS.end))
            };
            self.step = Step::Resting { until: now.plus(self.tour.began.map_or(Millis(0), rest)) };
            return vec![ScrubberEffect::Save(Bookmark::default())];
        };
        let is_small = matches!(piece, Piece::State { .. } | Piece::Checkpoint { offset: 0 });
        let pause = Millis(if is_small { 0 } else { check.0 / SCRUB_PIECES_PER_CHECK });
        self.step = Step::Reading { piece, next_at: now.plus(pause) };
        self.tour.pieces += 1;
        let save = self.tour.pieces.is_multiple_of(PIECES_PER_BOOKMARK).then_some(ScrubberEffect::Save(self.tour.next));
        save.into_iter().chain([ScrubberEffect::Read(self.group(), piece)]).collect()
    }

    pub fn on_read(&mut self, cx: &Context<'_>, outcome: Scrubbed) {
        let Step::Reading { piece, next_at } = self.step else { unreachable!("no piece is being read") };
        self.step = Step::Pausing { until: next_at };
        match (piece, outcome) {
            (Piece::Checkpoint { .. }, Scrubbed::ContinueAt(offset)) => self.tour.stage = Stage::Checkpoint { offset },
            (Piece::Checkpoint { .. }, _) => self.tour.begin_entries(cx),
            (Piece::State { .. }, _) | (Piece::Frames, Scrubbed::ContinueAt(_)) => {}
            (Piece::Frames, _) => self.tour.stage = Stage::Done,
            (Piece::Entries { low, .. }, Scrubbed::ContinueAt(index)) => {
                assert!(index > low, "a read returns at least one entry");
                self.tour.next.index = index;
            }
            (Piece::Entries { .. }, Scrubbed::Repairing(flaw)) => {
                self.step = Step::AwaitingRepair { flaw, since: next_at }
            }
            (Piece::Entries { .. }, Scrubbed::Unreadable(flaw)) => self.tour.skip(cx, flaw),
            (Piece::Entries { .. }, Scrubbed::Finished) => unreachable!("only the tour knows its last entry"),
        }
    }
}

impl Tour {
    fn next_piece(&mut self, cx: &Context<'_>) -> Option<Piece> {
        if !matches!(self.stage, Stage::Frames | Stage::Done) {
            for (id, group) in cx.groups.range(self.next.group..) {
                if *id != self.next.group {
                    self.next = Bookmark { group: *id, index: 0 };
                    self.stage = Stage::Arriving;
                }
                if group.running()
                    && group.as_partition().is_none_or(|it| it.health != Health::Retired)
                    && let Some(piece) = self.next_in_group(cx, group.applied)
                {
                    return Some(piece);
                }
            }
            self.stage = Stage::Frames;
        }
        matches!(self.stage, Stage::Frames).then_some(Piece::Frames)
    }

    fn next_in_group(&mut self, cx: &Context<'_>, applied: u64) -> Option<Piece> {
        let group = self.next.group;
        match self.stage {
            Stage::Arriving if cx.journal.checkpoint_file(group).is_some() => Some(Piece::Checkpoint { offset: 0 }),
            Stage::Arriving => {
                self.begin_entries(cx);
                self.next_in_group(cx, applied)
            }
            Stage::Checkpoint { offset } => Some(Piece::Checkpoint { offset }),
            Stage::Entries { through, state_of } => {
                // Entries may have been deleted meanwhile, and compaction leaves gaps behind its files.
                let file = cx.archive.files(group).iter().find(|file| file.last >= self.next.index);
                let low = self.next.index.max(file.map(|file| file.first).or(cx.journal.first_index(group))?);
                let high = through.min(applied);
                self.next.index = low;
                if low > state_of && file.is_some_and(|file| file.first == low && !file.is_compacted()) {
                    self.stage = Stage::Entries { through, state_of: low };
                    return Some(Piece::State { first: low });
                }
                (low <= high).then_some(Piece::Entries { low, high })
            }
            Stage::Frames | Stage::Done => unreachable!("the tour has left all groups"),
        }
    }

    fn begin_entries(&mut self, cx: &Context<'_>) {
        let through = cx.groups.get(&self.next.group).map_or(0, |group| group.applied);
        self.stage = Stage::Entries { through, state_of: 0 };
    }

    /// Goes on behind the damaged entry, or else behind its file.
    fn skip(&mut self, cx: &Context<'_>, flaw: Option<Flaw>) {
        let at = self.next.index;
        let file = cx.archive.files(self.next.group).iter().find(|file| file.last >= at);
        self.next.index = 1 + match flaw {
            Some(Flaw::Entry(index)) => index.max(at),
            _ => file.map_or(at, |file| file.last),
        };
    }
}
