//! Remembers when each extent has changed last, so that a copy visits only those that it lacks.

use std::ops::Range;

use minicbor::{Decode, Encode};

use crate::limits::{EXTENT_BLOCKS, TABLE_ROWS_MAX};

#[must_use]
pub fn extent_of(block: u64) -> u64 {
    block / EXTENT_BLOCKS
}

#[must_use]
pub fn blocks_of(extent: u64) -> Range<u64> {
    extent * EXTENT_BLOCKS..(extent + 1) * EXTENT_BLOCKS
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ExtentTable {
    #[n(0)]
    pub extents: u64,
    /// A row stands for two to this power of extents.
    #[n(1)]
    shift: u32,
    /// The index of the last change; 0 if nothing was ever written.
    #[n(2)]
    rows: Vec<u64>,
}

impl ExtentTable {
    pub fn grow(&mut self, extents: u64) {
        self.extents = self.extents.max(extents);
        while self.extents > TABLE_ROWS_MAX << self.shift {
            self.shift += 1;
            self.rows = self.rows.chunks(2).map(|pair| pair[0].max(pair[pair.len() - 1])).collect();
        }
        self.rows.resize(self.extents.div_ceil(1 << self.shift) as usize, 0);
    }

    pub fn changed(&self, extent: u64) -> u64 {
        self.rows.get((extent >> self.shift) as usize).copied().unwrap_or(0)
    }

    /// A hole in an extent that was never written changes nothing. Guests discard all of their free space at times.
    pub fn note(&mut self, blocks: &Range<u64>, index: u64, is_hole: bool) {
        let [first, last] = [blocks.start, blocks.end - 1].map(|block| (extent_of(block) >> self.shift) as usize);
        for row in self.rows[first..=last].iter_mut().filter(|row| !is_hole || **row > 0) {
            *row = index;
        }
    }

    pub fn changed_since(&self, since: u64, from: u64) -> impl Iterator<Item = u64> {
        let rows = self.rows.iter().enumerate().skip((from >> self.shift) as usize);
        rows.filter(move |(_, changed)| **changed > since).flat_map(move |(row, _)| {
            let row = row as u64;
            from.max(row << self.shift)..self.extents.min((row + 1) << self.shift)
        })
    }
}
