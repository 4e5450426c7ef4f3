//! What clients ask of a coordinator, and what they are told.

mod consumer;

use std::collections::BTreeMap;

use base::TopicId;
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::{CommittedOffset, GroupRecord, InTransaction, Marker};
pub use consumer::{ConsumerDescribed, ConsumerHeartbeat, ConsumerHeartbeatReply, GroupKind};

/// What is asked of a coordinator. Encodable, because it may be forwarded.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum GroupsRequest {
    /// Since cluster version 4.
    #[n(30)]
    Share(#[n(0)] Box<crate::share::ShareRequest>),
    #[n(0)]
    Join(#[n(0)] Join),
    #[n(1)]
    Sync(#[n(0)] Sync),
    #[n(2)]
    Heartbeat(#[n(0)] Member),
    #[n(3)]
    Leave {
        #[n(0)]
        group: String,
        #[n(1)]
        members: Vec<Leaving>,
    },
    #[n(4)]
    Commit(#[n(0)] Commit),
    /// Committed offsets; `None`: of all topics.
    #[n(5)]
    Offsets {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: Option<BTreeMap<String, Vec<i32>>>,
    },
    #[n(6)]
    List,
    #[n(7)]
    Describe {
        #[n(0)]
        group: String,
    },
    #[n(8)]
    Delete {
        #[n(0)]
        group: String,
    },
    #[n(9)]
    DeleteOffsets {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: BTreeMap<String, Vec<i32>>,
    },
    /// Offsets that count if the transaction is committed. The coordinator of the transaction was asked: the producer is in it,
    /// and these groups belong to it.
    #[n(10)]
    CommitInTransaction(#[n(0)] Commit, #[n(1)] InTransaction),
    /// Transactions are told the ends of all who take part in them, again if need be.
    #[n(11)]
    EndTransaction(#[n(0)] Marker),
    /// As `Offsets`, with those that an open transaction may change (`require_stable`, KIP-447).
    #[n(12)]
    StableOffsets {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: Option<BTreeMap<String, Vec<i32>>>,
    },
    #[n(16)]
    ConsumerHeartbeat(#[n(0)] Box<ConsumerHeartbeat>),
    #[n(17)]
    ConsumerDescribe {
        #[n(0)]
        group: String,
    },
    /// As `Offsets` or `StableOffsets`, for a member of the newer protocol, which has to know its epoch.
    #[n(18)]
    MemberOffsets {
        #[n(0)]
        member: Member,
        #[n(1)]
        topics: Option<BTreeMap<String, Vec<i32>>>,
        #[n(2)]
        stable: bool,
    },
    /// All groups with their offsets, for monitoring. Only the coordinator's own node asks for this, so nothing is copied.
    /// The answer may come from a leader that has just been replaced.
    #[n(19)]
    State,
}

/// A member of a generation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Member {
    #[n(0)]
    pub group: String,
    /// -1, with an empty `member`: nobody's, as admin tools commit. In groups of the newer protocol: the member epoch.
    #[n(1)]
    pub generation: i32,
    #[n(2)]
    pub member: String,
    /// `group.instance.id` of static members.
    #[n(3)]
    pub instance: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Join {
    #[n(0)]
    pub group: String,
    /// Empty: a new member.
    #[n(1)]
    pub member: String,
    #[n(2)]
    pub instance: Option<String>,
    #[n(3)]
    pub client_id: String,
    #[n(4)]
    pub client_host: String,
    #[n(5)]
    pub session_timeout_ms: i32,
    /// Clients of JoinGroup 0 have none: their session timeout stands here.
    #[n(6)]
    pub rebalance_timeout_ms: i32,
    /// `consumer`, `connect`, ...
    #[n(7)]
    pub protocol_type: String,
    /// (name, metadata), the preferred one first.
    #[n(8)]
    pub protocols: Vec<Protocol>,
    /// From JoinGroup 4 on a new dynamic member first gets an id, and joins again with it (KIP-394).
    #[n(9)]
    pub needs_member_id: bool,
    /// From JoinGroup 9 on a leader can be told to skip the assignment (KIP-814).
    #[n(10)]
    pub can_skip_assignment: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Protocol {
    #[n(0)]
    pub name: String,
    #[n(1)]
    #[cbor(with = "wire::blob")]
    pub metadata: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Sync {
    #[n(0)]
    pub member: Member,
    /// If named, they have to be the group's.
    #[n(1)]
    pub protocol_type: Option<String>,
    #[n(2)]
    pub protocol: Option<String>,
    /// Of the leader: what each member gets.
    #[n(3)]
    pub assignments: Vec<Assigned>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Assigned {
    #[n(0)]
    pub member: String,
    #[n(1)]
    #[cbor(with = "wire::blob")]
    pub assignment: Bytes,
}

/// Somebody who is to leave: a member by its id, or a static one by its instance alone.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Leaving {
    #[n(0)]
    pub member: String,
    #[n(1)]
    pub instance: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Commit {
    #[n(0)]
    pub member: Member,
    #[n(1)]
    pub topics: Vec<TopicCommit>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TopicCommit {
    #[n(0)]
    pub topic: String,
    /// Offsets of an earlier topic of that name are forgotten.
    #[n(1)]
    pub topic_id: TopicId,
    #[n(2)]
    pub partitions: BTreeMap<i32, CommittedOffset>,
}

/// What came of a request.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum GroupsReply {
    #[n(30)]
    Share(#[n(0)] crate::share::ShareReply),
    #[n(0)]
    Joined(#[n(0)] Joined),
    #[n(1)]
    Synced(#[n(0)] Synced),
    /// A heartbeat, a commit or a deletion.
    #[n(2)]
    Done,
    /// For each one who was to leave.
    #[n(3)]
    Left(#[n(0)] Vec<Option<GroupError>>),
    #[n(4)]
    Offsets(#[n(0)] BTreeMap<String, crate::TopicOffsets>),
    #[n(5)]
    Listed(#[n(0)] Vec<Listed>),
    /// `None`: there is no such group.
    #[n(6)]
    Described(#[n(0)] Option<Box<Described>>),
    /// Of each topic, the partitions that are subscribed to and keep their offsets.
    #[n(7)]
    OffsetsDeleted(#[n(0)] BTreeMap<String, Vec<i32>>),
    #[n(8)]
    Refused(#[n(0)] GroupError),
    #[n(9)]
    StableOffsets {
        #[n(0)]
        offsets: BTreeMap<String, crate::TopicOffsets>,
        /// The consumer has to wait for these.
        #[n(1)]
        undecided: BTreeMap<String, Vec<i32>>,
    },
    #[n(16)]
    ConsumerHeartbeat(#[n(0)] ConsumerHeartbeatReply),
    #[n(17)]
    ConsumerDescribed(#[n(0)] ConsumerDescribed),
    #[n(18)]
    State(#[n(0)] Box<crate::Groups>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Joined {
    #[n(0)]
    pub generation: i32,
    #[n(1)]
    pub protocol_type: String,
    #[n(2)]
    pub protocol: String,
    #[n(3)]
    pub leader: String,
    #[n(4)]
    pub member: String,
    /// It leads, and nothing is to be assigned.
    #[n(5)]
    pub skip_assignment: bool,
    /// For the leader: all members.
    #[n(6)]
    pub members: Vec<JoinedMember>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct JoinedMember {
    #[n(0)]
    pub member: String,
    #[n(1)]
    pub instance: Option<String>,
    #[n(2)]
    #[cbor(with = "wire::blob")]
    pub metadata: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Synced {
    #[n(0)]
    pub protocol_type: String,
    #[n(1)]
    pub protocol: String,
    #[n(2)]
    #[cbor(with = "wire::blob")]
    pub assignment: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Listed {
    #[n(0)]
    pub group: String,
    #[n(1)]
    pub protocol_type: String,
    #[n(2)]
    pub state: GroupState,
    #[n(3)]
    pub kind: GroupKind,
}

/// A classic group as it is now; `record` has the members that are in it or joining it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Described {
    #[n(0)]
    pub state: GroupState,
    #[n(1)]
    pub record: GroupRecord,
}

/// See Kafka's `ClassicGroupState` and `ConsumerGroupState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode, strum::IntoStaticStr)]
#[cbor(index_only)]
pub enum GroupState {
    #[n(0)]
    Empty,
    #[n(1)]
    PreparingRebalance,
    #[n(2)]
    CompletingRebalance,
    #[n(3)]
    Stable,
    /// The target assignment is to be made anew.
    #[n(4)]
    Assigning,
    /// Members are on the way to their targets.
    #[n(5)]
    Reconciling,
}

impl GroupState {
    /// Kafka's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Why something is refused. Each is an error code of Kafka's with that name.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode, thiserror::Error)]
pub enum GroupError {
    /// This node does not lead the coordinator's replicas any more. Nothing is said about what was asked.
    #[n(0)]
    #[error("another node coordinates the group")]
    NotCoordinator,
    #[n(1)]
    #[error("the group has no such member")]
    UnknownMemberId,
    #[n(2)]
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    #[n(3)]
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    #[n(4)]
    #[error("the member has no protocol in common with the others")]
    InconsistentGroupProtocol,
    #[n(5)]
    #[error("the session timeout is out of range")]
    InvalidSessionTimeout,
    #[n(6)]
    #[error("the name of the group is empty or too long")]
    InvalidGroupId,
    /// To join again with.
    #[n(7)]
    #[error("join again with member id {member}")]
    MemberIdRequired {
        #[n(0)]
        member: String,
    },
    #[n(8)]
    #[error("another member has taken the place of this instance")]
    FencedInstanceId,
    #[n(9)]
    #[error("there is no such group")]
    GroupIdNotFound,
    #[n(10)]
    #[error("the group has members")]
    NonEmptyGroup,
    #[n(11)]
    #[error("the group has as many members as it may have")]
    GroupMaxSizeReached,
    /// Offsets and members together, or what is under way.
    #[n(12)]
    #[error("the coordinator has too much to do or to keep: try again later")]
    Busy,
    /// Kafka's INVALID_TXN_STATE.
    #[n(13)]
    #[error("the transaction has ended already")]
    TransactionOver,
    /// The member gives up its partitions, and joins again.
    #[n(16)]
    #[error("the member epoch is not the one that the coordinator knows")]
    FencedMemberEpoch,
    /// Of a commit. The member may try again with its new epoch.
    #[n(17)]
    #[error("the member has another epoch by now")]
    StaleMemberEpoch,
    #[n(18)]
    #[error("another member with this instance id is still in the group")]
    UnreleasedInstanceId,
    #[n(19)]
    #[error("the assignor is unknown; there are uniform and range")]
    UnsupportedAssignor,
    #[n(20)]
    #[error("the pattern for topics is not in the syntax of RE2, or too large")]
    InvalidRegularExpression,
    #[n(21)]
    #[error("the request is not valid: {reason}")]
    InvalidRequest {
        #[n(0)]
        reason: String,
    },
}
