//! Rebuilds the state record of an archive file.
//!
//! That record is the partition's state before the file's first entry. Retention and compaction need it to drop the files
//! before it. It follows from the previous file's record and entries, or from the origin if there is no previous file.

use bytes::Bytes;
use wire::Entry;

use crate::replicas::partition::archived::Archived;

/// A rebuild that waits for entries. The previous file's record has been read, or rebuilt in the same way.
pub(crate) struct StateRebuild {
    state: Box<Archived>,
    /// The first entry of the damaged file.
    first: u64,
}

pub(crate) enum Rebuilt {
    Needs { rebuild: StateRebuild, low: u64, high: u64 },
    State(Bytes),
}

impl StateRebuild {
    pub fn begin(base: Archived, first: u64) -> Option<Rebuilt> {
        StateRebuild { state: Box::new(base), first }.on_entries(&[])
    }

    /// `None` if the entries do not continue the state, because they were compacted meanwhile.
    pub fn on_entries(mut self, entries: &[Entry]) -> Option<Rebuilt> {
        for entry in entries {
            if entry.index != self.state.meta.index + 1 {
                return None;
            }
            self.state.apply(entry).ok()?;
        }
        let low = self.state.meta.index + 1;
        if low < self.first {
            return Some(Rebuilt::Needs { low, high: self.first - 1, rebuild: self });
        }
        (low == self.first).then(|| Rebuilt::State(self.state.snapshot()))
    }
}
