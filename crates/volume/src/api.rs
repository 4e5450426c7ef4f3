//! The requests of clients, and the messages between replicas.

use std::ops::Range;

use base::Millis;
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::Attachment;

/// A request to the leader. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Request {
    /// Commits an encoded [`crate::Command`].
    #[n(0)]
    Commit(#[cbor(n(0), with = "wire::blob")] Bytes),
    /// `seen` is the newest index of any reply to this client. A leader that has applied less has been replaced.
    #[n(1)]
    Query {
        #[n(0)]
        seen: u64,
        #[n(1)]
        query: Query,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Query {
    #[n(0)]
    Read {
        #[n(0)]
        by: Attachment,
        #[n(1)]
        blocks: Range<u64>,
    },
    /// Lists the next extents that may have changed after the index `since`.
    #[n(1)]
    Changes {
        #[n(0)]
        since: u64,
        #[n(1)]
        from: u64,
    },
    /// Reads an extent without the blocks that were written at or before `since`.
    #[n(2)]
    Scan {
        #[n(0)]
        since: u64,
        #[n(1)]
        extent: u64,
    },
    /// Holds writes back for a while, so that a copy can end. Only its progress depends on that.
    #[n(3)]
    Hold(#[n(0)] Millis),
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Reply {
    /// The applied index for which it is true.
    #[n(0)]
    pub index: u64,
    #[n(1)]
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Body {
    /// The request is done, and the volume has so many blocks.
    #[n(0)]
    Size(#[n(0)] u64),
    #[n(1)]
    Data(#[cbor(n(0), with = "wire::blob")] Bytes),
    #[n(2)]
    Extents(#[n(0)] Vec<u64>),
    #[n(3)]
    Runs(#[n(0)] Vec<Run>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the volume was attached again since")]
    Replaced,
    #[error("the request is malformed, or lies outside of the volume")]
    Invalid,
    #[error("another replica leads the volume")]
    NotLeader,
    #[error("the volume waits for its disk or for a repair")]
    Busy,
    #[error("a block of the volume is damaged on every replica")]
    Lost,
}

/// Adjacent blocks of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Run {
    #[n(0)]
    pub blocks: Range<u64>,
    #[n(1)]
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Content {
    #[n(0)]
    Hole,
    /// The entry at `index` has written them.
    #[n(1)]
    Data {
        #[n(0)]
        index: u64,
        #[cbor(n(1), with = "wire::blob")]
        bytes: Bytes,
    },
    #[n(2)]
    Damaged {
        /// The entry that has written them, unless their stamps are damaged too.
        #[n(0)]
        index: Option<u64>,
    },
}

impl Run {
    pub(crate) fn is_damaged(&self) -> bool {
        matches!(self.content, Content::Damaged { .. })
    }

    /// Whether its data, if it has any, fills exactly its blocks.
    pub(crate) fn is_well_formed(&self) -> bool {
        let Content::Data { bytes, .. } = &self.content else { return true };
        let blocks = self.blocks.end.checked_sub(self.blocks.start);
        blocks.and_then(|blocks| blocks.checked_mul(crate::limits::BLOCK_BYTES)) == Some(bytes.len() as u64)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    #[n(0)]
    Pull(#[n(0)] Pull),
    #[n(1)]
    Part(#[n(0)] Part),
}

/// Asks for an extent. It has no id, because any answer to an equal pull will do, however late it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Pull {
    #[n(0)]
    pub extent: u64,
    /// Blocks that were written at or before this index are left out.
    #[n(1)]
    pub since: u64,
    /// Only a replica that has applied this index answers.
    #[n(2)]
    pub through: u64,
    #[n(3)]
    pub reason: PullReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum PullReason {
    #[n(0)]
    CatchUp,
    #[n(1)]
    Repair,
    /// The answer has no runs.
    #[n(2)]
    Compare,
}

/// The answer to a [`Pull`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Part {
    #[n(0)]
    pub pull: Pull,
    /// The index of the extent's last change.
    #[n(1)]
    pub changed: u64,
    #[n(2)]
    pub runs: Vec<Run>,
    #[n(3)]
    pub digest: u64,
}

/// A replica's report on itself. The counters begin with its process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Status {
    #[n(0)]
    pub trouble: Option<Trouble>,
    /// The progress of the current pass, while it catches up.
    #[n(1)]
    pub catch_up_percent: Option<u8>,
    /// The blocks of which no replica has a sound copy.
    #[n(2)]
    pub lost_blocks: u64,
    #[n(3)]
    pub repaired_blocks: u64,
    /// The bytes that it has fetched in order to catch up.
    #[n(4)]
    pub fetched_bytes: u64,
    #[n(5)]
    pub written_bytes: u64,
    /// It is `Some(true)` while it has blocks that are damaged or suspect, and that another replica may have.
    #[n(6)]
    pub is_repairing: Option<bool>,
    /// It is `Some(true)` until its files have passed the checks of a start.
    #[n(7)]
    pub is_opening: Option<bool>,
}

/// Why an image takes no writes.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum Trouble {
    #[error("its disk is full")]
    #[n(0)]
    Full,
    #[error("its disk does not respond")]
    #[n(1)]
    Stuck,
    #[error("its files have failed: {0}")]
    #[n(2)]
    Failed(#[n(0)] String),
}
