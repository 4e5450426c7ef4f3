//! What the voters of a large cluster relay, so that the other nodes need not hear from everybody.

use base::{GroupId, Incarnation, Millis, NodeId};
use minicbor::{Decode, Encode};

/// How far a node has read the news of another. Only the other one gives the numbers a meaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct NewsCursor {
    /// The process that counted.
    #[n(0)]
    pub incarnation: Incarnation,
    /// The number of the last change of a leader.
    #[n(1)]
    pub leaders: u64,
    /// The number of the last change of the voters that are out of sync.
    #[n(2)]
    pub lagging: u64,
}

/// Says what the sender leads, and asks for [`News`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct NewsRequest {
    #[n(0)]
    pub after: NewsCursor,
    /// The groups that the sender leads. Unlike a [`crate::LeaderClaim`], these put no election off.
    #[n(1)]
    pub leads: Vec<KnownLeader>,
    /// Groups whose leader the sender has known and dropped. The answer names them even if nothing has changed.
    #[n(2)]
    pub missing: Vec<GroupId>,
}

/// What a node knows of the whole cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct News {
    /// Where the next request continues.
    #[n(0)]
    pub through: NewsCursor,
    #[n(1)]
    pub leaders: Vec<KnownLeader>,
    /// All members that the sender does not hear, with the length of their silence if it ever heard them. Only a voter
    /// of `__meta` says this, because only voters hear everybody.
    #[n(2)]
    pub silent: Option<Vec<(NodeId, Option<Millis>)>>,
    /// All voters of partitions that are out of sync, if these have changed since the cursor.
    #[n(3)]
    pub lagging: Option<Vec<(GroupId, NodeId)>>,
}

/// The node that leads a group in a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct KnownLeader {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub term: u64,
    #[n(2)]
    pub node: NodeId,
}

/// The part of a gossip that belongs to the exchange of news.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Relay {
    /// The gossip wants an answer.
    #[n(0)]
    Request(#[n(0)] NewsRequest),
    /// The gossip is an answer, and gets none. It has news if those were asked for.
    #[n(1)]
    Answer(#[n(0)] Option<News>),
}
