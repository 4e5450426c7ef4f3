//! The replicated state: tables that share structure, so that a clone is cheap.

use base::{
    ClusterId, ClusterVersion, EndpointId, GroupId, Incarnation, NodeId, RecoveryId, ReplicaId, SessionId, TopicId,
    VmId, Wall,
};
use compute::VmRecord;
use imbl::OrdMap;
use minicbor::{Decode, Encode};
use wire::Member;

use crate::{Assignment, BrokerSettings, CommandResult, CoordinatorKind, KvStore, OnceTable};

/// The state of the cluster as of one index of `__meta`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Metadata {
    pub cluster: ClusterId,
    pub cluster_incarnation: Incarnation,
    /// Which recovery that incarnation came of, if there was one.
    pub recovery: Option<RecoveryId>,
    /// Rises whenever a recovery or a revival may have cost partitions their last entries. Since cluster version 6.
    pub setbacks: u32,
    /// Index of `__meta` whose effect this contains.
    pub applied: u64,
    /// What the revisions of keys are ahead of that index, in a cluster that was restored from a backup.
    pub revision_base: u64,
    pub backups: std::sync::Arc<crate::Backups>,
    pub nodes: OrdMap<NodeId, NodeRecord>,
    pub conditions: OrdMap<NodeId, crate::NodeCondition>,
    pub alerts: OrdMap<crate::AlertKey, crate::AlertRecord>,
    /// By node; under `None` the defaults of all.
    pub broker_settings: OrdMap<Option<NodeId>, BrokerSettings>,
    /// The [settings](crate::cluster_settings) that an operator has changed.
    pub cluster_settings: OrdMap<String, String>,
    /// The settings of share groups, by group.
    pub group_settings: OrdMap<String, std::collections::BTreeMap<String, String>>,
    /// The id of the last `__consumer_offsets` that muster created.
    pub offsets_topic_id: Option<TopicId>,
    /// The id of `muster.history`, if muster has created that topic.
    pub history_topic_id: Option<TopicId>,
    pub topics: OrdMap<String, TopicRecord>,
    pub partitions: OrdMap<GroupId, PartitionRecord>,
    /// The groups of replicas that coordinate, by what they coordinate.
    pub coordinators: OrdMap<CoordinatorKind, Vec<GroupId>>,
    /// Attached Erlang clusters.
    pub attachments: OrdMap<String, crate::Attachment>,
    pub vms: OrdMap<VmId, VmRecord>,
    pub vm_names: OrdMap<String, VmId>,
    pub acme: std::sync::Arc<crate::acme::Acme>,
    pub apps: OrdMap<String, compute::app::AppRecord>,
    pub jobs: OrdMap<String, compute::job::JobRecord>,
    pub cluster_keys: OrdMap<u32, crate::ClusterKey>,
    pub secrets: OrdMap<String, crate::SecretRecord>,
    pub webhooks: OrdMap<String, crate::WebhookRecord>,
    pub links: OrdMap<String, crate::links::LinkRecord>,
    pub tiers: std::sync::Arc<crate::tiers::Tiers>,
    /// The cluster began below version 5, so it balances only if an operator says so.
    pub predates_balancing: bool,
    pub access: crate::Access,
    pub tokens: OrdMap<u64, TokenRecord>,
    pub acls: auth::acl::Acls,
    pub quotas: OrdMap<crate::QuotaEntity, crate::Quotas>,
    /// None, the certificate authority, or it and its successor.
    pub authorities: Vec<crate::AuthorityRecord>,
    pub images: OrdMap<String, crate::ImageRecord>,
    /// The nodes that have the file of an image, by its digest.
    pub image_copies: OrdMap<String, std::collections::BTreeSet<NodeId>>,
    pub sessions: OrdMap<SessionId, SessionRecord>,
    /// Whether `muster.audit` exists, and is the audit trail.
    pub audit_started: bool,
    pub sso: Option<std::sync::Arc<crate::Sso>>,
    pub outbox: OrdMap<u64, OutboxEvent>,
    /// Sequence of the next outbox event, from 1 up.
    pub outbox_next: u64,
    /// Events lost because the outbox was full.
    pub outbox_dropped: u64,
    /// Sequence of the first event under the producer that publishes now: each recovery of the cluster begins another one.
    pub outbox_first: u64,
    /// Former members, so that they are told why nobody speaks to them: the last
    /// [`crate::limits::NODES_DEPARTED_MAX`] of them.
    pub departed: OrdMap<NodeId, DepartedNode>,
    pub kv: KvStore,
    pub schemas: crate::schemas::Store,
    pub volumes: OrdMap<String, compute::VolumeRecord>,
    /// Commands that were carried out once, and are not again.
    pub once: OnceTable,
    /// What may be used: every member can it, and every later one must.
    pub cluster_version: ClusterVersion,
    /// An operator does not want it to rise beyond this.
    pub version_hold: Option<ClusterVersion>,
    pub(crate) next: NextIds,
    /// As of the last placement of a partition.
    pub(crate) replica_index: crate::ReplicaIndex,
}

/// The ids to be given out next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) struct NextIds {
    #[n(0)]
    pub node: u64,
    #[n(1)]
    pub replica: u64,
    #[n(2)]
    pub group: u64,
    #[n(3)]
    pub session: u64,
    #[n(4)]
    pub vm: u64,
    #[n(5)]
    pub token: u64,
    #[n(6)]
    #[cbor(default)]
    pub lease: u64,
}

impl NextIds {
    /// The name of the first counter that is lower than in `other`.
    pub(crate) fn first_below(self, other: NextIds) -> Option<&'static str> {
        let NextIds { node, replica, group, session, vm, token, lease } = other;
        let counters = [
            ("ids of nodes", self.node < node),
            ("ids of replicas", self.replica < replica),
            ("ids of groups", self.group < group),
            ("ids of sessions", self.session < session),
            ("ids of VMs", self.vm < vm),
            ("ids of tokens", self.token < token),
            ("ids of leases", self.lease < lease),
        ];
        counters.into_iter().find_map(|(name, is_lower)| is_lower.then_some(name))
    }
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct NodeRecord {
    #[n(0)]
    pub member: Member,
    /// Its replica of `__meta`.
    #[n(1)]
    pub meta_replica: ReplicaId,
    #[n(2)]
    pub joined: Wall,
    #[n(3)]
    #[cbor(default)]
    pub lifecycle: NodeLifecycle,
    /// Of one that goes: who is to get its replicas.
    #[n(4)]
    pub successor: Option<NodeId>,
}

/// What the cluster does with a member.
///
/// ```text
///          drain
///   Active ◀─────▶ Draining      any ── leave ──▶ Leaving ──┐
///      ▲   resume                 │                  │      ├─▶ forgotten, once nothing is left on it
///      └──▶ Lost                  └─ remove ─▶ Removing ────┘
///       silent for long
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Encode, Decode, strum::IntoStaticStr)]
#[cbor(index_only)]
#[strum(serialize_all = "lowercase")]
pub enum NodeLifecycle {
    #[default]
    #[n(0)]
    Active,
    /// Gets nothing new; leaderships and VMs move away, replicas stay.
    #[n(1)]
    Draining,
    /// Silent for too long: its replicas are made anew elsewhere, where there is room, until it is heard of again.
    #[n(2)]
    Lost,
    /// Everything moves away, and it takes part in that; then it is forgotten.
    #[n(3)]
    Leaving,
    /// Dead, by an operator's word: as leaving, but nothing is expected of it.
    #[n(4)]
    Removing,
}

impl NodeLifecycle {
    /// As people and programs see it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether it remains a member.
    #[must_use]
    pub fn stays(self) -> bool {
        !matches!(self, NodeLifecycle::Leaving | NodeLifecycle::Removing)
    }

    /// Whether a replica on it counts as one of those that a group should have.
    #[must_use]
    pub fn holds_replicas(self) -> bool {
        matches!(self, NodeLifecycle::Active | NodeLifecycle::Draining)
    }

    /// Whether it is to be free of VMs and leaderships.
    #[must_use]
    pub fn hands_over(self) -> bool {
        matches!(self, NodeLifecycle::Draining | NodeLifecycle::Leaving | NodeLifecycle::Removing)
    }
}

/// A former member.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct DepartedNode {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub endpoint: EndpointId,
    /// When it was forgotten.
    #[n(3)]
    pub at: Wall,
}

/// A topic.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TopicRecord {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub topic_id: TopicId,
    /// The group of each partition, by partition number.
    #[n(2)]
    pub partitions: Vec<GroupId>,
    /// `None`: elastic.
    #[n(3)]
    pub replication_factor: Option<u16>,
    #[n(4)]
    pub config: Vec<(String, String)>,
    #[n(5)]
    pub created: Wall,
    #[n(6)]
    pub lost_positions: Option<crate::LostPositions>,
}

/// A partition: a Raft group of its own.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct PartitionRecord {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub topic: String,
    #[n(2)]
    pub partition: u32,
    /// The voters that the group was born with; the first is the preferred leader.
    #[n(3)]
    pub born: Vec<ReplicaId>,
    /// All its replicas.
    #[n(4)]
    pub replicas: Vec<ReplicaRecord>,
    /// Leader epoch = this + term.
    #[n(5)]
    pub epoch_base: u32,
    /// It belongs to no topic, and holds no records.
    #[n(6)]
    pub coordinates: Option<CoordinatorKind>,
    /// `None`: the planner places its replicas.
    #[n(7)]
    pub assignment: Option<Assignment>,
    /// Since cluster version 6.
    #[n(8)]
    pub revival: Option<crate::Revival>,
    /// New records get no lower offset, because a group had read this far when records were lost. Since cluster version 6.
    #[n(9)]
    pub resumes_at: Option<i64>,
}

/// One replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ReplicaRecord {
    #[n(0)]
    pub replica: ReplicaId,
    #[n(1)]
    pub node: NodeId,
    /// Whether the group's leader reported it a voter (born voters are).
    #[n(2)]
    pub voter: bool,
    /// It is to go, for good: as soon as the group has enough others.
    #[n(3)]
    #[cbor(default)]
    pub retired: bool,
}

/// A join token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TokenRecord {
    #[n(0)]
    pub id: u64,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub secret_hash: [u8; 32],
    #[n(2)]
    pub expires: Wall,
    #[n(3)]
    pub uses_left: u32,
    #[n(4)]
    pub created: Wall,
}

/// A client session and the results it may still ask for again.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SessionRecord {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub incarnation: Incarnation,
    /// Results by sequence, those not acknowledged yet. They share structure as the tables do: each command changes them, and
    /// would otherwise copy them all, with those of the sessions beside it.
    #[cbor(n(2), with = "wire::ord_map")]
    pub results: OrdMap<u64, CommandResult>,
    /// Every sequence up to here was acknowledged: asking again is a mistake.
    #[n(3)]
    pub acknowledged: u64,
}

/// A transition that waits to be published in `muster.events`.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OutboxEvent {
    #[n(0)]
    pub sequence: u64,
    #[n(1)]
    pub wall: Wall,
    /// Record key (such as the VM's name).
    #[n(2)]
    pub key: String,
    /// Record value: JSON.
    #[n(3)]
    pub json: String,
    /// It is published in one batch with the event before it. From cluster version 5 on.
    #[n(4)]
    pub continues_batch: Option<bool>,
}
