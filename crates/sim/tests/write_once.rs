//! The disk traffic of one node, with the real thresholds for keeping segments. Its segments have 1 MiB.

use base::limits::{REQUEST_DEADLINE_DEFAULT, TICK};
use base::{GroupId, RequestId, TopicId, VersionRange};
use bytes::Bytes;
use engine::{Acks, Event, Formation, Produce, Request, Target};
use journal::{DiskOp, DiskOpKind, FileId, OpId};
use metadata::Command;
use sim::disk::VirtualDisk;
use stream::Record;

use crate::common::LoneNode;
use crate::founder::of_founder;

const ROUND_BYTES: usize = 80_000;

fn with_topic(partitions: u32, config: &[(&str, &str)]) -> LoneNode {
    let mut founder = of_founder(Formation::Bootstrap, 1);
    founder.me.versions = VersionRange::BINARY;
    let mut node = LoneNode::run(founder, VirtualDisk::new(1));
    node.pass(1_000);
    let config = config.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    node.command(
        1,
        Command::CreateTopic {
            name: "busy".into(),
            topic_id: TopicId([9; 16]),
            partitions,
            replication_factor: Some(1),
            config,
        },
    );
    node.pass(1_000);
    node
}

/// Writes four rounds in every fourth tick, each shared by all partitions. Returns what the disk was asked meanwhile.
fn produce(node: &mut LoneNode, rounds: usize) -> Vec<DiskOpKind> {
    let groups: Vec<GroupId> = node.core.metadata().topics["busy"].partitions.to_vec();
    let record = Record {
        key: Some("key".into()),
        value: Some(vec![7; ROUND_BYTES / groups.len()].into()),
        ..Record::default()
    };
    let batch = stream::encode_batch(&[record], None).expect("it is small");
    node.disk_ops.clear();
    for round in 1..=rounds {
        node.replies.clear();
        for &group in &groups {
            let request = Request::Produce(Produce { group, acks: Acks::All, batches: vec![batch.clone()] });
            let deadline = node.now.mono.plus(REQUEST_DEADLINE_DEFAULT);
            node.core
                .handle(node.now, Event::Request { id: RequestId(group.0), deadline, target: Target::Here, request });
        }
        node.settle();
        if round % 4 == 0 {
            node.pass(4 * TICK.0);
        }
        assert_eq!(node.replies.iter().filter(|(_, outcome)| outcome.is_ok()).count(), groups.len());
    }
    std::mem::take(&mut node.disk_ops)
}

fn written_per_byte(ops: &[DiskOpKind], rounds: usize) -> f64 {
    let bytes = |op: &DiskOpKind| match op {
        DiskOpKind::Write { data, .. } => data.iter().map(Bytes::len).sum(),
        DiskOpKind::Create { len, .. } => *len as usize,
        _ => 0,
    };
    ops.iter().map(bytes).sum::<usize>() as f64 / (rounds * ROUND_BYTES) as f64
}

#[test]
fn busy_partitions_are_written_once_and_not_read_back() {
    for partitions in [1, 8] {
        let mut node = with_topic(partitions, &[]);
        produce(&mut node, 100);
        let ops = produce(&mut node, 200);
        let written = written_per_byte(&ops, 200);
        assert!((1.0..1.1).contains(&written), "{partitions} partitions: {written}");
        let read =
            |op: &DiskOpKind| if let DiskOpKind::ReadRecords { file: FileId::Wal(_), len, .. } = op { *len } else { 0 };
        let read: usize = ops.iter().map(read).sum();
        assert!(read < 200 * ROUND_BYTES / 20, "{partitions} partitions: {read} bytes were read back");
    }
}

#[test]
fn small_batches_of_many_partitions_are_mostly_indexed_under_heavy_load() {
    let mut node = with_topic(128, &[]);
    produce(&mut node, 60);
    let ops = produce(&mut node, 120);
    let bytes = |op: &DiskOpKind| match op {
        DiskOpKind::Write { file: FileId::ArchiveTemporary { .. }, data, .. } => data.iter().map(Bytes::len).sum(),
        _ => 0,
    };
    let archived: usize = ops.iter().map(bytes).sum();
    // Copies would be more than all records. With such small ones, the indexes and states weigh much.
    assert!((1..120 * ROUND_BYTES / 2).contains(&archived), "{archived} bytes");
}

#[test]
fn scattered_partitions_and_compacted_topics_are_copied() {
    for mut node in [with_topic(300, &[]), with_topic(1, &[("cleanup.policy", "compact")])] {
        let ops = produce(&mut node, 60);
        assert!(!ops.iter().any(|op| matches!(op, DiskOpKind::Link { .. })));
        assert!(written_per_byte(&ops, 60) > 1.5);
    }
}

#[test]
fn a_topic_at_its_retention_limit_is_written_once_into_the_files_that_it_frees() {
    let mut node = with_topic(1, &[("retention.bytes", "8000000")]);
    produce(&mut node, 650);
    let ops = produce(&mut node, 400);
    let written = written_per_byte(&ops, 400);
    assert!(written < 1.1, "{written}");
    let recycled = ops.iter().filter(|op| matches!(op, DiskOpKind::Rename { from: FileId::Pinned(_), .. })).count();
    let made = ops.iter().filter(|op| matches!(op, DiskOpKind::Allocate { .. })).count();
    assert!(recycled >= 30 && made <= 1, "{recycled} recycled, {made} made");
}

#[test]
fn the_scrubber_finds_damage_that_no_consumer_reads() {
    let mut node = with_topic(1, &[]);
    produce(&mut node, 20);
    let kind = DiskOpKind::Write { file: FileId::Wal(1), offset: 500_000, data: vec!["damage".into()], sync: true };
    node.disk.submit(DiskOp { id: OpId(0), kind }, 0).expect("nothing else is under way");
    node.disk.complete(OpId(0));
    assert_eq!(node.warnings, [""; 0]);
    let ops = produce(&mut node, 40);
    assert!(ops.contains(&DiskOpKind::Link { from: FileId::Wal(1), to: FileId::Pinned(1) }));
    node.pass(10_000);
    assert!(matches!(&node.warnings[..], [warning] if warning.contains("are lost")), "{:?}", node.warnings);
}

/// The pinned segments that are read within so many milliseconds.
fn scrubbed_within(node: &mut LoneNode, ms: u64) -> Vec<u64> {
    node.disk_ops.clear();
    node.pass(ms);
    let pinned = |op: &DiskOpKind| {
        if let DiskOpKind::ReadRecords { file: FileId::Pinned(n), .. } = op { Some(*n) } else { None }
    };
    node.disk_ops.iter().filter_map(pinned).collect()
}

fn restarted(node: LoneNode, incarnation: u64) -> LoneNode {
    let mut founder = of_founder(Formation::Restart, incarnation);
    founder.me.versions = VersionRange::BINARY;
    LoneNode::run(founder, node.disk)
}

#[test]
fn the_scrubber_continues_after_a_restart_and_starts_over() {
    let mut node = with_topic(1, &[]);
    produce(&mut node, 1_000);
    let mut node = restarted(node, 2);
    assert_eq!(scrubbed_within(&mut node, 28_000).first(), Some(&1));
    let later = scrubbed_within(&mut restarted(node, 3), 30_000);
    assert!(later[0] > 30 && later.contains(&1), "{later:?}");
}
