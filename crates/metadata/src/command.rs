//! The commands of `__meta`: the closed, versioned set of changes to the replicated cluster state.

use base::{
    ClusterVersion, ErrorCode, GroupId, Incarnation, LeaseId, NodeId, ReplicaId, SessionId, TopicId, VmEpoch, VmId,
    Wall,
};
use bytes::Bytes;
use compute::{StartId, VmReport, VmSpec};
use minicbor::{Decode, Decoder, Encode};
use wire::Member;

use crate::{CoordinatorKind, OnceKey, Reassignment};

/// A command as it stands in the log. Whatever is random or read from a clock travels in it: apply has neither.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CommandEnvelope {
    /// Who sent it, so that a retry is applied once; `None` for the leader's own planner, whose commands are idempotent.
    #[n(0)]
    pub origin: Option<CommandOrigin>,
    /// The leader's wall clock when it was proposed.
    #[n(1)]
    pub wall: Wall,
    #[n(2)]
    #[cbor(decode_with = "Command::decode_field")]
    pub command: Command,
    /// Nodes that the leader had not heard of for a while when it was proposed: nothing is born on them.
    #[n(3)]
    #[cbor(default)]
    pub silent: Vec<NodeId>,
    /// The cluster version that one must be able to, to read the rest; read first ([`CommandEnvelope::read`]).
    #[n(4)]
    pub version: ClusterVersion,
}

impl Command {
    /// Decodes a command that is a field of another type. The derived decoder is large and generic, so each crate that
    /// called it directly would compile it again.
    ///
    /// # Errors
    /// If the bytes are no command.
    pub fn decode_field<C>(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Command, minicbor::decode::Error> {
        #[inline(never)]
        fn decode(decoder: &mut Decoder<'_>) -> Result<Command, minicbor::decode::Error> {
            decoder.decode()
        }
        decode(decoder)
    }
}

impl CommandEnvelope {
    /// A command, proposed while all nodes are there.
    #[must_use]
    pub fn new(origin: Option<CommandOrigin>, wall: Wall, command: Command) -> CommandEnvelope {
        let version = command.since();
        CommandEnvelope { origin, wall, command, silent: Vec::new(), version }
    }
}

/// A command's place in its session.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CommandOrigin {
    #[n(0)]
    pub session: SessionId,
    /// From 1 up.
    #[n(1)]
    pub sequence: u64,
    /// Results up to here were received and may be forgotten.
    #[n(2)]
    pub acknowledged: u64,
}

/// A change to the cluster's state. Each variant has a row in `properties.rs` and an arm in `apply.rs`.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Command {
    /// A node's process registers its session; the sessions of its earlier processes end.
    #[n(0)]
    OpenSession {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        incarnation: Incarnation,
    },
    /// A stranger with a token becomes a member; the same endpoint asking again gets the same answer.
    #[n(1)]
    AdmitNode {
        #[n(0)]
        token_id: u64,
        #[cbor(n(1), with = "minicbor::bytes")]
        secret: [u8; 32],
        /// `node` is ignored.
        #[n(2)]
        member: Member,
    },
    /// A member says where it is, what it can carry and how it wants to be called, at each start.
    #[n(2)]
    UpdateNode {
        #[n(0)]
        member: Member,
    },
    #[n(3)]
    CreateToken {
        /// BLAKE3 or SHA-256 are not needed: the secret has 256 random bits; see `tokens.rs`.
        #[cbor(n(0), with = "minicbor::bytes")]
        secret_hash: [u8; 32],
        #[n(1)]
        expires: Wall,
        /// How many nodes it may admit.
        #[n(2)]
        uses: u32,
    },
    #[n(4)]
    RevokeToken {
        #[n(0)]
        token_id: u64,
    },
    /// Changes users or their tokens, or whether logins are required.
    #[n(100)]
    ChangeAccess {
        #[n(0)]
        change: crate::AccessChange,
    },
    #[n(5)]
    CreateTopic {
        #[n(0)]
        name: String,
        #[n(1)]
        topic_id: TopicId,
        /// 1 or more.
        #[n(2)]
        partitions: u32,
        /// `None`: elastic, min(3, nodes), growing as nodes join.
        #[n(3)]
        replication_factor: Option<u16>,
        /// Kafka's topic configuration, as given.
        #[n(4)]
        config: Vec<(String, String)>,
    },
    #[n(6)]
    DeleteTopic {
        #[n(0)]
        name: String,
    },
    /// Planner: a partition gets one more replica on a node.
    #[n(7)]
    AddReplica {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        node: NodeId,
    },
    /// A partition's leader says that a replica became a voter, or is none any more.
    #[n(8)]
    ReplicaVoter {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        replica: ReplicaId,
        #[n(2)]
        #[cbor(default)]
        demoted: bool,
    },
    #[n(9)]
    CreateVm {
        #[n(0)]
        name: String,
        #[n(1)]
        spec: VmSpec,
    },
    #[n(10)]
    StopVm {
        #[n(0)]
        name: String,
    },
    #[n(11)]
    StartVm {
        #[n(0)]
        name: String,
    },
    /// Stops a VM if it runs, and starts it again.
    #[n(158)]
    RestartVm {
        #[n(0)]
        name: String,
    },
    #[n(12)]
    DeleteVm {
        #[n(0)]
        name: String,
    },
    /// Planner: a node gets the VM under a new epoch (refused unless `epoch` is the next one).
    #[n(13)]
    AssignVm {
        #[n(0)]
        vm: VmId,
        #[n(1)]
        node: NodeId,
        #[n(2)]
        epoch: VmEpoch,
        /// Why here.
        #[n(3)]
        placement: String,
    },
    /// Replaces the settings of a VM (refused unless it is at `revision`).
    #[n(85)]
    UpdateVm {
        #[n(0)]
        vm: VmId,
        #[n(1)]
        revision: u64,
        #[n(2)]
        spec: VmSpec,
        /// The node on which the new settings fit. From any other the VM is placed again.
        #[n(3)]
        stay_on: Option<NodeId>,
    },
    /// Leader: the lease of a VM has expired, so it leaves its node.
    #[n(86)]
    ExpireVm {
        #[n(0)]
        start: StartId,
    },
    /// Planner: the lease of a VM's owner has ended.
    #[n(87)]
    DeleteOrphanVm {
        #[n(0)]
        vm: VmId,
    },
    /// A VM loses the settings that a rollback would restore.
    #[n(150)]
    ForgetPreviousVmSpec {
        #[n(0)]
        vm: VmId,
    },
    /// Deploys, scales or deletes an app, or is a step of its roll-out.
    #[n(152)]
    ChangeApp {
        #[n(0)]
        name: String,
        #[n(1)]
        change: crate::AppChange,
    },
    /// Stops a guest, and moves the template that was saved of it from this name to its VM.
    #[n(155)]
    SuspendVm {
        #[n(0)]
        guest: base::StartId,
        #[n(1)]
        image: String,
    },
    /// Changes settings of a share group; `None` resets one.
    #[n(156)]
    ConfigureGroup {
        #[n(0)]
        group: String,
        #[n(1)]
        changes: Vec<(String, Option<String>)>,
    },
    /// Changes a job or one of its runs.
    #[n(154)]
    ChangeJob {
        #[n(0)]
        name: String,
        #[n(1)]
        change: crate::JobChange,
    },
    /// A step in getting a certificate for the host of an app.
    #[n(153)]
    ChangeAcme {
        #[n(0)]
        change: crate::acme::AcmeChange,
    },
    /// Planner: why a VM stays pending.
    #[n(14)]
    ExplainVm {
        #[n(0)]
        vm: VmId,
        #[n(1)]
        reason: String,
    },
    /// A node says what became of a VM; refused under a stale epoch.
    #[n(15)]
    ReportVm {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        report: VmReport,
    },
    /// The leader published the outbox up to here.
    #[n(16)]
    TrimOutbox {
        #[n(0)]
        through: u64,
    },
    /// A member is to give up its work for a while, or takes it up again.
    #[n(17)]
    DrainNode {
        #[n(0)]
        node: NodeId,
        /// `false`: it takes up its work again.
        #[n(1)]
        drain: bool,
    },
    /// A member is to go for good.
    #[n(18)]
    RemoveNode {
        #[n(0)]
        node: NodeId,
        /// It runs no more, says an operator: what it did is done elsewhere without waiting for it.
        #[n(1)]
        dead: bool,
        /// Who gets its replicas, if it can take them; otherwise whoever has the fewest. `None` leaves it as it was said before.
        #[n(2)]
        successor: Option<NodeId>,
    },
    /// Planner: a member was not heard of for too long, or is heard of again.
    #[n(19)]
    NodeLost {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        lost: bool,
    },
    /// Planner: nothing of the cluster is left on a member that goes.
    #[n(20)]
    ForgetNode {
        #[n(0)]
        node: NodeId,
    },
    /// A partition's leader says that the group has a retired replica no more.
    #[n(21)]
    RemoveReplica {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        replica: ReplicaId,
    },
    /// Planner: a VM leaves a node that is to be free of it (refused unless it is there under `epoch`).
    #[n(22)]
    EvictVm {
        #[n(0)]
        vm: VmId,
        #[n(1)]
        epoch: VmEpoch,
    },
    /// Planner: a partition can do without a replica (refused if it cannot). There is no way back.
    #[n(23)]
    RetireReplica {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        replica: ReplicaId,
    },
    /// A key gets a value.
    #[n(24)]
    PutKey {
        #[n(0)]
        key: String,
        #[cbor(n(1), with = "wire::blob")]
        value: Bytes,
        /// What the key must be for this, if that matters.
        #[n(2)]
        expect: Option<KeyExpect>,
        /// What becomes of the key in time.
        #[n(3)]
        life: KeyLife,
    },
    #[n(25)]
    DeleteKeys {
        /// The key, or what the keys begin with.
        #[n(0)]
        key: String,
        #[n(1)]
        prefix: bool,
        /// What the key must be for this, if that matters; not with `prefix`.
        #[n(2)]
        expect: Option<KeyExpect>,
    },
    /// For a caller whose roles are limited to a prefix.
    #[n(101)]
    GrantOwnedLease {
        #[n(0)]
        ttl_ms: u64,
        #[n(1)]
        owner: String,
    },
    #[n(26)]
    GrantLease {
        /// Time to live, in milliseconds.
        #[n(0)]
        ttl_ms: u64,
    },
    /// Changes the schema registry.
    #[n(75)]
    ChangeSchemas {
        /// The registry's revision against which the change was checked.
        #[n(0)]
        seen: u64,
        #[n(1)]
        change: crate::schemas::Change,
    },
    /// A command that is carried out once, however often it comes under that name.
    #[n(28)]
    Once {
        #[n(0)]
        key: OnceKey,
        #[n(1)]
        command: Box<Command>,
    },
    /// The command of a guest. It is refused if the guest has been replaced.
    #[n(151)]
    Fenced {
        #[n(0)]
        guest: StartId,
        #[n(1)]
        command: Box<Command>,
    },
    /// The history loses the values of the keys that were deleted up to this revision.
    #[n(145)]
    EraseDeletedValues {
        #[n(0)]
        through: u64,
    },
    /// A lease ends, and the keys bound to it go.
    #[n(27)]
    EndLease {
        #[n(0)]
        lease: LeaseId,
        /// Its time was over, says the leader.
        #[n(1)]
        expired: bool,
    },
    /// A node cannot read some records of its replica: it is built anew from the others (refused if no other has them).
    #[n(42)]
    ReplaceReplica {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        replica: ReplicaId,
    },
    /// An operator says where the replicas of a partition belong.
    #[n(65)]
    Reassign {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        wanted: Reassignment,
    },
    /// Creates a topic whose replicas an operator places.
    #[n(66)]
    CreateAssignedTopic {
        #[n(0)]
        name: String,
        #[n(1)]
        topic_id: TopicId,
        /// The nodes of each partition, the preferred leader first.
        #[n(2)]
        assignments: Vec<Vec<NodeId>>,
        #[n(3)]
        config: Vec<(String, String)>,
    },
    /// Gives a topic more partitions, whose replicas an operator places.
    #[n(67)]
    GrowAssignedTopic {
        #[n(0)]
        name: String,
        /// How many it has afterwards.
        #[n(1)]
        partitions: u32,
        /// The nodes of each new partition.
        #[n(2)]
        assignments: Vec<Vec<NodeId>>,
    },
    /// Changes dynamic broker settings; `None` removes one.
    #[n(68)]
    ConfigureBroker {
        /// `None`: the defaults of all nodes.
        #[n(0)]
        node: Option<NodeId>,
        #[n(1)]
        changes: Vec<(String, Option<u64>)>,
    },
    /// Changes settings of the cluster; `None` is the default.
    #[n(141)]
    ConfigureCluster {
        #[n(0)]
        changes: Vec<(String, Option<String>)>,
    },
    /// Creates `__consumer_offsets`, unless a topic has that name.
    #[n(142)]
    CreateOffsetsTopic,
    /// Creates `muster.history`, unless a topic has that name.
    #[n(157)]
    CreateHistoryTopic,
    /// Changes settings of a topic; `None` is the default.
    #[n(43)]
    ConfigureTopic {
        #[n(0)]
        name: String,
        #[n(1)]
        changes: Vec<(String, Option<String>)>,
        /// Settings that are not named go back to their defaults.
        #[n(2)]
        replace: bool,
    },
    /// Adds those of the ACLs that do not exist yet.
    #[n(115)]
    CreateAcls {
        #[n(0)]
        acls: Vec<auth::acl::Acl>,
    },
    /// Removes those of the ACLs that exist.
    #[n(116)]
    DeleteAcls {
        #[n(0)]
        acls: Vec<auth::acl::Acl>,
    },
    /// Changes a user's password for single mechanisms. A user who does not exist is created, without a role.
    #[n(117)]
    SetScramCredentials {
        #[n(0)]
        user: String,
        #[n(1)]
        set: Vec<auth::scram::ScramCredential>,
        #[n(2)]
        remove: Vec<auth::scram::ScramMechanism>,
    },
    /// Sets quotas of Kafka clients, or removes them (`None`).
    #[n(60)]
    SetQuotas {
        #[n(0)]
        entity: crate::QuotaEntity,
        #[n(1)]
        changes: Vec<(crate::QuotaKind, Option<u64>)>,
    },
    /// Creates or replaces the certificate authority.
    #[n(110)]
    ChangeAuthority {
        #[n(0)]
        change: crate::AuthorityChange,
    },
    /// Names an image, deletes a name, or says where a file is.
    #[n(80)]
    ChangeImages {
        #[n(0)]
        change: crate::ImageChange,
    },
    /// Records a task for the node of a volume, which may be a new one.
    #[n(95)]
    ChangeVolume {
        #[n(0)]
        name: String,
        #[n(1)]
        change: compute::VolumeChange,
    },
    /// That node has carried it out, or cannot.
    #[n(96)]
    FinishVolumeTask {
        #[n(0)]
        name: String,
        #[n(1)]
        task: u64,
        #[n(2)]
        failure: Option<(ErrorCode, String)>,
    },
    /// Since cluster version 5.
    #[n(159)]
    AdvanceVolumeTask {
        #[n(0)]
        name: String,
        #[n(1)]
        task: u64,
        #[n(2)]
        step: compute::VolumeStep,
    },
    /// Changes a secret, or the keys for secrets.
    #[n(130)]
    ChangeSecrets {
        #[n(0)]
        change: crate::SecretChange,
    },
    /// Changes a link, or records its progress.
    #[n(160)]
    ChangeLink {
        #[n(0)]
        name: String,
        #[n(1)]
        change: crate::links::LinkChange,
    },
    /// Begins a move of the balancer, or ends the one in progress.
    #[n(161)]
    Balance {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        wanted: Option<crate::moves::Move>,
    },
    /// Begins or aborts the live migration of a guest.
    #[n(163)]
    MoveVm {
        #[n(0)]
        guest: base::StartId,
        #[n(1)]
        change: crate::MoveChange,
    },
    /// Changes the store of tiered topics, or records that objects are deleted.
    #[n(162)]
    ChangeTiers {
        #[n(0)]
        change: crate::tiers::TierChange,
    },
    /// Lets one voter of a group without a majority go on alone, and gives up all other replicas.
    #[n(165)]
    ReviveGroup {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        survivor: ReplicaId,
        /// The furthest position of a consumer group in it.
        #[n(2)]
        resumes_at: Option<i64>,
    },
    /// A node's condition has changed.
    #[n(164)]
    ReportNode {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        condition: crate::NodeCondition,
    },
    /// Creates or deletes a webhook, or records its progress.
    #[n(131)]
    ChangeWebhook {
        #[n(0)]
        name: String,
        #[n(1)]
        change: crate::WebhookChange,
    },
    /// Raises or clears an alert.
    #[n(137)]
    ChangeAlert {
        #[n(0)]
        change: crate::AlertChange,
    },
    /// Sets the schedule of backups, or is a step of a backup or a restore.
    #[n(140)]
    ChangeBackups {
        #[n(0)]
        change: crate::BackupChange,
    },
    /// Somebody needs coordinators: they are made, unless they are there.
    #[n(44)]
    CreateCoordinators {
        #[n(0)]
        kind: CoordinatorKind,
        /// Groups of replicas that share the work.
        #[n(1)]
        partitions: u32,
    },
    /// Creates the topic of the audit trail, unless it exists.
    #[n(120)]
    StartAudit,
    /// Sets the identity provider, or the roles of its groups.
    #[n(121)]
    ChangeSso {
        #[n(0)]
        change: crate::SsoChange,
    },
    /// Attaches or detaches an Erlang cluster, moves its connections, or reports on it.
    #[n(125)]
    ChangeBeam {
        #[n(0)]
        name: String,
        #[n(1)]
        change: crate::BeamChange,
    },
    /// Gives a topic more partitions.
    #[n(45)]
    GrowTopic {
        #[n(0)]
        name: String,
        /// How many it has afterwards.
        #[n(1)]
        partitions: u32,
        /// The topic's own, so that the command alone says how much it adds to the state.
        #[n(2)]
        replication_factor: Option<u16>,
    },
    /// Planner: from now on everything up to `version` may be used (refused unless every member can it). Never lowered.
    #[n(40)]
    SetClusterVersion {
        #[n(0)]
        version: ClusterVersion,
    },
    /// An operator holds the cluster at a version, or lets it rise again (`None`).
    #[n(41)]
    HoldVersion {
        /// Not below the active one.
        #[n(0)]
        at: Option<ClusterVersion>,
    },
}

impl Command {
    /// The command itself, without the [`Command::Fenced`] and [`Command::Once`] around it.
    #[must_use]
    pub fn body(&self) -> &Command {
        match self.unfenced() {
            Command::Once { command, .. } => command,
            body => body,
        }
    }

    /// The command without the [`Command::Fenced`] around it.
    #[must_use]
    pub fn unfenced(&self) -> &Command {
        match self {
            Command::Fenced { command, .. } => command,
            command => command,
        }
    }

    /// Fences the command if its sender is a guest.
    #[must_use]
    pub fn sent_by(self, guest: Option<StartId>) -> Command {
        match guest {
            Some(guest) => Command::Fenced { guest, command: Box::new(self) },
            None => self,
        }
    }
}

/// What a key must be for a command to change it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum KeyExpect {
    /// Not there.
    #[n(0)]
    Absent,
    /// Last changed at that revision.
    #[n(1)]
    Revision(#[n(0)] u64),
    /// Of that value.
    #[n(2)]
    Value(#[cbor(n(0), with = "wire::blob")] Bytes),
}

/// How long a key lives if nobody deletes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum KeyLife {
    /// For good.
    #[n(0)]
    Lasting,
    /// As long as that lease.
    #[n(1)]
    Bound(#[n(0)] LeaseId),
    /// So many milliseconds, under a new lease of its own.
    #[n(2)]
    Ttl(#[n(0)] u64),
}

/// What applying a command gave.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum CommandResult {
    /// Done; nothing to tell.
    #[n(0)]
    Done,
    #[n(1)]
    SessionOpened {
        #[n(0)]
        session: SessionId,
    },
    #[n(2)]
    NodeAdmitted {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        meta_replica: ReplicaId,
    },
    #[n(3)]
    TokenCreated {
        #[n(0)]
        token_id: u64,
    },
    #[n(4)]
    TopicCreated {
        #[n(0)]
        topic_id: TopicId,
        #[n(1)]
        groups: Vec<GroupId>,
    },
    #[n(5)]
    VmCreated {
        #[n(0)]
        vm: VmId,
    },
    #[n(6)]
    ReplicaAdded {
        #[n(0)]
        replica: ReplicaId,
    },
    /// Refused, deterministically; nothing changed.
    #[n(7)]
    Refused {
        #[n(0)]
        code: ErrorCode,
        #[n(1)]
        message: String,
    },
    #[n(8)]
    KeyPut {
        /// Of this change: see [`crate::Metadata::revision`].
        #[n(0)]
        revision: u64,
        /// Changes of the key since it was created, this one among them.
        #[n(1)]
        version: u64,
        #[n(2)]
        lease: Option<LeaseId>,
    },
    #[n(9)]
    KeysDeleted {
        #[n(0)]
        revision: u64,
        #[n(1)]
        count: u64,
    },
    #[n(95)]
    VolumeTask {
        #[n(0)]
        task: u64,
    },
    /// The id of a job, or of what it has staged.
    #[n(140)]
    BackupStep {
        #[n(0)]
        id: u64,
    },
    #[n(141)]
    Restored,
    #[n(154)]
    RunCreated {
        #[n(0)]
        run: u64,
    },
    #[n(20)]
    SchemaRegistered {
        #[n(0)]
        id: u32,
    },
    #[n(10)]
    LeaseGranted {
        #[n(0)]
        lease: LeaseId,
    },
}
