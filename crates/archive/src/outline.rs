//! The archiver should not have to read back entries that it only indexes or deletes. An outline has all that an index
//! and a partition's state need of an entry, and is small enough to stay in memory.

use bytes::Bytes;
use stream::BatchHeader;
use wire::{Entry, EntryKind};

/// An entry without its records.
#[derive(Clone, Debug)]
pub enum Outline {
    Records {
        index: u64,
        term: u64,
        header: BatchHeader,
    },
    /// Any other entry, including the end of a transaction.
    Whole(Entry),
}

pub(crate) fn header_of(entry: &Entry) -> Option<BatchHeader> {
    (entry.kind == EntryKind::Batch).then(|| BatchHeader::read(&entry.data).ok())?
}

impl Outline {
    /// The outline shares no memory with the entry, which may be part of a large buffer.
    #[must_use]
    pub fn of(entry: &Entry) -> Outline {
        match header_of(entry).filter(|header| !header.is_control()) {
            Some(header) => Outline::Records { index: entry.index, term: entry.term, header },
            None => Outline::Whole(Entry { data: Bytes::copy_from_slice(&entry.data), ..*entry }),
        }
    }

    #[must_use]
    pub fn index(&self) -> u64 {
        match self {
            Outline::Records { index, .. } | Outline::Whole(Entry { index, .. }) => *index,
        }
    }

    /// Its header, if it is a batch.
    #[must_use]
    pub fn header(&self) -> Option<BatchHeader> {
        match self {
            Outline::Records { header, .. } => Some(*header),
            Outline::Whole(entry) => header_of(entry),
        }
    }
}
