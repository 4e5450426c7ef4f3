//! Reads the entries of all partitions slowly, again and again.
//!
//! Old records are seldom read, and those of a follower never. Their damage would otherwise stay unnoticed until the other
//! copies are gone too. The scrubber only reads: whoever finds damage starts its repair in the same way.

use archive::{Bookmark, Flaw};
use base::{ClusterVersion, GroupId, Millis, Mono};

use super::Context;
use crate::limits::{SCRUB_PIECE_BYTES, SCRUB_PIECES_PER_CHECK, SCRUB_REST_CHECKS};
use crate::replicas::journal_io::ReadFor;
use crate::replicas::partition::Health;

/// The bookmark is saved after so many pieces.
const PIECES_PER_BOOKMARK: u64 = 64;
/// Within its limits, the rest after a tour is so many times as long as the tour. A node with little data then stays idle.
const REST_FACTOR: u64 = 100;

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
        token: u64,
        next_at: Mono,
    },
    /// The piece is read again once it is repaired, because more may be damaged behind it.
    AwaitingRepair {
        flaw: Option<Flaw>,
        until: Mono,
    },
}

/// How the read of a piece has ended.
#[derive(Clone, Copy)]
pub(crate) enum Scrubbed {
    SoundThrough(u64),
    Repairing(Option<Flaw>),
    Unreadable(Option<Flaw>),
}

#[derive(Default)]
pub(crate) struct Scrubber {
    step: Step,
    next: Bookmark,
    /// The tour leaves the partition behind this entry. It could never catch up with a busy one.
    through: Option<u64>,
    /// `None` if the tour has continued that of an earlier process.
    began: Option<Mono>,
    pieces: u64,
}

impl Scrubber {
    /// Reads the next piece if it is due. All pauses are proportional to `check`.
    pub fn drive(&mut self, cx: &mut Context<'_>, check: Millis, now: Mono) {
        let is_repairing = || cx.partition(self.next.group).is_some_and(|(_, it)| it.health.is_repairing());
        match self.step {
            Step::Starting => return self.step = Step::Resting { until: now.plus(check) },
            Step::Resting { until } if until <= now => {
                self.next = cx.archive.bookmark();
                self.began = (self.next == Bookmark::default()).then_some(now);
                self.pieces = 0;
            }
            Step::Pausing { until } if until <= now => {}
            Step::AwaitingRepair { .. } if !is_repairing() => {}
            Step::AwaitingRepair { flaw, until } if until <= now => self.skip(cx, flaw),
            _ => return,
        }
        self.step = match self.seek(cx) {
            Some(through) => {
                let next_at = now.plus(Millis(check.0 / SCRUB_PIECES_PER_CHECK));
                Step::Reading { token: self.read(cx, through), next_at }
            }
            None => {
                save(cx, Bookmark::default());
                let rest = |began| {
                    let proportional = now.since(began).0 * REST_FACTOR;
                    Millis(proportional.clamp(check.0 * SCRUB_REST_CHECKS.start, check.0 * SCRUB_REST_CHECKS.end))
                };
                Step::Resting { until: now.plus(self.began.map_or(Millis(0), rest)) }
            }
        };
    }

    /// Moves on to the next entry that is stored, and returns the last one of its partition.
    fn seek(&mut self, cx: &Context<'_>) -> Option<u64> {
        for (id, group) in cx.groups.range(self.next.group..) {
            if *id != self.next.group {
                self.next = Bookmark { group: *id, index: 0 };
                self.through = None;
            }
            let first = cx.archive.files(*id).first().map(|file| file.first).or(cx.journal.first_index(*id));
            let is_readable = group.running() && group.as_partition().is_some_and(|it| it.health != Health::Retired);
            let Some(first) = first.filter(|_| is_readable) else { continue };
            self.next.index = self.next.index.max(first);
            // Compaction may have left a gap behind its files.
            if let Some(file) = cx.archive.files(*id).iter().find(|file| file.last >= self.next.index) {
                self.next.index = self.next.index.max(file.first);
            } else {
                self.next.index = self.next.index.max(cx.journal.first_index(*id).unwrap_or(0));
            }
            let through = (*self.through.get_or_insert(group.applied)).min(group.applied);
            if self.next.index <= through {
                return Some(through);
            }
        }
        self.through = None;
        None
    }

    fn read(&mut self, cx: &mut Context<'_>, through: u64) -> u64 {
        self.pieces += 1;
        if self.pieces.is_multiple_of(PIECES_PER_BOOKMARK) {
            save(cx, self.next);
        }
        let Bookmark { group, index } = self.next;
        cx.archive.uncache_index(group, index);
        let token = cx.reads.begin(ReadFor::Scrubber(group));
        cx.read(token, archive::Range { group, low: index, high: through, seek: None, bytes_max: SCRUB_PIECE_BYTES });
        token
    }

    pub fn on_read(&mut self, cx: &Context<'_>, read: u64, group: GroupId, outcome: Scrubbed) {
        let Step::Reading { token, next_at } = self.step else { unreachable!("no piece is being read") };
        assert_eq!((token, self.next.group), (read, group), "one piece is read at a time");
        self.step = Step::Pausing { until: next_at };
        match outcome {
            Scrubbed::SoundThrough(index) => self.next.index = index + 1,
            Scrubbed::Repairing(flaw) => {
                self.step = Step::AwaitingRepair { flaw, until: next_at.plus(cx.config.retention_check) }
            }
            Scrubbed::Unreadable(flaw) => self.skip(cx, flaw),
        }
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

fn save(cx: &mut Context<'_>, bookmark: Bookmark) {
    if cx.metadata.cluster_version >= ClusterVersion::V5 && cx.archive.bookmark() != bookmark {
        cx.archive.save_bookmark(bookmark);
    }
}
