use std::collections::BTreeMap;

use base::{ClusterId, GroupId, Millis, Mono, NodeId, SplitMix64, TopicId, VersionRange, Wall};
use metadata::moves::Move;
use metadata::{Command, CommandEnvelope, CommandResult, Metadata, NodeRecord, ReplicaIndex};
use wire::Member;

use super::schedule::Schedule;
use super::survey::{NodeCounters, ReplicaCounters};

const GB: u64 = 1 << 30;

struct Cluster {
    state: Metadata,
    schedule: Schedule,
    seconds: u64,
    /// The traffic is that of one second.
    loads: BTreeMap<GroupId, ReplicaCounters>,
    capacities: BTreeMap<u64, u64>,
}

impl Cluster {
    /// Each character is a node in that zone, or in none if it is a dot.
    fn new(zones: &str) -> Cluster {
        let state = Metadata::bootstrap(
            ClusterId([1; 16]),
            Member { versions: VersionRange::BINARY, ..Member::default() },
            Wall(0),
        );
        let mut cluster = Cluster {
            state,
            schedule: Schedule::new(Millis(10_000)),
            seconds: 0,
            loads: BTreeMap::new(),
            capacities: BTreeMap::new(),
        };
        cluster.state.partitions.clear();
        cluster.grow(zones);
        cluster
    }

    fn grow(&mut self, zones: &str) {
        let first = self.state.nodes[&NodeId(1)].clone();
        for (zone, node) in zones.chars().zip((1..).map(NodeId)) {
            let labels =
                (zone != '.').then(|| (metadata::ZONE_LABEL.to_owned(), zone.to_string())).into_iter().collect();
            self.state
                .nodes
                .insert(node, NodeRecord { member: Member { node, labels, ..first.member.clone() }, ..first.clone() });
        }
    }

    fn apply(&mut self, command: Command) {
        let result = self.state.apply(self.state.applied + 1, &CommandEnvelope::new(None, Wall(0), command));
        assert!(!matches!(result, CommandResult::Refused { .. }), "{result:?}");
    }

    fn topic(&mut self, partitions: u32, mut bytes: impl FnMut() -> u64) -> Vec<GroupId> {
        let name = format!("t{}", self.state.applied);
        self.apply(Command::CreateTopic {
            name: name.clone(),
            topic_id: TopicId([2; 16]),
            partitions,
            replication_factor: Some(3),
            config: vec![],
        });
        let groups = self.state.topics[&name].partitions.clone();
        self.loads
            .extend(groups.iter().map(|group| (*group, ReplicaCounters { bytes: bytes(), ..Default::default() })));
        groups
    }

    fn counters(&self, node: u64) -> NodeCounters {
        let own =
            self.loads.iter().filter(|(group, _)| self.state.partitions[*group].replica_on(NodeId(node)).is_some());
        let replicas = BTreeMap::from_iter(own.map(|(group, it)| {
            (
                *group,
                ReplicaCounters {
                    bytes: it.bytes,
                    written_bytes: it.written_bytes * self.seconds,
                    read_bytes: it.read_bytes * self.seconds,
                },
            )
        }));
        let disk_used_bytes = replicas.values().map(|it| it.bytes).sum();
        NodeCounters {
            disk_used_bytes,
            disk_free_bytes: self.capacities.get(&node).unwrap_or(&(GB << 20)) - disk_used_bytes,
            replicas,
        }
    }

    fn plan(&mut self, after_seconds: u64) -> Vec<(GroupId, Move)> {
        self.seconds += after_seconds;
        let counters = self.state.nodes.keys().map(|node| (*node, self.counters(node.0))).collect();
        self.schedule.replan(&self.state, counters, self.now());
        self.schedule.planned.clone()
    }

    fn now(&self) -> Mono {
        Mono(0).plus(Millis(self.seconds * 1_000))
    }

    fn begin(&mut self, moves: Vec<(GroupId, Move)>) {
        moves.into_iter().for_each(|(group, wanted)| self.apply(Command::Balance { group, wanted: Some(wanted) }));
    }

    /// Carries out plans until one is empty, and returns the copied bytes.
    fn settle(&mut self) -> u64 {
        let mut copied = 0;
        for round in 0..12 {
            let moves = self.plan(1_000);
            if moves.is_empty() && round > 0 {
                return copied;
            }
            self.begin(moves.clone());
            for (group, moved) in moves {
                copied += moved.copied_bytes();
                let partition = &mut self.state.partitions[&group];
                partition.assignment = None;
                partition.replicas.iter_mut().zip(moved.to).for_each(|(replica, node)| replica.node = node);
            }
        }
        panic!("the moves do not end");
    }

    fn count(&self, groups: &[GroupId], node: u64, places: usize) -> usize {
        groups.iter().filter(|group| self.state.partitions[*group].nodes()[..places].contains(&NodeId(node))).count()
    }
}

#[test]
fn a_fourth_node_gets_its_share_of_each_topic_with_little_more_than_the_least_copying() {
    for seed in 0..20 {
        let (mut random, mut cluster) = (SplitMix64::new(seed), Cluster::new("..."));
        let topics = [(24, GB), (40, GB / 10), (16, 1)]
            .map(|(count, bytes)| cluster.topic(count, || random.between(bytes, 3 * bytes)));
        let share = cluster.counters(1).disk_used_bytes * 3 / 4;
        cluster.grow("....");
        assert!(cluster.settle() <= share * 12 / 10, "seed {seed}");
        assert!(cluster.counters(4).disk_used_bytes.abs_diff(share) <= share / 10, "seed {seed}");
        for (groups, places) in topics.iter().flat_map(|groups| [(groups, 1), (groups, 3)]) {
            assert!(cluster.count(groups, 4, places).abs_diff(groups.len() * places / 4) <= 2, "seed {seed}");
        }
    }
}

#[test]
fn a_new_node_shares_only_the_replicas_of_its_zone_even_if_another_disk_is_full() {
    let mut cluster = Cluster::new("abc");
    let groups = cluster.topic(12, || GB);
    cluster.capacities.insert(2, 13 * GB);
    cluster.grow("abca");
    assert_eq!(cluster.settle(), 6 * GB);
    assert_eq!([1, 2, 3, 4].map(|node| cluster.count(&groups, node, 3)), [6, 12, 12, 6]);
}

#[test]
fn a_full_disk_is_relieved_just_enough_and_a_small_one_is_not_filled() {
    let mut cluster = Cluster::new("....");
    let groups = cluster.topic(40, || GB);
    cluster.capacities = [(1, 31 * GB), (5, 8 * GB)].into();
    assert_eq!(cluster.settle(), 4 * GB);
    cluster.grow(".....");
    cluster.settle();
    assert_eq!([1, 5].map(|node| cluster.count(&groups, node, 3)), [26, 6]);
}

#[test]
fn reads_are_spread_without_copying_and_writes_by_moving_replicas() {
    for (places, written_bytes, read_bytes) in [(1, 0, 10 << 20), (3, 10 << 20, 0)] {
        let mut cluster = Cluster::new("....");
        let mut hot = cluster.topic(32, || GB);
        hot.retain(|group| cluster.count(&[*group], 1, 1) == 1);
        cluster
            .loads
            .extend(hot.iter().map(|group| (*group, ReplicaCounters { bytes: GB, written_bytes, read_bytes })));
        assert_eq!(cluster.settle() == 0, places == 1);
        assert!(cluster.count(&hot, 1, places) <= 2 * places + 1, "{places}");
    }
}

#[test]
fn moves_in_flight_count_as_done_and_end_when_their_target_is_lost() {
    let mut cluster = Cluster::new("...");
    cluster.topic(12, || GB);
    cluster.grow("....");
    let moves = cluster.plan(0);
    cluster.begin(moves);
    assert_eq!(cluster.plan(1_000), []);
    cluster.apply(Command::NodeLost { node: NodeId(4), lost: true });
    assert!(cluster.state.partitions.values().all(|it| it.assignment.is_none() && it.replicas.len() == 3));
}

#[test]
fn large_moves_take_turns_and_wait_for_new_nodes_and_repairs() {
    let mut cluster = Cluster::new("...");
    let groups = cluster.topic(12, || GB);
    cluster.grow("....");
    for (seconds, is_complete, copies) in [(0, true, 0), (30, false, 0), (30, true, 1), (30, true, 0)] {
        cluster.state.partitions[&groups[0]].replicas[0].voter = is_complete;
        cluster.plan(seconds);
        let due = cluster.schedule.take_due(&cluster.state, cluster.now());
        assert_eq!(due.iter().flat_map(|(_, it)| it.arrivals()).count(), copies);
        cluster.begin(due);
    }
}

#[test]
fn new_nodes_of_a_large_cluster_fill_up_with_few_partners() {
    let mut cluster = Cluster::new(&"abc".repeat(10));
    let groups = cluster.topic(300, || GB);
    cluster.grow(&"abc".repeat(11));
    cluster.settle();
    let mut index = ReplicaIndex::default();
    index.follow(&cluster.state.nodes, &cluster.state.partitions);
    assert!((1..=33).all(|node| index.partner_count(NodeId(node)) <= 6));
    let counts = [31, 32, 33].map(|node| cluster.count(&groups, node, 3));
    assert!(counts.iter().all(|count| *count >= 20), "{counts:?} of 27");
}

#[test]
fn a_move_that_cannot_catch_up_is_given_up_and_not_planned() {
    let mut cluster = Cluster::new("...");
    cluster.topic(12, || GB);
    cluster.grow("....");
    let (group, wanted) = cluster.plan(0).pop().unwrap();
    cluster.begin(vec![(group, wanted)]);
    cluster.loads.values_mut().for_each(|load| load.written_bytes = 40 << 20);
    for _ in 0..6 {
        assert!(cluster.plan(10).iter().all(|(_, it)| it.copied_bytes() == 0));
    }
    assert_eq!(cluster.schedule.take_abandoned(&cluster.state), [group]);
}
