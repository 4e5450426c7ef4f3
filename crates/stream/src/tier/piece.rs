//! The tree of a partition's objects. An object has blocks of records and then their list. A page is an object with only a
//! list, of objects or of other pages.

use std::fmt;

use base::Wall;
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::{AbortedTransaction, BatchHeader, Seek};

/// No two uploads have the same name, so that a late one overwrites nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
pub struct ObjectName {
    #[n(0)]
    pub base: i64,
    #[n(1)]
    pub next: i64,
    /// The [revision](super::Tier::revision) of the list for which it was made.
    #[n(2)]
    pub revision: u64,
    #[n(3)]
    pub term: u64,
    /// A part of the id of the cluster's last recovery, or 0.
    #[n(4)]
    pub recovery: u64,
    #[n(5)]
    pub attempt: u64,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ObjectName { base, next, revision, term, recovery, attempt } = self;
        write!(f, "{base:020}-{next:020}-{revision}-{term}-{recovery}-{attempt}")
    }
}

impl ObjectName {
    #[must_use]
    pub fn parse(text: &str) -> Option<ObjectName> {
        let numbers: Vec<u64> = text.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let [base, next, revision, term, recovery, attempt] = numbers.try_into().ok()?;
        Some(ObjectName { base: base.try_into().ok()?, next: next.try_into().ok()?, revision, term, recovery, attempt })
    }
}

/// Points to a block or a list, and sums up the records below it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Piece {
    #[n(0)]
    pub object: ObjectName,
    #[n(1)]
    pub position: u64,
    #[n(2)]
    pub length: u64,
    /// The hash of those bytes of the object.
    #[n(3)]
    pub hash: u64,
    /// It is 0 for a block, 1 for the list of an object's blocks, and more for a page.
    #[n(4)]
    pub level: u8,
    #[n(5)]
    pub base: i64,
    #[n(6)]
    pub next: i64,
    /// The size of the record batches.
    #[n(7)]
    pub bytes: u64,
    #[n(8)]
    pub max_timestamp: i64,
    /// Retention goes by this time, which is that of the upload if a record has no timestamp.
    #[n(9)]
    pub date: i64,
    #[n(10)]
    pub last_epoch: i32,
}

impl Piece {
    /// Counts a batch of this block.
    pub fn add(&mut self, header: &BatchHeader, now: Wall) {
        self.next = header.last_offset() + 1;
        self.bytes += header.bytes as u64;
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        self.date = self.date.max(if header.max_timestamp < 0 { now.0 } else { header.max_timestamp });
        self.last_epoch = header.leader_epoch;
    }

    /// An empty block.
    #[must_use]
    pub fn at(offset: i64) -> Piece {
        Piece { base: offset, next: offset, max_timestamp: -1, ..Piece::default() }
    }

    /// Sums up a list that is not stored yet.
    #[must_use]
    pub fn of_list(pieces: &[Piece]) -> Option<Piece> {
        let last = pieces.last()?;
        Some(Piece {
            level: last.level + 1,
            next: last.next,
            bytes: pieces.iter().map(|it| it.bytes).sum(),
            max_timestamp: pieces.iter().map(|it| it.max_timestamp).max()?,
            date: pieces.iter().map(|it| it.date).max()?,
            last_epoch: last.last_epoch,
            ..Piece::at(pieces[0].base)
        })
    }

    /// The same piece, listed only for its records below `offset`. It is for a lost one, whose sizes are unknown, and so
    /// counts as empty for retention.
    #[must_use]
    pub fn cut_at(&self, offset: i64) -> Piece {
        Piece { next: offset, bytes: 0, ..*self }
    }

    #[must_use]
    pub fn is_block(&self) -> bool {
        self.level == 0
    }

    #[must_use]
    pub fn is_page(&self) -> bool {
        self.level > 1
    }

    #[must_use]
    pub fn may_hold(&self, seek: Seek) -> bool {
        matches(seek, self.next, self.max_timestamp)
    }
}

fn matches(seek: Seek, next: i64, max_timestamp: i64) -> bool {
    match seek {
        Seek::Offset(offset) => next > offset,
        Seek::Timestamp(time, offset) => next > offset && max_timestamp >= time,
    }
}

/// Consecutive batches whose transactions are all decided.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Block {
    #[cbor(n(0), with = "wire::blob::list")]
    pub batches: Vec<Bytes>,
    #[n(1)]
    pub aborted: Vec<AbortedTransaction>,
}

impl Block {
    /// The greatest timestamp of the batches that have records at or after `offset`.
    #[must_use]
    pub fn max_timestamp_from(&self, offset: i64) -> Option<i64> {
        let headers = self.batches.iter().filter_map(|batch| BatchHeader::read(batch).ok());
        headers.filter(|it| it.last_offset() >= offset).map(|it| it.max_timestamp).max()
    }

    /// The sought batch, and further ones up to `bytes_max`.
    #[must_use]
    pub fn part(&self, seek: Seek, bytes_max: usize) -> Option<Block> {
        let headers = self.batches.iter().filter_map(|batch| Some((BatchHeader::read(batch).ok()?, batch)));
        let mut rest = headers.skip_while(|(it, _)| !matches(seek, it.last_offset() + 1, it.max_timestamp)).peekable();
        let base = rest.peek()?.0.base_offset;
        let (mut batches, mut bytes, mut last) = (Vec::new(), 0, base);
        while let Some((header, batch)) = rest.next_if(|(_, batch)| bytes == 0 || bytes + batch.len() <= bytes_max) {
            bytes += batch.len();
            last = header.last_offset();
            batches.push(batch.clone());
        }
        // A consumer that is told of a transaction whose marker it has passed would skip that producer's next one.
        let aborted =
            self.aborted.iter().filter(|it| it.last_offset >= base && it.first_offset <= last).copied().collect();
        Some(Block { batches, aborted })
    }
}
