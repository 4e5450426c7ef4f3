//! The requests about share groups, and their replies.

use std::collections::{BTreeMap, BTreeSet};

use base::TopicId;
use minicbor::{Decode, Encode};

use super::{Pending, ShareGroup, SharePartition};
use crate::{GroupsRequest, TopicCommit};

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ShareRequest {
    #[n(0)]
    pub group: String,
    #[n(1)]
    pub call: ShareCall,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ShareCall {
    #[n(0)]
    Heartbeat(#[n(0)] ShareHeartbeat),
    #[n(1)]
    Exchange(#[n(0)] Exchange),
    /// Waits until one of the offers has a record to acquire, and acquires nothing. The caller can therefore give up.
    #[n(2)]
    Await {
        #[n(0)]
        member: String,
        #[n(1)]
        offers: Vec<Offer>,
        #[n(2)]
        wait_ms: u32,
    },
    #[n(3)]
    Describe,
    /// Sets the start offsets of a group without members, and creates the group if need be.
    #[n(4)]
    Reset(#[n(0)] Vec<TopicCommit>),
    #[n(5)]
    DeleteOffsets(#[n(0)] BTreeSet<String>),
    /// Lists the records that wait for the dead-letter topic. [`Verdict::Archive`] finishes them.
    #[n(6)]
    DeadLetters,
}

impl ShareCall {
    #[must_use]
    pub fn to(self, group: &str) -> GroupsRequest {
        GroupsRequest::Share(Box::new(ShareRequest { group: group.to_owned(), call: self }))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ShareHeartbeat {
    #[n(0)]
    pub member: String,
    /// 0 joins, and -1 leaves.
    #[n(1)]
    pub epoch: i32,
    #[n(2)]
    pub client_id: String,
    #[n(3)]
    pub client_host: String,
    #[n(4)]
    pub rack: Option<String>,
    /// `None` if they have not changed.
    #[n(5)]
    pub topics: Option<BTreeSet<String>>,
}

/// A member acknowledges, releases and acquires records, in that order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Exchange {
    #[n(0)]
    pub member: String,
    /// Those of one partition succeed or fail together. They are ascending, and do not overlap.
    #[n(1)]
    pub acknowledgements: BTreeMap<SharePartition, Vec<Acknowledgement>>,
    /// The partitions in which all its other locks end.
    #[n(2)]
    pub released: Vec<SharePartition>,
    #[n(3)]
    pub offers: Vec<Offer>,
    #[n(4)]
    pub records_max: u32,
    /// The offers' `initial` offsets follow a setting that may be outdated, so the group must not begin there yet.
    #[n(5)]
    pub is_start_uncertain: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Acknowledgement {
    #[n(0)]
    pub first: i64,
    #[n(1)]
    pub end: i64,
    #[n(2)]
    pub verdict: Verdict,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum Verdict {
    #[n(0)]
    Accept,
    #[n(1)]
    Release,
    #[n(2)]
    Reject,
    #[n(3)]
    Renew,
    /// Only from nodes: the records were never sent, so their delivery does not count.
    #[n(4)]
    Undo,
    /// Only from nodes: there is nothing to deliver at these offsets, whoever has locked them.
    #[n(5)]
    Skip,
    /// Only from nodes: the dead records among these are in the dead-letter topic. A reset may have revived the others.
    #[n(6)]
    Archive,
}

/// The offsets that a partition's leader can read.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Offer {
    #[n(0)]
    pub partition: SharePartition,
    #[n(1)]
    pub topic: String,
    #[n(2)]
    pub log_start: i64,
    #[n(3)]
    pub end: i64,
    /// The offset at which the group begins if it has never read the partition.
    #[n(4)]
    pub initial: i64,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ShareReply {
    /// The assignment is left out if the member has it.
    #[n(0)]
    Heartbeat {
        #[n(0)]
        epoch: i32,
        #[n(1)]
        assigned: Option<BTreeMap<TopicId, u32>>,
    },
    #[n(1)]
    Exchanged(#[n(0)] Exchanged),
    #[n(2)]
    Described(#[n(0)] ShareGroup),
    #[n(3)]
    DeadLetters(#[n(0)] Vec<(SharePartition, super::Progress)>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Exchanged {
    /// The partitions with acknowledgements of records that the member has not locked.
    #[n(0)]
    pub refused: BTreeSet<SharePartition>,
    #[n(1)]
    pub acquired: BTreeMap<SharePartition, Vec<Pending>>,
    /// The offered partitions in which the group has not begun, because the start was uncertain.
    #[n(2)]
    pub unplaced: Option<BTreeSet<SharePartition>>,
}

impl ShareReply {
    /// Whether a client could be misled if a replaced leader said this.
    #[must_use]
    pub fn must_be_current(&self) -> bool {
        match self {
            ShareReply::Heartbeat { assigned, .. } => assigned.is_some(),
            ShareReply::Exchanged(exchanged) => !exchanged.acquired.is_empty(),
            ShareReply::Described(_) => true,
            ShareReply::DeadLetters(letters) => !letters.is_empty(),
        }
    }
}
