//! The life of a small cluster, told in commands: each event is published at least once, and many commands are refused.

#![allow(dead_code, reason = "each crate that includes this uses a part of it")]

pub mod beam;
pub mod version_4;
pub mod version_5;

use std::collections::BTreeSet;

use base::{
    ClusterId, ClusterVersion, EndpointId, GroupId, Incarnation, LeaseId, NodeId, RecoveryId, ReplicaId, SessionId,
    TopicId, VersionRange, VmEpoch, VmId, VmIncarnation, Wall,
};
use bytes::Bytes;
use compute::{VmReport, VmReportEvent, VmSpec};
use metadata::{
    Command, CommandEnvelope, CommandOrigin, CommandResult, CoordinatorKind, KeyExpect, KeyLife, Metadata, OnceKey,
    Survival, token_hash,
};
use wire::{Member, NodeAddress};

/// When the cluster was formed; a command comes each second.
const BEGIN: i64 = 1_767_225_600_000;
const SECRET: [u8; 32] = [8; 32];

/// Applies the whole story; `heard` gets each command with its result, and the state after it.
pub fn tell(mut heard: impl FnMut(&Command, &CommandResult, &Metadata)) -> Metadata {
    let first = Member { versions: VersionRange { min: ClusterVersion::V1, max: ClusterVersion::V1 }, ..member(1) };
    let mut state = Metadata::bootstrap(ClusterId([1; 16]), first, Wall(BEGIN));
    let mut sequence = 0;
    for command in commands() {
        let index = state.applied + 1;
        let opens = matches!(command, Command::OpenSession { .. });
        sequence += u64::from(!opens);
        let origin = CommandOrigin { session: SessionId(1), sequence, acknowledged: 0 };
        let wall = Wall(BEGIN + 1_000 * (index as i64 - 1));
        let result = state.apply(index, &CommandEnvelope::new((!opens).then_some(origin), wall, command.clone()));
        heard(&command, &result, &state);
    }
    state
}

/// The state after a recovery of the first node, which lost the second partition of a topic.
pub fn recovered(state: &Metadata) -> Metadata {
    let kept: BTreeSet<GroupId> = state.partitions.keys().copied().filter(|group| *group != GroupId(3)).collect();
    let recovery = RecoveryId([9; 16]);
    let survival = Survival {
        node: NodeId(1),
        store: 5,
        recovery,
        kept: &kept,
        published: 0,
        read_beyond: &[].into(),
        now: Wall(BEGIN),
    };
    state.recovered(survival).0
}

/// What comes with version 3: a replica is damaged, on a node that joined later, a topic gets other settings, and there are
/// consumer groups.
pub fn later(state: &Metadata) -> Metadata {
    tell_later(state, |_, _, _| {})
}

/// Applies the story of version 3; `heard` gets each command with its result, and the state after it.
pub fn tell_later(state: &Metadata, mut heard: impl FnMut(&Command, &CommandResult, &Metadata)) -> Metadata {
    let mut apply = |state: &mut Metadata, command: Command| {
        let index = state.applied + 1;
        let wall = Wall(BEGIN + 1_000 * (index as i64 - 1));
        let result = state.apply(index, &CommandEnvelope::new(None, wall, command.clone()));
        heard(&command, &result, state);
        result
    };
    let mut state = state.clone();
    state.cluster_version = ClusterVersion::V3;
    let token = Command::CreateToken { secret_hash: token_hash(&SECRET), expires: Wall(i64::MAX), uses: 1 };
    if let CommandResult::TokenCreated { token_id } = apply(&mut state, token) {
        let versions = VersionRange { min: ClusterVersion::V1, max: ClusterVersion::V3 };
        let member = Member { versions, ..member(7) };
        apply(&mut state, Command::AdmitNode { token_id, secret: SECRET, member });
    }
    let (name, topic_id, config) = ("copied".to_owned(), TopicId([4; 16]), Vec::new());
    let create = Command::CreateTopic { name, topic_id, partitions: 1, replication_factor: Some(2), config };
    if let CommandResult::TopicCreated { groups, .. } = apply(&mut state, create) {
        let (group, replica) = (groups[0], state.partitions[&groups[0]].replicas[1].replica);
        apply(&mut state, Command::ReplaceReplica { group, replica });
        let changes = vec![("retention.ms".to_owned(), Some("-1".to_owned()))];
        apply(&mut state, Command::ConfigureTopic { name: "copied".into(), changes, replace: false });
        apply(&mut state, Command::Reassign { group, wanted: metadata::Reassignment::To(vec![NodeId(1)]) });
    }
    of_a_service().into_iter().for_each(|command| drop(apply(&mut state, command)));
    apply(&mut state, Command::CreateCoordinators { kind: CoordinatorKind::ConsumerGroups, partitions: 2 });
    apply(&mut state, Command::GrowTopic { name: "copied".into(), partitions: 2, replication_factor: Some(2) });
    apply(&mut state, Command::StartAudit);
    apply(&mut state, Command::ChangeSso { change: metadata::SsoChange::Configure(Box::default()) });
    let change = metadata::WebhookChange::Create(Box::default());
    apply(&mut state, Command::ChangeWebhook { name: "hook".into(), change });
    let change = metadata::SecretChange::Put("password".into(), auth::Sealed::default());
    apply(&mut state, Command::ChangeSecrets { change });
    for change in beam::changes(state.applied + 1) {
        apply(&mut state, Command::ChangeBeam { name: "shop".into(), change });
    }
    for (change, failure) in of_a_volume() {
        if let CommandResult::VolumeTask { task } =
            apply(&mut state, Command::ChangeVolume { name: "data".into(), change })
        {
            apply(&mut state, Command::FinishVolumeTask { name: "data".into(), task, failure });
        }
    }
    for change in of_an_alert() {
        apply(&mut state, Command::ChangeAlert { change });
    }
    for change in of_backups(state.applied + 1) {
        apply(&mut state, Command::ChangeBackups { change });
    }
    state
}

/// Three jobs. Each has the index of its first entry as its id.
fn of_backups(first: u64) -> [metadata::BackupChange; 6] {
    use metadata::BackupChange::{Begin, End, Publish};
    use metadata::BackupJobKind::{Backup, Restore};
    use metadata::BackupOutcome::{Done, Failed};
    let name = "20260101-000000-000";
    [
        Begin(Backup, NodeId(1)),
        End(first, Failed("the store is full".into())),
        Begin(Backup, NodeId(1)),
        End(first + 2, Done(name.into())),
        Begin(Restore, NodeId(1)),
        Publish { job: first + 4, backup: name.into(), objects: 0 },
    ]
}

fn of_an_alert() -> [metadata::AlertChange; 2] {
    let key = metadata::AlertKey { kind: "node_unreachable".into(), subject: "node2".into() };
    let (summary, remedy) = ("node2 does not answer".into(), "start it".into());
    let severity = metadata::AlertSeverity::Critical;
    let alert = metadata::Alert { key: key.clone(), severity, summary, remedy, reported_by: None };
    [metadata::AlertChange::Raise(Box::new(alert)), metadata::AlertChange::Clear(key)]
}

/// Each change, and why it fails if it does.
fn of_a_volume() -> Vec<(compute::VolumeChange, Option<(base::ErrorCode, String)>)> {
    use compute::VolumeChange::{Create, Delete, DeleteSnapshot, Grow, Restore, Snapshot};
    vec![
        (Create { node: NodeId(1), size_mib: 1_024, owner: None, replicas: None }, None),
        (Snapshot("monday".into()), Some((base::ErrorCode::DiskFull, "the disk is full".into()))),
        (Snapshot("monday".into()), None),
        (Grow(2_048), None),
        (Restore("monday".into()), None),
        (DeleteSnapshot("monday".into()), None),
        (Delete, None),
    ]
}

fn member(number: u8) -> Member {
    let address = NodeAddress { endpoint: EndpointId([number; 32]), ..NodeAddress::default() };
    let node = NodeId(u64::from(number));
    let versions = VersionRange { max: ClusterVersion::V2, ..VersionRange::BINARY };
    Member { node, name: format!("node{number}"), address, versions, ..Member::default() }
}

fn commands() -> Vec<Command> {
    let open = Command::OpenSession { node: NodeId(1), incarnation: Incarnation(1) };
    [vec![open], of_nodes(), of_topics(), of_vms(), of_departures(), of_keys()].concat()
}

fn of_nodes() -> Vec<Command> {
    let version = ClusterVersion::V2;
    let admit = |number, token_id| Command::AdmitNode { token_id, secret: SECRET, member: member(number) };
    vec![
        Command::CreateToken { secret_hash: token_hash(&SECRET), expires: Wall(BEGIN + 1_000_000), uses: 3 },
        admit(2, 1),
        admit(3, 1),
        admit(4, 1),
        admit(5, 1),
        admit(5, 9),
        Command::SetClusterVersion { version },
        Command::UpdateNode { member: member(1) },
        Command::UpdateNode { member: member(9) },
        Command::SetClusterVersion { version },
        Command::UpdateNode { member: Member { versions: VersionRange::default(), ..member(2) } },
        Command::HoldVersion { at: Some(ClusterVersion::V1) },
        Command::HoldVersion { at: Some(version) },
        Command::HoldVersion { at: None },
        Command::RevokeToken { token_id: 1 },
        Command::RevokeToken { token_id: 1 },
        Command::RemoveNode { node: NodeId(4), dead: true, successor: None },
        Command::ForgetNode { node: NodeId(4) },
    ]
}

fn of_topics() -> Vec<Command> {
    let create = |name: &str, partitions, replication_factor| Command::CreateTopic {
        name: name.into(),
        topic_id: TopicId([3; 16]),
        partitions,
        replication_factor,
        config: Vec::new(),
    };
    let delete = |name: &str| Command::DeleteTopic { name: name.into() };
    vec![
        create("orders", 2, None),
        create("orders", 2, None),
        create("no topic", 1, None),
        create("too-many", 9_999, None),
        create("too-wide", 1, Some(9)),
        create("vm.web.console", 1, None),
        create("short-lived", 1, Some(1)),
        Command::AddReplica { group: GroupId(2), node: NodeId(1) },
        Command::AddReplica { group: GroupId(99), node: NodeId(1) },
        Command::RetireReplica { group: GroupId(2), replica: ReplicaId(1) },
        Command::RemoveReplica { group: GroupId(2), replica: ReplicaId(1) },
        delete("short-lived"),
        delete("short-lived"),
        delete("muster.events"),
    ]
}

fn vm_report(epoch: u64, incarnation: u64, event: VmReportEvent) -> Command {
    let (epoch, incarnation) = (VmEpoch(epoch), VmIncarnation(incarnation));
    Command::ReportVm { node: NodeId(1), report: VmReport { vm: VmId(1), epoch, incarnation, event } }
}

fn of_vms() -> Vec<Command> {
    use VmReportEvent::{Exited, Failed, Ready, Removed, Started, Stopped};
    let create = |name: &str, cpus, memory_mib| {
        let spec = VmSpec { cpus, memory_mib, image: "minimal".into(), node: None, options: None };
        Command::CreateVm { name: name.into(), spec }
    };
    let name = || "web".to_owned();
    let assign = |epoch| Command::AssignVm {
        vm: VmId(1),
        node: NodeId(1),
        epoch: VmEpoch(epoch),
        placement: "node1 has 1024 MiB of 1024 MiB free".into(),
    };
    let mut commands = vec![
        create("web", 1, 128),
        create("web", 1, 128),
        create("No name", 1, 128),
        create("tiny", 1, 1),
        create("huge", 9_999, 128),
        Command::ExplainVm { vm: VmId(1), reason: "no node has 128 MiB free".into() },
        assign(7),
        assign(1),
        assign(2),
        vm_report(1, 1, Started),
        vm_report(1, 1, Ready),
        vm_report(9, 1, Ready),
        vm_report(1, 1, Exited { reason: "the guest panicked".into() }),
        vm_report(1, 2, Ready),
        Command::StopVm { name: name() },
        vm_report(1, 2, Stopped),
        Command::StartVm { name: name() },
        vm_report(1, 3, Failed { reason: "QEMU is missing".into() }),
        Command::StartVm { name: name() },
    ];
    commands.extend((4..=14).map(|run| vm_report(1, run, Exited { reason: "the guest panicked".into() })));
    commands.extend([
        Command::DeleteTopic { name: "vm.web.console".into() },
        Command::DeleteVm { name: name() },
        Command::StopVm { name: name() },
        Command::StartVm { name: name() },
        vm_report(1, 14, Removed),
        Command::DeleteVm { name: name() },
        create("idle", 1, 128),
        Command::StopVm { name: "idle".into() },
        create("moved", 1, 128),
    ]);
    let (vm, epoch) = (VmId(3), VmEpoch(1));
    commands.push(Command::AssignVm { vm, node: NodeId(2), epoch, placement: "node2 was asked for".into() });
    commands
}

/// The stopped VM `idle` gets a health check.
fn of_a_service() -> Vec<Command> {
    let (vm, node, epoch, incarnation) = (VmId(2), NodeId(1), VmEpoch(1), VmIncarnation(1));
    let report = |event| Command::ReportVm { node, report: VmReport { vm, epoch, incarnation, event } };
    let mut options = Box::<compute::VmOptions>::default();
    options.program.health = Some(compute::HealthCheck {
        command: "true".into(),
        interval_ms: 1_000,
        timeout_ms: 1_000,
        retries: 3,
        start_period_ms: 0,
    });
    let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(options) };
    vec![
        Command::UpdateVm { vm, revision: 0, spec, stay_on: None },
        Command::StartVm { name: "idle".into() },
        Command::AssignVm { vm, node, epoch, placement: String::new() },
        report(VmReportEvent::Ready),
        report(VmReportEvent::Health { healthy: true, detail: String::new() }),
        report(VmReportEvent::Health { healthy: false, detail: "connection refused".into() }),
    ]
}

fn of_departures() -> Vec<Command> {
    let drain = |node, drain| Command::DrainNode { node: NodeId(node), drain };
    let remove = |node, dead| Command::RemoveNode { node: NodeId(node), dead, successor: None };
    let lost = |node, lost| Command::NodeLost { node: NodeId(node), lost };
    let evict = |epoch| Command::EvictVm { vm: VmId(3), epoch: VmEpoch(epoch) };
    vec![
        evict(1),
        drain(2, true),
        evict(1),
        Command::AssignVm { vm: VmId(3), node: NodeId(2), epoch: VmEpoch(2), placement: String::new() },
        drain(2, false),
        drain(9, true),
        lost(2, true),
        drain(2, true),
        lost(2, false),
        Command::ForgetNode { node: NodeId(2) },
        remove(2, true),
        evict(1),
        remove(3, false),
        Command::ForgetNode { node: NodeId(3) },
        remove(9, true),
    ]
}

fn of_keys() -> Vec<Command> {
    let put = |key: &str, expect, life| {
        let (key, value) = (key.to_owned(), Bytes::from_static(b"value"));
        Command::PutKey { key, value, expect, life }
    };
    let delete = |key: &str, prefix, expect| Command::DeleteKeys { key: key.into(), prefix, expect };
    let once = |command| Command::Once { key: OnceKey([4; 16]), command: Box::new(command) };
    let lease = LeaseId(1);
    vec![
        put("a/1", None, KeyLife::Lasting),
        put("a/1", Some(KeyExpect::Absent), KeyLife::Lasting),
        put("a/1", Some(KeyExpect::Revision(1)), KeyLife::Lasting),
        put("a/1", Some(KeyExpect::Value(Bytes::from_static(b"other"))), KeyLife::Lasting),
        put("", None, KeyLife::Lasting),
        put("a/2", None, KeyLife::Bound(lease)),
        Command::GrantLease { ttl_ms: 1 },
        Command::GrantLease { ttl_ms: 5_000 },
        put("a/2", None, KeyLife::Bound(lease)),
        put("a/3", None, KeyLife::Ttl(5_000)),
        once(delete("a/1", false, None)),
        once(delete("a/1", false, None)),
        delete("a/1", false, None),
        delete("a/2", false, Some(KeyExpect::Absent)),
        Command::EndLease { lease, expired: false },
        Command::EndLease { lease, expired: false },
        delete("a/", true, None),
        delete("a/", true, None),
    ]
}
