//! What members of the newer protocol ask, and what they are told (KIP-848). Names are those of Kafka's messages.

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Subject;
use minicbor::{Decode, Encode};

use super::GroupState;
use crate::{Assignment, ConsumerMember};

/// A member joins, is well, has given something up, or leaves. What is `None` has not changed since its last heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ConsumerHeartbeat {
    #[n(0)]
    pub group_id: String,
    /// Empty when it joins: the coordinator makes one.
    #[n(1)]
    pub member_id: String,
    /// 0: it joins. -1: it leaves. -2: a static member leaves, and will be back.
    #[n(2)]
    pub member_epoch: i32,
    #[n(3)]
    pub instance_id: Option<String>,
    #[n(4)]
    pub rack_id: Option<String>,
    #[n(5)]
    pub client_id: String,
    #[n(6)]
    pub client_host: String,
    #[n(7)]
    pub rebalance_timeout_ms: Option<i32>,
    #[n(8)]
    pub subscribed_topic_names: Option<BTreeSet<String>>,
    /// Empty: none any more.
    #[n(9)]
    pub subscribed_topic_regex: Option<String>,
    #[n(10)]
    pub server_assignor: Option<String>,
    /// What it owns now.
    #[n(11)]
    pub topic_partitions: Option<Assignment>,
    /// Who it is, if it has logged in.
    #[n(12)]
    pub subject: Option<Subject>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ConsumerHeartbeatReply {
    #[n(0)]
    pub member_id: String,
    #[n(1)]
    pub member_epoch: i32,
    #[n(2)]
    pub heartbeat_interval_ms: i32,
    /// What it is to own from now on. `None`: as before.
    #[n(3)]
    pub assignment: Option<Assignment>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ConsumerDescribed {
    #[n(0)]
    pub group_state: GroupState,
    #[n(1)]
    pub group_epoch: i32,
    #[n(2)]
    pub assignment_epoch: i32,
    #[n(3)]
    pub assignor_name: String,
    /// By member id.
    #[n(4)]
    pub members: BTreeMap<String, ConsumerMember>,
}

/// Which protocol a group uses: Kafka's `GroupType`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum GroupKind {
    #[n(0)]
    Classic,
    #[n(1)]
    Consumer,
    #[n(2)]
    Share,
}

impl GroupKind {
    /// Kafka's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            GroupKind::Classic => "classic",
            GroupKind::Consumer => "consumer",
            GroupKind::Share => "share",
        }
    }
}
