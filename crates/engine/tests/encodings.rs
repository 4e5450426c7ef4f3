//! The encodings of what nodes ask each other: those of every version stay readable, and stay what they are.

#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;

use std::collections::BTreeMap;

use archive::LostRecords;
use base::{ClusterVersion, ErrorCode, GroupId, Incarnation, LeaseId, Millis, NodeId, ReplicaId, VersionRange};
use bytes::Bytes;
use coordinator::{GroupsReply, GroupsRequest, Marker, TransactionsReply, TransactionsRequest};
use engine::{
    Acks, Arrivals, ConsensusStats, GroupView, NodeStatus, PartitionBatches, Produce, ReadLog, ReadPartition, Reply,
    Request, RequestError, TaskLine, Transactional,
};
use fixtures::Fixtures;
use metadata::{Command, CommandResult};
use wire::RaftTiming;

const V1: ClusterVersion = ClusterVersion::V1;
const V2: ClusterVersion = ClusterVersion::V2;
const V3: ClusterVersion = ClusterVersion::V3;
const V6: ClusterVersion = ClusterVersion::V6;

#[test]
fn requests() {
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "requests");
    let group = GroupId(3);
    let batches = vec![Bytes::from_static(b"batch")];
    let produce = |acks| Request::Produce(Produce { group, acks, batches: batches.clone() });
    let requests = [
        Request::Command(Command::RevokeToken { token_id: 1 }),
        produce(Acks::All),
        Request::ReadLog(ReadLog { group, low: 2, high: 9, bytes_max: 1_000, seek: None }),
        Request::Status,
        Request::Barrier,
        Request::TransferLeader { group, to: NodeId(2) },
        Request::StepDown,
        Request::ReadPoint,
        Request::Tasks,
        Request::ReadPartition(ReadPartition::at(group, -1, 1_000)),
        Request::KeepLease { lease: LeaseId(3) },
        Request::ConsensusStats { listed_max: 5 },
        Request::DeleteRecords { group, offset: 7 },
        Request::Producers { group },
        Request::Volume {
            group,
            request: volume::Request::Query { seen: 4, query: volume::Query::Scan { since: 2, extent: 3 } },
        },
        Request::Mirror { group, request: stream::mirror::MirrorRequest::Append(batches.clone()) },
        Request::Tier { group, request: stream::tier::TierRequest::Status },
        Request::ReplicaSizes,
        Request::Quorum,
        Request::RenewVms(starts()),
        Request::DeleteRecords { group, offset: 5 }.sent_by(starts().pop()),
        Request::Groups { group, request: GroupsRequest::List },
        Request::Transactions { group, request: TransactionsRequest::List },
        Request::ProduceInTransaction {
            produce: Produce { group, acks: Acks::All, batches: batches.clone() },
            transaction: Transactional { id: "copy".into(), joins: true },
        },
        Request::EndTransaction {
            group,
            marker: Marker { producer_id: 5_000, epoch: 1, number: Some(2), commit: true },
        },
    ];
    let since = |request: &Request| match request {
        Request::DeleteRecords { .. } | Request::Groups { .. } | Request::Transactions { .. } => V3,
        Request::ProduceInTransaction { .. } | Request::EndTransaction { .. } | Request::Producers { .. } => V3,
        Request::ReplicaSizes | Request::Quorum | Request::RenewVms(_) => V3,
        Request::KeepLease { .. } | Request::ConsensusStats { .. } => V2,
        Request::Volume { .. } | Request::Mirror { .. } | Request::Tier { .. } => base::ClusterVersion::V5,
        Request::Fenced { .. } => base::ClusterVersion::V4,
        _ => V1,
    };
    fixtures.each(since, &requests);
    let acks = [Acks::None, Acks::Leader, Acks::All];
    for one in acks {
        fixtures.value(V1, &format!("Produce{one:?}"), &produce(one));
    }
    fixtures.all_covered(&acks);
    fixtures.finish();
}

fn status() -> NodeStatus {
    let group = GroupView {
        tier: None,
        log_start_offset: None,
        group: GroupId(0),
        replica: ReplicaId(1),
        role: "leader".into(),
        term: 2,
        leader: Some(NodeId(1)),
        commit: 9,
        applied: 8,
        last_index: 10,
        high_watermark: Some(-1),
        lost: None,
        lost_in_wal: None,
        missed_by_queues: None,
        revivable_term: None,
        positions_in_lost: None,
        volume: None,
        bytes: None,
    };
    NodeStatus {
        node: NodeId(1),
        incarnation: Incarnation(4),
        ready: true,
        reason: "none".into(),
        meta_applied: 8,
        groups: vec![group],
        peers: BTreeMap::from([(NodeId(2), 150)]),
        disk_full: true,
        vms_running: 3,
        meta_voters: vec![NodeId(1)],
        meta_learners: vec![NodeId(2)],
        versions: VersionRange { min: V1, max: V1 },
        cluster_version: V1,
        release: "0.1.0".into(),
        timing: None,
        without_kvm: None,
    }
}

#[test]
fn replies() {
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "replies");
    let batches = vec![Bytes::from_static(b"batch")];
    let task = TaskLine {
        path: "transport/peer/2".into(),
        state: "running".into(),
        since_ms: 5,
        restarts: 1,
        cause: Some("why".into()),
    };
    let replies = [
        Reply::Command { index: 7, result: CommandResult::Done },
        Reply::Produced { base_offset: 5, log_start_offset: 1 },
        Reply::Batches { indexes: vec![7], batches: batches.clone() },
        Reply::Status(Box::new(status())),
        Reply::Done,
        Reply::ReadPoint { index: 7 },
        Reply::Tasks(vec![task]),
        Reply::PartitionBatches(PartitionBatches {
            batches,
            high_watermark: 6,
            log_start_offset: 1,
            begin: None,
            aborted: None,
            stability: None,
        }),
        Reply::LeaseKept { ttl_ms: 5_000 },
        Reply::ConsensusStats(Box::new(ConsensusStats { node: NodeId(1), counted_ms: 7, ..ConsensusStats::default() })),
        Reply::RecordsDeleted { log_start_offset: 7 },
        Reply::Groups(GroupsReply::Done),
        Reply::ReplicaSizes([(GroupId(7), 9)].into()),
        Reply::Quorum(quorum()),
        Reply::VmsRenewed(starts()),
        Reply::Volume(volume::Reply { index: 4, body: volume::Body::Size(256) }),
        Reply::Mirror(stream::mirror::MirrorStatus { start: 1, end: 2, mark: None }),
        Reply::Tier(Box::default()),
        Reply::Producers(vec![stream::ActiveProducer {
            id: 5_000,
            epoch: 1,
            last_sequence: 2,
            last_timestamp: 3,
            transaction_start_offset: Some(4),
        }]),
        Reply::Transactions(TransactionsReply::Belongs { number: 2 }),
    ];
    let since = |reply: &Reply| match reply {
        Reply::RecordsDeleted { .. } | Reply::Groups(_) | Reply::Transactions(_) | Reply::Producers(_) => V3,
        Reply::ReplicaSizes(_) | Reply::Quorum(_) | Reply::VmsRenewed(_) => V3,
        Reply::Mirror(_) | Reply::Tier(_) | Reply::Volume(_) => base::ClusterVersion::V5,
        Reply::LeaseKept { .. } | Reply::ConsensusStats(_) => V2,
        _ => V1,
    };
    fixtures.each(since, &replies);
    let timing = RaftTiming { heartbeat_interval: Millis(300), election_timeout: Millis(2_000) };
    let timed = NodeStatus { timing: Some(timing), ..NodeStatus::default() };
    fixtures.value(V1, "StatusWithPace", &Reply::Status(Box::new(timed)));
    let mut status = status();
    status.groups[0].lost = Some(vec![LostRecords { first: 5, next: 9, segment_end: 20 }]);
    fixtures.value(V3, "StatusWithLostRecords", &Reply::Status(Box::new(status)));
    let arrivals = Arrivals { control: 1, bulk: 2, disk: 3, vms: 4, requests: 5 };
    let stats = ConsensusStats { arrivals: Some(arrivals), ..ConsensusStats::default() };
    fixtures.value(V2, "ConsensusStatsWithArrivals", &Reply::ConsensusStats(Box::new(stats)));
    let error = RequestError { code: ErrorCode::NotLeader, message: "no".into(), leader: Some(NodeId(2)) };
    fixtures.value(V1, "RequestError", &error);
    fixtures.finish();
}

fn starts() -> Vec<compute::StartId> {
    vec![compute::StartId { vm: base::VmId(5), epoch: base::VmEpoch(6), incarnation: base::VmIncarnation(7) }]
}

fn quorum() -> engine::Quorum {
    let member = engine::QuorumMember { node: NodeId(1), voter: true, matched: 4, heard: Some(base::Wall(5)) };
    engine::Quorum { leader: NodeId(1), term: 2, commit: 3, members: vec![member] }
}

#[test]
fn volumes() {
    use volume::{Attachment, Command, Content, Message, Part, Pull, PullReason, Run, State};

    const V5: base::ClusterVersion = base::ClusterVersion::V5;
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "volumes");
    let by = Attachment { revision: 9, process: 2, connection: 1 };
    let commands = [
        Command::Noop,
        Command::Grow(512),
        Command::Seal,
        Command::Attach { by, writes: true },
        Command::Write { by, sequence: 1, blocks: 300..301 },
    ];
    let mut state = State::default();
    for (index, command) in (1..).zip(&commands) {
        fixtures.value(V5, &format!("command-{index}"), command);
        state.apply(index, &command.to_entry(&[7; 4096])).unwrap();
    }
    fixtures.value(V5, "state", &state);
    let contents = [Content::Hole, Content::Damaged { index: None }, Content::Data { index: 5, bytes: "data".into() }];
    let pull = Pull { extent: 1, since: 2, through: 5, reason: PullReason::Repair };
    let runs = contents.map(|content| Run { blocks: 300..301, content }).into();
    fixtures.value(V5, "part", &Message::Part(Part { pull, changed: 5, runs, digest: 6 }));
    fixtures.finish();
}

#[test]
fn calls_of_volumes() {
    use volume::{Attachment, Body, Content, Message, Pull, PullReason, Query, Run, Status, Trouble};

    const V5: ClusterVersion = ClusterVersion::V5;
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "volume-calls");
    let by = Attachment { revision: 9, process: 2, connection: 1 };
    let queries = [
        Query::Read { by, blocks: 3..4 },
        Query::Changes { since: 1, from: 2 },
        Query::Scan { since: 1, extent: 2 },
        Query::Hold(Millis(1)),
    ];
    fixtures.each(|_| V5, &queries);
    let query = volume::Request::Query { seen: 5, query: Query::Hold(Millis(1)) };
    fixtures.each(|_| V5, &[volume::Request::Commit("entry".into()), query]);
    let runs = vec![Run { blocks: 3..4, content: Content::Damaged { index: Some(5) } }];
    fixtures.each(|_| V5, &[Body::Size(1), Body::Data("data".into()), Body::Extents(vec![2]), Body::Runs(runs)]);
    fixtures.each(|_| V5, &[PullReason::CatchUp, PullReason::Repair, PullReason::Compare]);
    fixtures.value(V5, "Pull", &Message::Pull(Pull { extent: 1, since: 2, through: 3, reason: PullReason::CatchUp }));
    fixtures.each(|_| V5, &[Trouble::Full, Trouble::Stuck, Trouble::Failed("why".into())]);
    let status = Status {
        trouble: Some(Trouble::Full),
        catch_up_percent: Some(1),
        lost_blocks: 2,
        repaired_blocks: 3,
        fetched_bytes: 4,
        written_bytes: 5,
        is_repairing: None,
        is_opening: None,
    };
    fixtures.value(V5, "Status", &status);
    fixtures.value(
        V6,
        "Status:repairing",
        &volume::Status { is_repairing: Some(true), is_opening: Some(true), ..status },
    );

    // In the log, the blocks of a write follow its command.
    let write = volume::Command::Write { by, sequence: 1, blocks: 3..4 };
    fixtures.bytes(V5, "entry", &write.to_entry(&[0; 4_096]), |bytes| {
        match volume::Command::from_entry(&Bytes::copy_from_slice(bytes)) {
            Some((command, blocks)) if command == write && blocks[..] == [0; 4_096] => Ok(()),
            other => Err(format!("is read as {other:?}")),
        }
    });
    fixtures.finish();
}

#[test]
fn partitions_since_version_5() {
    use stream::PartitionCommand;
    use stream::mirror::MirrorState;
    use stream::tier::{Tier, TierCommand, TierStatus};

    const V5: ClusterVersion = ClusterVersion::V5;
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "partitions");
    fixtures.value(V5, "Mirror", &PartitionCommand::Mirror(MirrorState::Promoted));
    fixtures.value(V5, "Tier", &PartitionCommand::Tier(TierCommand::End));
    let status = TierStatus {
        tier: Tier::default(),
        term: 1,
        last_stable_offset: 2,
        pending_bytes: 3,
        unlisted_bytes_min: 4,
        now: Some(base::Wall(5)),
        local: None,
    };
    fixtures.value(V5, "tier-status", &status);
    fixtures.value(V6, "Promote", &PartitionCommand::Promote);
    let local = Some(stream::tier::LocalRecords { start: 6, expendable_below: 7 });
    fixtures.value(V6, "tier-status-with-local", &TierStatus { local, ..status });
    let view = engine::TierView { local_start_offset: 1, end_offset: 2, bytes: 3, pending_bytes: 4 };
    fixtures.value(V5, "tier-view", &view);
    let group = GroupView {
        lost_in_wal: Some(5),
        volume: Some(Box::default()),
        tier: Some(Box::new(view)),
        ..self::status().groups.remove(0)
    };
    fixtures.value(V5, "group-view", &group);
    let progress = coordinator::share::Progress {
        topic: "topic".into(),
        next: 1,
        pending: Vec::new(),
        topic_partitions: Some(2),
        missed: None,
    };
    fixtures.value(V5, "share-progress", &progress);
    let missed = coordinator::share::Missed { count: 3, at: base::Wall(4) };
    fixtures.value(
        V6,
        "share-progress-with-missed",
        &coordinator::share::Progress { missed: Some(missed), ..progress },
    );
    let missed_by_queues = Some([("group".into(), missed)].into());
    fixtures.value(V6, "group-view-with-missed", &GroupView { missed_by_queues, ..group.clone() });
    let positions_in_lost = Some([(GroupId(3), 7)].into());
    fixtures.value(V6, "group-view-positions", &GroupView { positions_in_lost, ..group.clone() });
    fixtures.value(V6, "group-view-revivable", &GroupView { revivable_term: Some(2), ..group });
    fixtures.finish();
}

#[test]
fn mirrors() {
    use stream::mirror::{MirrorRequest, MirrorState, SourceMark};
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "mirrors");
    let since = base::ClusterVersion::V5;
    let following = MirrorState::Following(SourceMark {
        epoch: 3,
        current_at: base::Wall(4),
        batch_epoch: Some(2),
        first_start: Some(1),
    });
    fixtures.each(|_| since, &[following, MirrorState::Promoted]);
    fixtures.each(
        |_| since,
        &[
            MirrorRequest::Status,
            MirrorRequest::Append(Vec::new()),
            MirrorRequest::StartAt(5),
            MirrorRequest::Set(following),
        ],
    );
    fixtures.finish();
}

#[test]
fn tiers() {
    use stream::tier::{Block, ObjectName, Piece, Tier, TierCommand, TierRequest};
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "tiers");
    let since = base::ClusterVersion::V5;
    let object = ObjectName { base: 1, next: 2, revision: 3, term: 4, recovery: 5, attempt: 6 };
    let piece = Piece {
        object,
        position: 7,
        length: 8,
        hash: 9,
        level: 1,
        base: 1,
        next: 2,
        bytes: 10,
        max_timestamp: 11,
        date: 12,
        last_epoch: 13,
    };
    fixtures.value(since, "Tier", &Tier { revision: 4, since: Some(2), start: 1, pieces: vec![piece] });
    fixtures.value(since, "Block", &Block { batches: vec!["batch".into()], aborted: Vec::new() });
    fixtures.value(since, "Request", &TierRequest::Add(Box::new(piece)));
    let rewind = stream::tier::Rewind { revision: 4, offset: 2, remainder: Some(piece) };
    fixtures.value(V6, "Request:Offload", &TierRequest::Offload(2));
    fixtures.value(V6, "Request:Rewind", &TierRequest::Rewind(Box::new(rewind)));
    fixtures.value(V6, "Request:Confirm", &TierRequest::Confirm);
    fixtures.each(
        |command| if matches!(command, TierCommand::Rewind(_)) { V6 } else { since },
        &[
            TierCommand::Begin(2),
            TierCommand::Add(piece),
            TierCommand::Offload(2, 3),
            TierCommand::End,
            TierCommand::Rewind(rewind),
        ],
    );
    fixtures.finish();
}
