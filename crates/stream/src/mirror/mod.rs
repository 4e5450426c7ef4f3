//! A mirror is a partition that copies one of another cluster, with every record at its own offset.

mod cursor;
mod search;
pub mod source;
#[cfg(test)]
mod tests;

use base::Wall;
use bytes::Bytes;
use minicbor::{Decode, Encode};

pub use self::cursor::{Copied, Cursor, MirrorError};

/// A mirror stores this about its source, so that its next leader notices if the source has lost records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct SourceMark {
    /// The log of the source's leader of this epoch had all that is copied.
    #[n(0)]
    pub epoch: i32,
    /// The mirror has all that the source had at this time, or it was empty then.
    #[n(1)]
    pub current_at: Wall,
    /// The last copied batch had this leader epoch at the source.
    #[n(2)]
    pub batch_epoch: Option<i32>,
    /// The source began here when it was first read. Earlier records do not count as missed.
    #[n(3)]
    pub first_start: Option<i64>,
}

/// This is part of a partition's replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum MirrorState {
    #[n(0)]
    Following(#[n(0)] SourceMark),
    /// The partition takes producers' records, and never again copies.
    #[n(1)]
    Promoted,
}

/// A link asks this of a mirror's leader.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum MirrorRequest {
    #[n(0)]
    Status,
    /// The batches must continue the partition.
    #[n(1)]
    Append(#[cbor(n(0), with = "wire::blob::list")] Vec<Bytes>),
    #[n(2)]
    StartAt(#[n(0)] i64),
    #[n(3)]
    Set(#[n(0)] MirrorState),
}

/// The answer to [`MirrorRequest::Status`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct MirrorStatus {
    #[n(0)]
    pub start: i64,
    #[n(1)]
    pub end: i64,
    #[n(2)]
    pub mark: Option<SourceMark>,
}
