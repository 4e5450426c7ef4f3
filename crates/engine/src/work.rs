//! What takes long, and is done beside the core: heartbeats must not wait for it.

use bytes::Bytes;
use metadata::Metadata;
use stream::{BatchHeader, Cleaning};
use wire::Entry;

/// Something to be done; pure, and the same wherever it is done.
#[derive(Clone, Debug, PartialEq)]
pub enum Work {
    /// The state of `__meta`, as of one index, becomes the bytes of a checkpoint.
    Encode { index: u64, state: Box<Metadata> },
    /// The bytes of a checkpoint, our own at the start or an installed one, become the state.
    Decode { index: u64, bytes: Bytes },
    /// Compaction collects the keys of some batches or, once it knows the `end` of all, takes records out of them.
    Clean { token: u64, piece: Piece, end: Option<i64> },
}

/// A round of compaction with some batches: the next ones, or what stays of them.
#[derive(Clone, Debug, PartialEq)]
pub struct Piece {
    pub(crate) cleaning: Box<Cleaning>,
    pub(crate) entries: Vec<Entry>,
}

impl Piece {
    fn clean(mut self, end: Option<i64>) -> Option<Piece> {
        for entry in std::mem::take(&mut self.entries) {
            let header = BatchHeader::parse(&entry.data).ok()?;
            let Some(end) = end else {
                self.cleaning.collect(&header, &entry.data);
                continue;
            };
            self.entries.extend(self.cleaning.clean(&header, &entry.data, end).map(|data| Entry { data, ..entry }));
        }
        Some(self)
    }
}

/// Why the bytes of a checkpoint give no state.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum UnreadableState {
    #[error(transparent)]
    Malformed(metadata::SnapshotError),
    #[error("reading it panicked")]
    Panicked,
}

/// The result of a [`Work`].
#[derive(Clone, Debug, PartialEq)]
pub enum Worked {
    Encoded {
        index: u64,
        bytes: Bytes,
    },
    /// The state, or why the bytes hold none.
    Decoded {
        index: u64,
        state: Result<Box<Metadata>, UnreadableState>,
    },
    /// `None`: it failed.
    Cleaned {
        token: u64,
        piece: Option<Piece>,
    },
}

impl Work {
    /// Does it. Takes some milliseconds per megabyte.
    #[must_use]
    pub fn carry_out(self) -> Worked {
        match self {
            Work::Encode { index, state } => Worked::Encoded { index, bytes: state.encode() },
            Work::Clean { token, piece, end } => Worked::Cleaned { token, piece: piece.clean(end) },
            Work::Decode { index, bytes } => {
                let state = Metadata::decode(&bytes).map(Box::new).map_err(UnreadableState::Malformed);
                Worked::Decoded { index, state }
            }
        }
    }
}
