//! The encodings of commands, their results and the whole state: those of every version stay readable, and stay what they
//! are.

use std::collections::BTreeMap;

use base::{
    ClusterId, ClusterVersion, EndpointId, ErrorCode, GroupId, Incarnation, LeaseId, NodeId, RecoveryId, ReplicaId,
    SessionId, TopicId, VersionRange, VmEpoch, VmId, VmIncarnation, Wall,
};
use bytes::Bytes;
use compute::{VmDesired, VmPhase, VmReport, VmReportEvent, VmSpec, VolumeChange};
use metadata::schemas::{Change, Digest, Format, Level, Mode, Reference, Schema, Settings};
use metadata::{
    Command, CommandEnvelope, CommandError, CommandOrigin, CommandResult, CoordinatorKind, KeyExpect, KeyLife,
    Metadata, NodeLifecycle, OnceKey, token_hash,
};
use wire::{Member, NodeAddress};

use crate::fixtures;
use crate::fixtures::Fixtures;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");
const V1: ClusterVersion = ClusterVersion::V1;
const V2: ClusterVersion = ClusterVersion::V2;
const V6: ClusterVersion = ClusterVersion::V6;

fn member(n: u8) -> Member {
    let address = NodeAddress { endpoint: EndpointId([n; 32]), ..NodeAddress::default() };
    let labels = BTreeMap::from([("zone".into(), "a".into())]);
    Member { name: format!("n{n}"), address, labels, store: 7, ..Member::default() }
}

fn spec() -> VmSpec {
    VmSpec { cpus: 1, memory_mib: 256, image: "minimal".into(), node: Some(NodeId(1)), options: None }
}

fn report(event: VmReportEvent) -> Command {
    let report = VmReport { vm: VmId(1), epoch: VmEpoch(1), incarnation: VmIncarnation(1), event };
    Command::ReportVm { node: NodeId(1), report }
}

fn acls() -> Vec<auth::acl::Acl> {
    vec![auth::acl::Acl {
        user: "ann".into(),
        resource_type: auth::acl::ResourceType::Topic,
        name: "name".into(),
        pattern_type: auth::acl::PatternType::Prefixed,
        operation: auth::acl::AclOperation::Read,
        permission: auth::acl::AclPermission::Allow,
        host: Some([10, 0, 0, 1].into()),
    }]
}

fn set_scram_credentials() -> Command {
    let set = auth::scram::ScramRecord::new("password", &[1; 16]).credentials().to_vec();
    Command::SetScramCredentials { user: "name".into(), set, remove: vec![] }
}

fn set_quotas() -> Command {
    Command::SetQuotas {
        entity: metadata::QuotaEntity {
            user: metadata::QuotaName::Default,
            client_id: metadata::QuotaName::Named("name".into()),
        },
        changes: vec![(metadata::QuotaKind::ProducedBytes, Some(1_024)), (metadata::QuotaKind::RequestNanos, None)],
    }
}

fn volume_changes() -> [VolumeChange; 7] {
    [
        VolumeChange::Create { node: NodeId(1), size_mib: 64, owner: None, replicas: None },
        VolumeChange::Snapshot("old".into()),
        VolumeChange::Grow(128),
        VolumeChange::Restore("old".into()),
        VolumeChange::Clone { source: "name".into(), snapshot: Some("old".into()) },
        VolumeChange::DeleteSnapshot("old".into()),
        VolumeChange::Delete,
    ]
}

#[test]
fn volumes() {
    let mut fixtures = Fixtures::of(CRATE, "volumes");
    let convert = VolumeChange::Convert { replicas: 3, node: NodeId(2) };
    let changes = Vec::from_iter(volume_changes().into_iter().chain([convert.clone()]));
    fixtures.each(|it| if *it == convert { ClusterVersion::V5 } else { ClusterVersion::V3 }, &changes);
    let record = compute::VolumeRecord {
        owner: None,
        replication: None,
        draft: None,
        id: 1,
        name: "name".into(),
        node: NodeId(2),
        size_mib: 64,
        created: Wall(3),
        snapshots: vec![compute::VolumeSnapshot {
            id: 4,
            name: "old".into(),
            size_mib: 32,
            created: Wall(5),
            group: None,
        }],
        task: Some(compute::VolumeTask { id: 8, change: VolumeChange::Grow(128) }),
        failure: Some(compute::VolumeFailure { task: 7, code: ErrorCode::DiskFull, reason: "why".into() }),
        succeeded: Some(6),
        unclean: None,
    };
    fixtures.value(ClusterVersion::V3, "record", &record);
    let unclean = Some(compute::UncleanShutdown { deleted_vm: Some("web".into()) });
    fixtures.value(ClusterVersion::V4, "unclean", &compute::VolumeRecord { unclean, ..record.clone() });
    let group = base::GroupId::of_volume(9);
    let replicated = compute::VolumeRecord {
        replication: Some(compute::Replication { replicas: 3, group: Some(group) }),
        draft: Some(compute::VolumeDraft { id: 10, groups: vec![group] }),
        task: Some(compute::VolumeTask { id: 8, change: VolumeChange::Convert { replicas: 1, node: NodeId(2) } }),
        ..record
    };
    fixtures.value(ClusterVersion::V5, "replicated", &replicated);
    let steps =
        [compute::VolumeStep::Assign(NodeId(2)), compute::VolumeStep::Draft(NodeId(2)), compute::VolumeStep::Adopt(10)];
    fixtures.each(|_| ClusterVersion::V5, &steps);
    let owner = Some(compute::VolumeOwner { project: "shop".into(), is_cache: true });
    let create = VolumeChange::Create { node: NodeId(2), size_mib: 64, owner: owner.clone(), replicas: Some(3) };
    fixtures.value(ClusterVersion::V5, "create-with-owner", &create);
    let staged =
        metadata::RestorePart::Volume { name: "name".into(), node: NodeId(2), size_mib: 64, owner, replicas: Some(3) };
    fixtures.value(ClusterVersion::V5, "restore-with-owner", &staged);
    let restoring = metadata::Restoring { proven_apps: Some(vec!["shop".into()]), ..Default::default() };
    fixtures.value(ClusterVersion::V5, "restoring-with-proven-apps", &restoring);
    fixtures.finish();
}

#[test]
fn services() {
    use compute::service::{Exit, Service};

    let mut fixtures = Fixtures::of(CRATE, "services");
    let service = Service {
        suspended: None,
        roles_at_start: None,
        volume_grants: None,
        revision: 2,
        fencing: compute::Fencing::On,
        exit: Some(Exit { code: Some(3), reason: "why".into() }),
        healthy: Some(false),
        has_run: true,
        lost_on: Some(NodeId(4)),
        previous: None,
        failed_starts: None,
        worked: None,
        written_volumes: None,
        takes_egress_changes: None,
        mobility: None,
        migration: None,
    };
    fixtures.value(ClusterVersion::V3, "service", &service);
    let updated = Service {
        previous: Some(Box::new(VmSpec { options: Some(Box::default()), ..spec() })),
        failed_starts: Some(vec![compute::relocation::FailedStart { node: NodeId(5), reason: "why not".into() }]),
        worked: Some(true),
        written_volumes: Some(vec![6]),
        ..service
    };
    fixtures.value(ClusterVersion::V4, "updated", &updated);
    fixtures.value(
        ClusterVersion::V5,
        "takes-egress-changes",
        &Service { takes_egress_changes: Some(true), ..updated },
    );
    fixtures.finish();
}

fn service_commands() -> Vec<Command> {
    let (vm, spec) = (VmId(5), VmSpec { options: Some(Box::default()), ..spec() });
    vec![
        Command::UpdateVm { vm, revision: 2, spec, stay_on: Some(NodeId(3)) },
        Command::ExpireVm { start: compute::StartId { vm, epoch: VmEpoch(6), incarnation: VmIncarnation(7) } },
        Command::DeleteOrphanVm { vm },
        Command::ForgetPreviousVmSpec { vm },
        Command::ChangeAcme {
            change: metadata::acme::AcmeChange::Challenge { host: "a.test".into(), answer: "t.k".into() },
        },
        Command::ChangeJob { name: "tidy".into(), change: metadata::JobChange::Run(metadata::RunRequest::default()) },
        Command::SuspendVm {
            guest: compute::StartId { vm, epoch: VmEpoch(6), incarnation: VmIncarnation(7) },
            image: "saved".into(),
        },
        Command::MoveVm {
            guest: compute::StartId { vm, epoch: VmEpoch(6), incarnation: VmIncarnation(7) },
            change: metadata::MoveChange::Begin { to: NodeId(3) },
        },
        Command::ConfigureGroup { group: "pool".into(), changes: vec![("share.isolation.level".into(), None)] },
        Command::ChangeApp { name: "web".into(), change: metadata::AppChange::Scale(3) },
        Command::DeleteOrphanVm { vm }.sent_by(Some(compute::StartId {
            vm,
            epoch: VmEpoch(6),
            incarnation: VmIncarnation(7),
        })),
    ]
}

fn commands() -> Vec<Command> {
    let (node, group, replica, vm, epoch) = (NodeId(2), GroupId(3), ReplicaId(4), VmId(5), VmEpoch(6));
    let name = || "name".to_owned();
    vec![
        Command::OpenSession { node, incarnation: Incarnation(9) },
        Command::AdmitNode { token_id: 1, secret: [8; 32], member: member(2) },
        Command::UpdateNode { member: member(2) },
        Command::CreateToken { secret_hash: token_hash(&[8; 32]), expires: Wall(1_000), uses: 2 },
        Command::RevokeToken { token_id: 1 },
        Command::CreateTopic {
            name: name(),
            topic_id: TopicId([3; 16]),
            partitions: 2,
            replication_factor: Some(3),
            config: vec![("retention.ms".into(), "-1".into())],
        },
        Command::DeleteTopic { name: name() },
        Command::AddReplica { group, node },
        Command::ReplicaVoter { group, replica, demoted: true },
        Command::CreateVm { name: name(), spec: spec() },
        Command::StopVm { name: name() },
        Command::StartVm { name: name() },
        Command::DeleteVm { name: name() },
        Command::AssignVm { vm, node, epoch, placement: "why".into() },
        Command::ExplainVm { vm, reason: "why not".into() },
        report(VmReportEvent::Exited { reason: "why".into() }),
        Command::TrimOutbox { through: 12 },
        set_quotas(),
        Command::CreateAcls { acls: acls() },
        Command::DeleteAcls { acls: acls() },
        set_scram_credentials(),
        Command::ChangeImages { change: image_changes()[1].clone() },
        Command::ChangeAuthority {
            change: metadata::AuthorityChange::Prepare(metadata::AuthorityRecord {
                certificate: vec![1, 2],
                key: auth::Sealed { key: 3, bytes: vec![4] },
                created: Wall(5),
            }),
        },
        Command::DrainNode { node, drain: true },
        Command::RemoveNode { node, dead: true, successor: Some(NodeId(7)) },
        Command::NodeLost { node, lost: true },
        Command::ChangeAlert { change: metadata::AlertChange::Clear(metadata::AlertKey::default()) },
        Command::ForgetNode { node },
        Command::StartAudit,
        Command::ChangeSso { change: metadata::SsoChange::Disable },
        Command::ChangeBackups { change: metadata::BackupChange::Begin(metadata::BackupJobKind::Restore, node) },
        Command::ChangeSecrets { change: metadata::SecretChange::Delete(name()) },
        Command::ChangeLink { name: name(), change: metadata::links::LinkChange::Delete },
        Command::Balance {
            group,
            wanted: Some(metadata::moves::Move { from: vec![node], to: vec![NodeId(9)], bytes: 5 }),
        },
        Command::ChangeTiers { change: metadata::tiers::TierChange::Configure(Box::default()) },
        Command::ReviveGroup { group, survivor: replica, resumes_at: Some(7) },
        Command::ReportNode {
            node,
            condition: metadata::NodeCondition {
                misfits: Some([(GroupId(3), 4)].into()),
                room_mib: Some(1),
                lacks_store: true,
                is_silent: true,
                full_replicas: [(group, 2)].into(),
            },
        },
        Command::ChangeWebhook { name: name(), change: metadata::WebhookChange::Delete },
        Command::RemoveReplica { group, replica },
        Command::EvictVm { vm, epoch },
        Command::RetireReplica { group, replica },
        Command::ReplaceReplica { group, replica },
        Command::Reassign { group, wanted: metadata::Reassignment::To(vec![node]) },
        Command::CreateAssignedTopic {
            name: name(),
            topic_id: TopicId([4; 16]),
            assignments: vec![vec![node]],
            config: vec![("retention.ms".into(), "5".into())],
        },
        Command::GrowAssignedTopic { name: name(), partitions: 2, assignments: vec![vec![node]] },
        Command::ConfigureBroker { node: Some(node), changes: vec![("rate".into(), Some(5))] },
        Command::ConfigureCluster { changes: vec![("log.level".into(), Some("warn".into())), (name(), None)] },
        Command::CreateOffsetsTopic,
        Command::CreateHistoryTopic,
        Command::RestartVm { name: name() },
        Command::GrowTopic { name: name(), partitions: 4, replication_factor: Some(3) },
        Command::ConfigureTopic {
            name: name(),
            changes: vec![("retention.ms".into(), Some("-1".into())), ("segment.ms".into(), None)],
            replace: true,
        },
        Command::CreateCoordinators { kind: CoordinatorKind::ConsumerGroups, partitions: 2 },
        Command::PutKey {
            key: name(),
            value: Bytes::from_static(b"value"),
            expect: Some(KeyExpect::Revision(7)),
            life: KeyLife::Bound(LeaseId(3)),
        },
        Command::DeleteKeys { key: name(), prefix: true, expect: Some(KeyExpect::Absent) },
        Command::GrantLease { ttl_ms: 5_000 },
        Command::GrantOwnedLease { ttl_ms: 5_000, owner: name() },
        Command::ChangeAccess { change: metadata::AccessChange::DeleteUser { name: name() } },
        Command::ChangeVolume { name: name(), change: VolumeChange::Grow(128) },
        Command::AdvanceVolumeTask { name: name(), task: 7, step: compute::VolumeStep::Adopt(8) },
        Command::FinishVolumeTask { name: name(), task: 7, failure: Some((ErrorCode::DiskFull, "why".into())) },
        Command::ChangeBeam { name: name(), change: metadata::BeamChange::Detach },
        Command::EndLease { lease: LeaseId(3), expired: true },
        Command::EraseDeletedValues { through: 7 },
        Command::Once { key: OnceKey([4; 16]), command: Box::new(Command::DeleteTopic { name: name() }) },
        Command::ChangeSchemas { seen: 7, change: schema_changes()[1].clone() },
        Command::SetClusterVersion { version: V1 },
        Command::HoldVersion { at: Some(ClusterVersion::V2) },
    ]
}

fn schema_changes() -> [Change; 3] {
    let schema = Box::new(Schema {
        format: Format::Protobuf,
        text: "text".into(),
        descriptor: Bytes::from_static(b"descriptor"),
        references: vec![Reference { name: "name".into(), subject: "other".into(), version: 4 }],
        metadata: Some("{}".into()),
        rule_set: Some("{}".into()),
        digest: Digest([1; 32]),
        canonical: Digest([2; 32]),
        normalized: Digest([3; 32]),
    });
    let settings = Settings { level: Some(Level::Full), normalize: Some(true), mode: Some(Mode::Import) };
    [
        Change::Register { subject: "subject".into(), version: 2, id: Some(3), schema },
        Change::Delete { subject: "subject".into(), versions: vec![2], permanent: false },
        Change::Configure { subject: Some("subject".into()), settings },
    ]
}

#[test]
fn schemas() {
    let (mut fixtures, mut state) = (Fixtures::of(CRATE, "schemas"), Metadata::default());
    state.cluster_version = ClusterVersion::V3;
    fixtures.each(|_| ClusterVersion::V3, &schema_changes());
    for change in schema_changes() {
        state.schemas.apply(state.schemas.revision, &change);
    }
    fixtures.bytes(ClusterVersion::V3, "state", &state.encode(), |bytes| match Metadata::decode(bytes) {
        Ok(read) if read == state => Ok(()),
        other => Err(format!("is read as {other:?}")),
    });
    fixtures.finish();
}

fn image_changes() -> [metadata::ImageChange; 3] {
    let config = compute::ImageConfig {
        volumes: None,
        template: None,
        health: None,
        entrypoint: vec!["entry".into()],
        command: vec!["command".into()],
        env: vec!["A=1".into()],
        user: "user".into(),
        workdir: "/work".into(),
        stop_signal: "SIGINT".into(),
    };
    let image = compute::ImageRef { digest: "digest".into(), kind: compute::ImageKind::System, bytes: 5, config };
    let record =
        metadata::ImageRecord { image, source: "source".into(), fingerprint: Some("state".into()), imported: Wall(6) };
    [
        metadata::ImageChange::Put { name: "name".into(), record: Box::new(record), node: NodeId(1) },
        metadata::ImageChange::Delete { name: "name".into() },
        metadata::ImageChange::Report { digest: "digest".into(), node: NodeId(2), present: true },
    ]
}

#[test]
fn single_sign_on() {
    use metadata::SsoChange::{Configure, Disable, Grant, LogOut, Revoke};
    let provider = auth::sso::Provider {
        issuer: "https://id".into(),
        client_id: "client".into(),
        audience: "audience".into(),
        scopes: vec!["scope".into()],
        name_claim: Some("name".into()),
        groups_claim: "groups".into(),
        ca: Some("pem".into()),
    };
    let settings =
        metadata::SsoSettings { provider, client_secret: Some(auth::Sealed::default()), session: base::Millis(1) };
    let role = || auth::Grant::everywhere(auth::Role::Viewer);
    let changes = [
        Configure(Box::new(settings)),
        Disable,
        Grant("a".into(), role()),
        Revoke("b".into(), role()),
        LogOut("sso:c".into()),
    ];
    let mut fixtures = Fixtures::of(CRATE, "sso");
    fixtures.each(|_| ClusterVersion::V3, &changes);
    fixtures.finish();
}

#[test]
fn alerts() {
    use metadata::{Alert, AlertChange, AlertKey, AlertSeverity};
    let key = AlertKey { kind: "kind".into(), subject: "subject".into() };
    let (summary, remedy, reported_by) = ("what".into(), "how".into(), Some(NodeId(2)));
    let alert = Alert { key: key.clone(), severity: AlertSeverity::Critical, summary, remedy, reported_by };
    let mut fixtures = Fixtures::of(CRATE, "alerts");
    fixtures.each(|_| ClusterVersion::V3, &[AlertChange::Raise(Box::new(alert)), AlertChange::Clear(key)]);
    fixtures.finish();
}

#[test]
fn secrets_and_webhooks() {
    use metadata::{SecretChange, WebhookChange};
    let sealed = auth::Sealed { key: 1, bytes: vec![2, 3] };
    let copies = metadata::KeyCopies::from([(base::EndpointId([4; 32]), vec![5].into())]);
    let key = metadata::ClusterKey { copies: copies.clone(), file_check: Some(vec![6].into()) };
    let put = SecretChange::Put("name".into(), sealed.clone());
    let mut fixtures = Fixtures::of(CRATE, "secrets");
    let changes =
        [put, SecretChange::Delete("name".into()), SecretChange::AddKey(1, key), SecretChange::ShareKey(1, copies)];
    fixtures.each(|_| ClusterVersion::V3, &changes);
    fixtures.finish();

    let mut fixtures = Fixtures::of(CRATE, "webhooks");
    let target = Box::new(metadata::WebhookTarget {
        url: sealed,
        origin: "https://host".into(),
        events: vec!["vm".into()],
        signing_secret: Some("sign".into()),
        bearer_secret: Some("token".into()),
        format: None,
    });
    let text = metadata::WebhookTarget { format: Some(metadata::WebhookFormat::Text), ..*target.clone() };
    let change = WebhookChange::Create(Box::new(text));
    fixtures.value(ClusterVersion::V4, "CreateText", &change);
    assert_eq!(Command::ChangeWebhook { name: "name".into(), change }.since(), ClusterVersion::V4);
    let report = WebhookChange::Report { id: 7, sequence: 8, failure: Some("why".into()) };
    fixtures.each(|_| ClusterVersion::V3, &[WebhookChange::Create(target), WebhookChange::Delete, report]);
    fixtures.finish();
}

#[test]
fn images() {
    let mut fixtures = Fixtures::of(CRATE, "images");
    fixtures.each(|_| ClusterVersion::V3, &image_changes());
    fixtures.finish();
}

fn envelope(command: Command) -> CommandEnvelope {
    let origin = CommandOrigin { session: SessionId(3), sequence: 4, acknowledged: 2 };
    CommandEnvelope { silent: vec![NodeId(9)], ..CommandEnvelope::new(Some(origin), Wall(1_700), command) }
}

#[test]
fn commands_as_they_stand_in_the_log() {
    let mut fixtures = Fixtures::of(CRATE, "commands");
    let all = [commands(), service_commands()].concat();
    for command in all.clone() {
        fixtures.value(command.since(), &fixtures::variant_name(&command), &envelope(command));
    }
    fixtures.all_covered(&all);
    let of_planner = CommandEnvelope::new(None, Wall(-1), Command::TrimOutbox { through: 1 });
    fixtures.value(V1, "of-planner", &of_planner);
    let failed = VmReportEvent::Failed { reason: "why".into() };
    let exited = VmReportEvent::Exited { reason: "why".into() };
    let reports = [
        VmReportEvent::Started,
        VmReportEvent::Ready,
        exited,
        failed,
        VmReportEvent::Stopped,
        VmReportEvent::Removed,
        VmReportEvent::Finished { code: 3, reason: "why".into() },
        VmReportEvent::Health { healthy: false, detail: "why".into() },
        VmReportEvent::Fenced,
        VmReportEvent::Migration(8, compute::migration::MigrationReport::Received),
    ];
    for event in &reports {
        let name = format!("Report{}", fixtures::variant_name(event));
        fixtures.value(
            report(event.clone()).since(),
            &name,
            &CommandEnvelope::new(None, Wall(1), report(event.clone())),
        );
    }
    fixtures.all_covered(&reports);
    fixtures.finish();
}

#[test]
fn results() {
    let mut fixtures = Fixtures::of(CRATE, "results");
    let results = [
        CommandResult::Done,
        CommandResult::SessionOpened { session: SessionId(3) },
        CommandResult::NodeAdmitted { node: NodeId(2), meta_replica: ReplicaId(4) },
        CommandResult::TokenCreated { token_id: 1 },
        CommandResult::TopicCreated { topic_id: TopicId([3; 16]), groups: vec![GroupId(1), GroupId(2)] },
        CommandResult::VmCreated { vm: VmId(5) },
        CommandResult::ReplicaAdded { replica: ReplicaId(4) },
        CommandResult::Refused { code: ErrorCode::NotFound, message: "no".into() },
        CommandResult::KeyPut { revision: 7, version: 2, lease: Some(LeaseId(3)) },
        CommandResult::KeysDeleted { revision: 7, count: 2 },
        CommandResult::LeaseGranted { lease: LeaseId(3) },
        CommandResult::SchemaRegistered { id: 3 },
        CommandResult::VolumeTask { task: 7 },
        CommandResult::BackupStep { id: 7 },
        CommandResult::Restored,
        CommandResult::RunCreated { run: 7 },
    ];
    // Each came with the commands that have it.
    let since = |result: &CommandResult| match result {
        CommandResult::Done
        | CommandResult::SessionOpened { .. }
        | CommandResult::NodeAdmitted { .. }
        | CommandResult::TokenCreated { .. }
        | CommandResult::TopicCreated { .. }
        | CommandResult::VmCreated { .. }
        | CommandResult::ReplicaAdded { .. }
        | CommandResult::Refused { .. } => V1,
        CommandResult::KeyPut { .. } | CommandResult::KeysDeleted { .. } | CommandResult::LeaseGranted { .. } => V2,
        CommandResult::RunCreated { .. } => ClusterVersion::V4,
        CommandResult::BackupStep { .. } | CommandResult::Restored => ClusterVersion::V3,
        CommandResult::SchemaRegistered { .. } | CommandResult::VolumeTask { .. } => ClusterVersion::V3,
    };
    fixtures.each(since, &results);
    fixtures.finish();
}

/// A state with something in every table.
fn state() -> Metadata {
    let mut state = Metadata::bootstrap(ClusterId([5; 16]), member(1), Wall(0));
    let mut index = 1;
    let mut apply = |origin: Option<CommandOrigin>, command: Command| {
        index += 1;
        let result = state.apply(index, &CommandEnvelope::new(origin, Wall(index as i64), command));
        assert!(!matches!(result, CommandResult::Refused { .. }), "{result:?}");
        result
    };
    let opened = apply(None, Command::OpenSession { node: NodeId(1), incarnation: Incarnation(1) });
    let CommandResult::SessionOpened { session } = opened else { panic!("{opened:?}") };
    let origin = CommandOrigin { session, sequence: 1, acknowledged: 0 };
    let hash = token_hash(&[8; 32]);
    apply(Some(origin), Command::CreateToken { secret_hash: hash, expires: Wall(9_000), uses: 9 });
    for n in 2..=4 {
        apply(None, Command::AdmitNode { token_id: 1, secret: [8; 32], member: member(n) });
    }
    // Before anything is placed on it.
    apply(None, Command::RemoveNode { node: NodeId(4), dead: true, successor: None });
    apply(None, Command::ForgetNode { node: NodeId(4) });
    let topic = Command::CreateTopic {
        name: "topic".into(),
        topic_id: TopicId([3; 16]),
        partitions: 2,
        replication_factor: None,
        config: vec![("retention.ms".into(), "-1".into())],
    };
    apply(None, topic);
    for name in ["vm", "other"] {
        apply(None, Command::CreateVm { name: name.into(), spec: VmSpec { node: None, ..spec() } });
    }
    let epoch = VmEpoch(1);
    apply(None, Command::AssignVm { vm: VmId(1), node: NodeId(1), epoch, placement: "room".into() });
    apply(None, report(VmReportEvent::Started));
    apply(None, Command::DrainNode { node: NodeId(2), drain: true });
    apply(None, Command::RemoveNode { node: NodeId(3), dead: false, successor: Some(NodeId(1)) });
    (state.outbox_dropped, state.cluster_incarnation) = (3, Incarnation(2));
    state
}

/// What came with version 2: keys, leases, their history, and commands that are carried out once.
fn with_keys(state: &mut Metadata) {
    let put =
        |key: &str, life| Command::PutKey { key: key.into(), value: Bytes::from_static(b"value"), expect: None, life };
    let remove = Command::DeleteKeys { key: "gone".into(), prefix: false, expect: None };
    let commands = [
        put("key", KeyLife::Lasting),
        Command::GrantLease { ttl_ms: 5_000 },
        put("bound", KeyLife::Bound(LeaseId(1))),
        put("own", KeyLife::Ttl(5_000)),
        put("gone", KeyLife::Lasting),
        Command::Once { key: OnceKey([4; 16]), command: Box::new(remove) },
        put("late", KeyLife::Ttl(5_000)),
        Command::EndLease { lease: LeaseId(3), expired: true },
    ];
    for command in commands {
        let index = state.applied + 1;
        let result = state.apply(index, &CommandEnvelope::new(None, Wall(index as i64), command));
        assert!(!matches!(result, CommandResult::Refused { .. }), "{result:?}");
    }
}

/// The variants inside of commands that came with version 2.
#[test]
fn keys() {
    let mut fixtures = Fixtures::of(CRATE, "keys");
    let expects = [KeyExpect::Absent, KeyExpect::Revision(7), KeyExpect::Value(Bytes::from_static(b"value"))];
    fixtures.each(|_| V2, &expects);
    let lives = [KeyLife::Lasting, KeyLife::Bound(LeaseId(3)), KeyLife::Ttl(5_000)];
    fixtures.each(|_| V2, &lives);
    fixtures.finish();
}

#[test]
fn the_whole_state() {
    let mut fixtures = Fixtures::of(CRATE, "state");
    let mut check = |since, name: &str, state: &Metadata| {
        fixtures.bytes(since, name, &state.encode(), |bytes| match Metadata::decode(bytes) {
            Ok(read) if read == *state => Ok(()),
            other => Err(format!("is read as {other:?}")),
        });
    };
    let mut of = state();
    check(V1, "state", &of);
    let lifecycles = [
        NodeLifecycle::Active,
        NodeLifecycle::Draining,
        NodeLifecycle::Lost,
        NodeLifecycle::Leaving,
        NodeLifecycle::Removing,
    ];
    for lifecycle in lifecycles {
        let mut state = Metadata::bootstrap(ClusterId([5; 16]), member(1), Wall(0));
        state.nodes.get_mut(&NodeId(1)).expect("the first").lifecycle = lifecycle;
        check(V1, &format!("lifecycle-{}", lifecycle.as_str()), &state);
    }
    let wanted = [VmDesired::Running, VmDesired::Stopped, VmDesired::Deleted];
    let phases = [
        VmPhase::Pending,
        VmPhase::Starting,
        VmPhase::Booting,
        VmPhase::Running,
        VmPhase::Restarting,
        VmPhase::Stopping,
        VmPhase::Stopped,
        VmPhase::Failed,
        VmPhase::Deleting,
    ];
    for (n, phase) in phases.into_iter().enumerate() {
        let mut state = of.clone();
        let vm = state.vms.get_mut(&VmId(1)).expect("the first");
        (vm.phase, vm.desired) = (phase, wanted[n % wanted.len()]);
        check(V1, &format!("vm-{phase:?}"), &state);
    }
    let mut recovered = of.clone();
    recovered.recovery = Some(RecoveryId([9; 16]));
    check(V1, "recovered", &recovered);
    (of.cluster_version, of.version_hold) = (V2, Some(V2));
    with_keys(&mut of);
    check(V2, "state", &of);
    let mut configured = Metadata::bootstrap(ClusterId([5; 16]), member(1), Wall(0));
    configured.cluster_version = ClusterVersion::V4;
    configured.cluster_settings.insert("log.retention.ms".into(), "-1".into());
    configured.offsets_topic_id = Some(TopicId([6; 16]));
    configured.history_topic_id = Some(TopicId([7; 16]));
    check(ClusterVersion::V4, "configured", &configured);
    fixtures.all_covered(&lifecycles);
    fixtures.all_covered(&wanted);
    fixtures.all_covered(&phases);
    fixtures.finish();
}

#[test]
fn a_state_of_a_later_version_or_with_more_in_it_is_refused() {
    let mut later = state();
    later.cluster_version = ClusterVersion(ClusterVersion::NEWEST.0 + 1);
    let error = Metadata::decode(&later.encode()).expect_err("of a later version").to_string();
    assert!(error.contains("upgrade muster on this node"), "{error}");
    // One more field than this version has, at the end of the record (its length is the second byte, 0x98 the first).
    let mut whole = state();
    whole.coordinators.insert(CoordinatorKind::ConsumerGroups, vec![GroupId(9)]);
    let bytes = whole.encode();
    let mut more = bytes.to_vec();
    assert_eq!(more[1..3], [0x98, 27]);
    more[2] = 28;
    more.push(7);
    let error = Metadata::decode(&more).expect_err("dropping it would be silent").to_string();
    assert!(error.contains("holds more than"), "{error}");
}

#[test]
fn a_command_of_a_later_version_is_refused_by_its_version_whatever_it_is() {
    #[derive(minicbor::Encode)]
    struct Later {
        /// A command that nobody has heard of.
        #[n(2)]
        command: (u32, [u8; 3]),
        #[n(4)]
        version: ClusterVersion,
    }
    let bytes = wire::encode(&Later { command: (999, [1, 2, 3]), version: ClusterVersion(7) });
    let can = VersionRange { min: V1, max: ClusterVersion(6) };
    let error = CommandEnvelope::read(&bytes, can).expect_err("of a later version");
    assert_eq!(error, CommandError::Newer { needs: ClusterVersion(7), can });
    assert!(error.to_string().contains("upgrade muster on this node"), "{error}");
    let known = CommandEnvelope::new(None, Wall(0), Command::HoldVersion { at: None });
    assert!(CommandEnvelope::read(&wire::encode(&known), VersionRange::default()).is_err(), "an older node");
    assert_eq!(CommandEnvelope::read(&wire::encode(&known), VersionRange::BINARY), Ok(known));
}

#[test]
fn links() {
    use metadata::links::{LinkChange, LinkLogin, LinkRecord, LinkSpec, LinkStep, LinkedTopic, TopicCopy};
    let mut fixtures = Fixtures::of(CRATE, "links");
    let since = ClusterVersion::V5;
    let texts = |text: &str| vec![text.to_owned()];
    let spec = Box::new(LinkSpec {
        brokers: texts("old:9092"),
        topics: texts("a*"),
        excluded: texts("ab"),
        tls: true,
        ca_secret: Some("ca".into()),
        certificate_secret: Some("own".into()),
        classic_certificates: None,
        login: Some(LinkLogin {
            user: "user".into(),
            password_secret: "password".into(),
            scram: Some(auth::scram::ScramMechanism::Sha512),
        }),
        without_acls: false,
        registry: Some("http://old".into()),
        registry_secret: Some("token".into()),
    });
    let source_id = base::TopicId([1; 16]);
    let linked = LinkedTopic { source_id, stopped: Some("why".into()), missed: None, older_partitions: None };
    let topics = [("a".into(), LinkedTopic { older_partitions: Some(2), ..linked.clone() })].into();
    fixtures.value(V6, "Record:listed", &LinkRecord { topics, has_listed: Some(true), ..LinkRecord::default() });
    let topics = [("a".into(), linked)].into();
    fixtures.value(
        since,
        "Record",
        &LinkRecord { revision: 7, source: "id".into(), topics, obstacles: texts("why"), ..LinkRecord::default() },
    );
    fixtures.each(
        |_| since,
        &[
            LinkChange::Create(spec, "id".into()),
            LinkChange::Update(Box::default(), "id".into()),
            LinkChange::Promote { force: true },
            LinkChange::Delete,
            LinkChange::Step(7, LinkStep::Promoted),
        ],
    );
    let copy = TopicCopy {
        name: "a".into(),
        source_id,
        partitions: 2,
        replication_factor: Some(3),
        epoch_base: 4,
        settings: vec![("key".into(), None)],
        lost_positions: None,
    };
    let group = base::GroupId(5);
    fixtures.each(
        |step| if *step == LinkStep::Listed { V6 } else { since },
        &[
            LinkStep::Listed,
            LinkStep::Topic(Box::new(copy)),
            LinkStep::AddAcls(Vec::new()),
            LinkStep::RemoveAcls(Vec::new()),
            LinkStep::Stop(group, "why".into()),
            LinkStep::Missed(group, 1, 2),
            LinkStep::Obstacles(texts("why")),
            LinkStep::Refuse(texts("why")),
            LinkStep::Drained(6),
            LinkStep::Promoted,
        ],
    );
    fixtures.finish();
}

#[test]
fn tiers() {
    use metadata::tiers::{TierChange, TierStore, Tiers};
    let mut fixtures = Fixtures::of(CRATE, "tiers");
    let store = TierStore {
        location: "s3://bucket/prefix".into(),
        id: 1,
        endpoint: Some("https://s3.test".into()),
        region: Some("region".into()),
        virtual_host: true,
        keys_secret: Some("keys".into()),
        passphrase_secret: Some("passphrase".into()),
    };
    let newer = metadata::tiers::NewerObject { group: GroupId(3), name: Default::default() };
    let changes = [
        TierChange::Configure(Box::new(store.clone())),
        TierChange::Remove { force: true },
        TierChange::Emptied("topic".into(), 2),
        TierChange::Purged(vec![GroupId(3)]),
        TierChange::Forget(vec![GroupId(3)]),
        TierChange::Use(1),
        TierChange::KeepIdFile(1, "{}".into()),
        TierChange::NoteNewer(Some(newer)),
    ];
    fixtures.each(|change| Command::ChangeTiers { change: change.clone() }.since(), &changes);
    let tiers = Tiers {
        store: Some(store),
        disabled: [("topic".into(), 2)].into(),
        deleted: [(GroupId(3), true)].into(),
        ..Tiers::default()
    };
    fixtures.value(ClusterVersion::V5, "state", &tiers);
    fixtures.value(V6, "state:unused", &Tiers { is_unused: Some(true), ..Tiers::default() });
    fixtures.value(
        V6,
        "state:copy",
        &Tiers { id_file: Some("{}".into()), newer_object: Some(newer), ..Tiers::default() },
    );
    fixtures.finish();
}
