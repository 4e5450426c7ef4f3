//! The replicated state of a volume apart from its blocks. A checkpoint stores it.

use std::collections::BTreeSet;
use std::ops::Range;

use base::simulation::{Plant, planted};
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::extents::ExtentTable;
use crate::image::Change;
use crate::limits::{BLOCK_BYTES, BLOCKS_MAX, EXTENT_BLOCKS};
use crate::{Attachment, Command, Content, Refusal, Run};

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct State {
    #[n(0)]
    pub(crate) table: ExtentTable,
    #[n(1)]
    newest: Attachment,
    #[n(2)]
    writer: Attachment,
    #[n(3)]
    written: Sequences,
    #[n(4)]
    pub is_sealed: bool,
}

/// The writes of the writer that are applied. They may overtake each other, as those that a disk has at one time do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
struct Sequences {
    #[n(0)]
    below: u64,
    #[n(1)]
    others: BTreeSet<u64>,
}

impl Sequences {
    /// Returns whether it is new.
    fn insert(&mut self, sequence: u64) -> bool {
        let is_new = sequence >= self.below && self.others.insert(sequence);
        while self.others.remove(&self.below) {
            self.below += 1;
        }
        is_new
    }
}

impl State {
    #[must_use]
    pub fn blocks(&self) -> u64 {
        self.table.extents * EXTENT_BLOCKS
    }

    /// Applies an entry, and returns its change to the image.
    ///
    /// # Errors
    /// A refused entry changes nothing.
    pub fn apply(&mut self, index: u64, entry: &Bytes) -> Result<Option<Change>, Refusal> {
        let (command, bytes) = Command::from_entry(entry).ok_or(Refusal::Invalid)?;
        match command {
            Command::Noop => {}
            Command::Seal => self.is_sealed = true,
            Command::Attach { by, writes } => self.attach(by, writes)?,
            Command::Grow(blocks) if blocks > BLOCKS_MAX => return Err(Refusal::Invalid),
            Command::Grow(blocks) => {
                self.table.grow(blocks.div_ceil(EXTENT_BLOCKS));
                return Ok(Some(Change::Grow(self.blocks())));
            }
            Command::Write { by, sequence, blocks } => {
                self.check_access(by, &blocks)?;
                let is_hole = bytes.is_empty();
                if (by != self.writer || by != self.newest) && !planted(Plant::ReplacedAttachmentServed) {
                    return Err(Refusal::Replaced);
                }
                if !is_hole && bytes.len() as u64 != (blocks.end - blocks.start) * BLOCK_BYTES {
                    return Err(Refusal::Invalid);
                }
                if self.written.insert(sequence) || planted(Plant::LateDuplicateWritten) {
                    if !(is_hole && planted(Plant::DiscardNotInTable)) {
                        self.table.note(&blocks, index, is_hole);
                    }
                    let content = if is_hole { Content::Hole } else { Content::Data { index, bytes } };
                    return Ok(Some(Change::Put(Run { blocks, content })));
                }
            }
        }
        Ok(None)
    }

    pub(crate) fn writer(&self) -> Attachment {
        self.writer
    }

    fn attach(&mut self, by: Attachment, writes: bool) -> Result<(), Refusal> {
        if by < if writes { self.newest } else { self.writer } {
            return Err(Refusal::Replaced);
        }
        self.newest = self.newest.max(by);
        if writes && by != self.writer {
            self.writer = by;
            self.written = Sequences::default();
        }
        Ok(())
    }

    pub(crate) fn check_access(&self, by: Attachment, blocks: &Range<u64>) -> Result<(), Refusal> {
        if by < self.writer && !planted(Plant::ReplacedAttachmentServed) {
            return Err(Refusal::Replaced);
        }
        if blocks.is_empty() || blocks.end > self.blocks() { Err(Refusal::Invalid) } else { Ok(()) }
    }
}
