//! One compaction pass over the archive files of a partition.
//!
//! A record can go only if a later one has its key, so a pass reads twice. It first collects the keys of the dirty records, and
//! then copies the surviving records into a draft, which replaces the old files. Unpacking batches is too slow for the core.
//! The pass therefore only moves pieces between the disk and [`crate::Work::Clean`], one at a time.

use archive::ArchiveFile;
use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Mono, Wall};
use bytes::Bytes;
use stream::topic::Compaction;
use stream::{BatchHeader, Cleaning, CleaningPlan, Seek};
use wire::{Entry, EntryKind};

use super::{CleanerEffect, CleanerInput, compactable};
use crate::limits::COMPACTION_PIECE_BYTES;
use crate::replicas::partition::compacted;
use crate::replicas::partition::spans::Span;
use crate::replicas::reads::ReadFor;
use crate::replicas::upkeep::{Context, StorageOp};
use crate::work::Piece;

pub(super) struct Pass {
    /// The results of a stopped pass may still arrive, so they carry this number.
    pub number: u64,
    pub group: GroupId,
    phase: Phase,
    /// The offset that is read next.
    next_offset: i64,
    /// The last entry that the pass covers.
    through: u64,
    /// The records that were copied and are still dirty.
    dirty: Option<Span>,
}

enum Phase {
    CollectingKeys,
    /// `end` is the offset behind the last entry, and `state` the partition there.
    Copying {
        end: i64,
        state: Bytes,
    },
}

/// A pass waits for one thing at a time. The table of keys travels with each piece, so no step has a second one.
pub(super) enum Step {
    Ready(Box<Cleaning>),
    ReadingState { cleaning: Box<Cleaning>, end: i64 },
    ReadingPiece(Box<Cleaning>),
    Working,
}

#[must_use]
pub(super) enum Next {
    /// The pass takes this step, for which it needs these operations.
    Wait(Step, Vec<StorageOp>),
    Work(Piece),
    Finish(Box<Cleaning>, Wall),
    /// The pass would change nothing, or the topic is no longer compacted.
    Abandon,
    Fail(&'static str),
}

impl Pass {
    /// A pass that ends with the file `last` at the latest.
    pub fn plan(
        cx: &Context<'_>,
        number: u64,
        group: GroupId,
        last: &ArchiveFile,
        is_dirty: bool,
        wall: Wall,
    ) -> Option<(Pass, Step)> {
        let (partition, rules) = compactable(cx, group)?;
        let compacted = partition.compacted();
        let start = partition.start_offset();
        let dirty_from = compacted.dirty_from.max(start);
        let stable =
            if planted(Plant::CompactionPassesUndecided) { i64::MAX } else { partition.state.last_stable_offset() };
        let cleaning = Cleaning::new(CleaningPlan {
            start,
            expired_below: compacted.expirable(&rules, wall),
            dirty_from,
            limit: if is_dirty { stable.min(last.next_offset) } else { dirty_from },
            timestamp_max: compacted::timestamp_max(&rules, wall),
            keys_max: cx.config.compaction_keys_max,
            transactions: partition.state.transaction_index(),
        });
        let pass = Pass {
            number,
            group,
            phase: Phase::CollectingKeys,
            next_offset: dirty_from,
            through: last.last,
            dirty: None,
        };
        Some((pass, Step::Ready(Box::new(cleaning))))
    }

    fn reader(&self) -> ReadFor {
        ReadFor::Cleaner { group: self.group, pass: self.number }
    }

    /// The offset up to which records are copied, once the keys are collected.
    pub fn end(&self) -> Option<i64> {
        if let Phase::Copying { end, .. } = self.phase { Some(end) } else { None }
    }

    /// Takes the next step. A read is allowed from `read_at` on, and sets it.
    pub fn proceed(
        &mut self,
        cx: &Context<'_>,
        cleaning: Box<Cleaning>,
        input: &CleanerInput,
        read_at: &mut Mono,
    ) -> Next {
        let wants_piece = match (&self.phase, cx.archive.draft_is_durable(self.group)) {
            (Phase::CollectingKeys, _) if cleaning.is_collecting() => true,
            (Phase::CollectingKeys, _) => return self.begin_copying(cx, cleaning).unwrap_or(Next::Abandon),
            (_, None) => return Next::Fail("the disk has no room for the records that stay"),
            (_, Some(false)) => false,
            (Phase::Copying { end, .. }, _) if self.next_offset < *end => true,
            // The archiver's job has a copy of the state that is about to change.
            _ if input.archiving.contains(&self.group) => false,
            _ if Compaction::of(&cx.settings(self.group)).is_none() => return Next::Abandon,
            _ => return Next::Finish(cleaning, input.now.wall),
        };
        if !wants_piece || input.now.mono < *read_at {
            return Next::Wait(Step::Ready(cleaning), Vec::new());
        }
        *read_at = input.now.mono;
        let bytes_max = COMPACTION_PIECE_BYTES.min(cx.config.segment_bytes / 16) as usize;
        let seek = Some(Seek::Offset(self.next_offset));
        let range = archive::Range { group: self.group, low: 0, high: self.through, seek, bytes_max };
        Next::Wait(Step::ReadingPiece(cleaning), vec![StorageOp::ReadArchive { reader: self.reader(), range }])
    }

    /// The draft will replace the files up to the one in which collecting ended.
    fn begin_copying(&mut self, cx: &Context<'_>, cleaning: Box<Cleaning>) -> Option<Next> {
        let (group, partition) = cx.partition(self.group)?;
        let archived = partition.archived.as_ref()?;
        let plan = cleaning.plan();
        let below = cleaning.below();
        let changes = below > plan.dirty_from || plan.expired_below > partition.compacted().expired_below;
        let is_replaced = |it: &&ArchiveFile| {
            it.last <= self.through && (it.is_compacted() || it.base_offset < below || it.batch_bytes == 0)
        };
        let last = cx.archive.files(self.group).iter().take_while(is_replaced).last();
        let last = last.filter(|last| changes && last.next_offset > plan.start)?;
        let end = last.next_offset;
        self.through = last.last.max(archived.origin.meta.index);
        self.next_offset = plan.start;
        let draft =
            StorageOp::BeginDraft { replica: group.replica, base_offset: plan.start, cuts: cx.cuts(self.group) };
        if self.through == archived.meta.index {
            self.phase = Phase::Copying { end, state: archived.snapshot() };
            return Some(Next::Wait(Step::Ready(cleaning), vec![draft]));
        }
        let read = StorageOp::ReadState { reader: self.reader(), first: self.through + 1 };
        Some(Next::Wait(Step::ReadingState { cleaning, end }, vec![draft, read]))
    }

    pub fn on_state_read(&mut self, step: Step, state: Bytes) -> Next {
        let Step::ReadingState { cleaning, end } = step else { unreachable!("no state is being read") };
        self.phase = Phase::Copying { end, state };
        Next::Wait(Step::Ready(cleaning), Vec::new())
    }

    pub fn on_piece_read(&mut self, step: Step, mut entries: Vec<Entry>) -> Next {
        let Step::ReadingPiece(cleaning) = step else { unreachable!("no piece is being read") };
        entries.retain(|entry| entry.kind == EntryKind::Batch);
        let Some(last) = entries.last().and_then(|last| BatchHeader::read(&last.data).ok()) else {
            return Next::Fail("its archive does not hold what its index says");
        };
        self.next_offset = last.last_offset() + 1;
        Next::Work(Piece { cleaning, entries })
    }

    /// The piece now has only the surviving records.
    pub fn on_piece_cleaned(&mut self, Piece { cleaning, entries }: Piece) -> Next {
        let headers = entries.iter().filter_map(|entry| BatchHeader::read(&entry.data).ok());
        for header in headers.filter(|header| header.last_offset() >= cleaning.below()) {
            let span = Span::of_batch(header.base_offset, header.last_offset(), header.max_timestamp, header.bytes);
            self.dirty = Some(self.dirty.map_or(span, |dirty| dirty.and(span)));
        }
        let add = self.end().map(|end| StorageOp::AddToDraft { entries, is_last: self.next_offset >= end });
        Next::Wait(Step::Ready(cleaning), Vec::from_iter(add))
    }

    /// Lets readers and followers get the durable draft from now on.
    pub fn finish(&self, cx: &Context<'_>, cleaning: &Cleaning, wall: Wall) -> Vec<CleanerEffect> {
        let group = self.group;
        let Phase::Copying { state, .. } = &self.phase else { unreachable!("a pass finishes after copying") };
        let (_, partition) = cx.partition(group).expect("a pass is stopped before its replica is removed");
        let mut archived = partition.archived.clone().expect("the pass has read archive files");
        let compacted = partition.compacted().after(cleaning, self.dirty, wall);
        let expired_below = compacted.expired_below;
        if let Err(reason) = archived.begin_behind(state, compacted) {
            return vec![CleanerEffect::Fail(format!("the archive of group {group} cannot be read: {reason}"))];
        }
        mark(Mark::PartitionCompacted);
        let mut effects = vec![
            CleanerEffect::Storage(group, StorageOp::AdoptDraft { through: self.through }),
            CleanerEffect::Finished { group, archived, expired_below },
        ];
        if cleaning.has_passed_over() {
            effects.push(CleanerEffect::Warn(format!(
                "group {group} has a record batch that compaction cannot rewrite, because it is malformed or too large \
                 when uncompressed: it is kept whole, and so are all later tombstones"
            )));
        }
        effects
    }
}
