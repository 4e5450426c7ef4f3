//! The archiver should not have to read back entries that it only indexes or deletes. So a partition holds the outlines
//! of its latest entries in memory.

use std::collections::VecDeque;

use archive::Outline;
use wire::{Entry, EntryKind};

/// A partition with large batches keeps its outlines through small entries worth this many bytes.
const CREDIT_MAX: u64 = 1 << 20;

#[derive(Default)]
pub(crate) struct Outlines {
    /// They have consecutive indexes.
    entries: VecDeque<Outline>,
    /// The bytes by which the latest batches were larger than they had to be.
    credit: u64,
}

impl Outlines {
    /// Takes the next applied entry. Forgets all when they have less than `bytes_min` on average, because their outlines
    /// would then take too much memory.
    pub fn push(&mut self, entry: &Entry, bytes_min: u64) {
        let bytes = if entry.kind == EntryKind::Batch { entry.data.len() as u64 } else { 0 };
        let follows = self.entries.back().is_none_or(|last| last.index() + 1 == entry.index);
        match (self.credit + bytes).checked_sub(bytes_min).filter(|_| follows) {
            Some(credit) => {
                self.credit = credit.min(CREDIT_MAX);
                self.entries.push_back(Outline::of(entry));
            }
            None => *self = Outlines::default(),
        }
    }

    pub fn first_index(&self) -> Option<u64> {
        self.entries.front().map(Outline::index)
    }

    /// Those of `low..=high`, as far as they go; none unless the first is there.
    pub fn range(&self, low: u64, high: u64) -> Vec<Outline> {
        let Some(skipped) = self.entries.front().and_then(|first| low.checked_sub(first.index())) else {
            return Vec::new();
        };
        self.entries.iter().skip(skipped as usize).take_while(|it| it.index() <= high).cloned().collect()
    }

    pub fn forget_through(&mut self, index: u64) {
        self.entries.drain(..self.entries.partition_point(|it| it.index() <= index));
        self.entries.shrink_to(2 * self.entries.len());
    }
}
