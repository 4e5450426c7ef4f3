//! Fills one frame from the queue.
//!
//! A frame counts whole or not at all, so the records of its write batches can be reordered. Hard states come first, and then the
//! entries of each group together. That makes runs longer, and leaves nothing between them that trimming would have to erase.

use std::ops::Range;

use base::limits;
use base::simulation::{Mark, mark_if};
use bytes::Bytes;

use super::{Effect, Open};
use crate::framing::{About, FRAME_HEAD_BYTES, FrameBuilder, Kind, RECORD_HEAD_BYTES};
use crate::queue::{Draft, Item, Queue};

pub(super) struct FrameFiller {
    builder: FrameBuilder,
    effects: Vec<Effect>,
    open: Open,
    /// Bytes left in the segment.
    room: usize,
    /// The records that have yet to be ordered, their bytes at most, and the write batches that they complete.
    drafts: Vec<Draft>,
    draft_bytes: usize,
    completed: Range<u64>,
}

impl FrameFiller {
    pub fn new(open: Open, first_lsn: u64) -> FrameFiller {
        FrameFiller {
            builder: FrameBuilder::new(open.sequence, first_lsn),
            effects: Vec::new(),
            open,
            room: usize::try_from(open.bytes - open.offset).unwrap_or(usize::MAX),
            drafts: Vec::new(),
            draft_bytes: 0,
            completed: 0..0,
        }
    }

    pub fn finish(mut self) -> (FrameBuilder, Vec<Effect>) {
        self.push_drafts();
        (self.builder, self.effects)
    }

    /// Takes what fits. `false`: the next thing needs a new segment.
    pub fn fill(&mut self, queue: &mut Queue) -> bool {
        while let Some(order) = queue.next_writable() {
            let item = queue.get_mut(order).expect("it was just found");
            let taken = match item {
                Item::WriteBatch(write_batch) if self.fits(write_batch.bytes()) => {
                    let all = write_batch.take_part(usize::MAX);
                    self.gather(all);
                    true
                }
                Item::WriteBatch(_) if !self.is_empty() => return true,
                Item::WriteBatch(write_batch) => {
                    let whole = FRAME_HEAD_BYTES + write_batch.bytes() <= limits::ROUND_BYTES_MAX;
                    let front = write_batch.front_bytes();
                    let max = limits::ROUND_BYTES_MAX.max(FRAME_HEAD_BYTES + front).min(self.room);
                    let part = match max.checked_sub(FRAME_HEAD_BYTES) {
                        Some(room) if !whole || self.open.fresh => write_batch.take_part(room),
                        _ => Vec::new(),
                    };
                    let nothing = part.is_empty();
                    assert!(!(nothing && self.open.fresh), "an entry of {front} bytes does not fit into a segment");
                    mark_if(Mark::RoundCutInTwo, || !nothing);
                    self.gather(part);
                    return !nothing;
                }
                Item::Checkpoint(draft) => {
                    let payload = wire::encode(&draft.position);
                    let meta = &draft.position.meta;
                    let about =
                        About { kind: Kind::Checkpoint, group: draft.group, index: meta.index, term: meta.term };
                    self.push_record(about, &payload)
                }
                Item::Remove(group) => {
                    let about = About { kind: Kind::Removed, group: *group, index: 0, term: 0 };
                    self.push_record(about, &Bytes::new())
                }
            };
            if !taken {
                let full = self.is_empty();
                assert!(!(full && self.open.fresh), "a checkpoint's position does not fit into a segment");
                return !full;
            }
            match queue.take(order).expect("it was just there") {
                Item::WriteBatch(write_batch) => {
                    let first = if self.completed.is_empty() { write_batch.number } else { self.completed.start };
                    self.completed = first..write_batch.number + 1;
                }
                Item::Checkpoint(draft) => self.effects.push(Effect::Checkpoint { order, draft }),
                Item::Remove(group) => self.effects.push(Effect::Removed { order, group }),
            }
        }
        true
    }

    /// A write batch without records adds nothing to the builder, but the frame has to be written to report that write
    /// batch.
    fn is_empty(&self) -> bool {
        self.builder.is_empty() && self.effects.is_empty() && self.completed.is_empty()
    }

    fn fits(&self, bytes: usize) -> bool {
        self.builder.bytes() + self.draft_bytes + bytes <= limits::ROUND_BYTES_MAX.min(self.room)
    }

    fn push_record(&mut self, about: About, payload: &Bytes) -> bool {
        self.push_drafts();
        let fits = self.fits(RECORD_HEAD_BYTES + payload.len());
        if fits {
            self.builder.push(about, payload);
        }
        fits
    }

    fn gather(&mut self, drafts: Vec<Draft>) {
        self.draft_bytes += drafts.iter().map(Draft::bytes).sum::<usize>();
        if self.drafts.is_empty() {
            self.drafts = drafts;
        } else {
            self.drafts.extend(drafts);
        }
    }

    fn push_drafts(&mut self) {
        self.draft_bytes = 0;
        self.drafts.sort_by_key(|draft| (matches!(draft, Draft::Entry { .. }), draft.group()));
        for draft in self.drafts.drain(..) {
            match draft {
                Draft::HardState { group, hard_state } => {
                    let (index, term) = (hard_state.commit, hard_state.term);
                    let about = About { kind: Kind::HardState, group, index, term };
                    self.builder.push(about, &wire::encode(&hard_state));
                    self.effects.push(Effect::HardState { group, hard_state });
                }
                Draft::Entry { group, entry, ordinal } => {
                    let (index, term) = (entry.index, entry.term);
                    let about = About { kind: Kind::Entry(entry.kind), group, index, term };
                    let at = self.builder.push(about, &entry.data);
                    let place = self.open.place(at, entry.data.len());
                    self.effects.push(Effect::Entry { group, index, term, place, ordinal });
                }
            }
        }
        self.effects.extend(std::mem::take(&mut self.completed).map(Effect::WriteBatch));
    }
}
