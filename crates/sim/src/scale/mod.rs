//! The life of a large cluster: it forms, gets work, idles, and survives overload, the loss of a tenth and a power cut.
//!
//! The main simulator checks every entry of every log, and so runs only a few dozen nodes. This one checks less, but has the
//! connections of `transport` and a processor for each machine. It shows whether a cluster converges, and what that costs.

mod checks;
mod cluster;
mod cpu;
mod joins;
mod links;
mod turnstile;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::Plant;
use base::{ErrorCode, GroupId, Millis, NodeId, TopicId};
use compute::VmSpec;
use engine::{Acks, Produce, Reply, Request, Target};
use itertools::Itertools;
use metadata::{Command, CommandResult, ReplicaIndex, token_hash};

use self::cluster::Cluster;
use crate::check::Violation;
use crate::records::{self, Producer};
use crate::time::{Nanos, ms};

const CONVERGES: &str = "a large cluster converges";
const BOUNDED: &str = "an idle node's cost does not grow with the cluster";
const STEADY: &str = "leaders stay while all disks are equally slow";
const PATIENT: &str = "the leader stays while joiners stall";

const CONVERGE: Nanos = ms(60_000);
const OVERLOAD: Nanos = ms(60_000);
/// An overloaded machine is so much slower.
const OVERLOAD_FACTOR: u64 = 150;
const WHOLE_AFTER_OVERLOAD: Nanos = ms(30_000);
const STALL: Nanos = ms(2_100);
/// So many nodes give `__meta` a grace that outlasts the stalls.
const MANY_JOINERS: usize = 30;
const SLOW_DISKS: Nanos = ms(60_000);
const SLOW_DISK_DELAY_MAX: Nanos = ms(2_000);
const META_ELECTIONS_MAX: u64 = 2;
/// From the death of a leader until all nodes know the next one.
const FAILOVER: Nanos = ms(5_000);
/// Of real time, for one turn of the core that leads `__meta`.
const TURN_MAX: Nanos = ms(50);
const LOOK: Nanos = ms(500);
/// Partitions and VMs for each node.
const PER_NODE: usize = 10;
const TOPIC_PARTITIONS: usize = 500;
const REQUESTS_AT_ONCE: usize = 128;
/// An idle learner may send this many frames a second to all voters together.
const FRAMES_TO_VOTERS_MAX: u64 = 8;
/// It may send this many more to each node with which it shares a partition.
const FRAMES_TO_PARTNER_MAX: u64 = 4;
const LEARNER_CONNECTIONS_MAX: usize = 16;

/// The invariant that a mistake has to violate, if only this simulator can show it.
pub(crate) fn invariant_against(plant: Plant) -> Option<&'static str> {
    match plant {
        Plant::FullMeshAtAnySize | Plant::LeadersNotRelayed => Some(CONVERGES),
        Plant::NoGraceWhileJoining => Some(PATIENT),
        Plant::BeatsNotHeld => Some(BOUNDED),
        Plant::HandedToSlowDisks => Some(STEADY),
        _ => None,
    }
}

/// Runs the scenario, and passes each figure to `report` as it becomes known. `stopwatch` is a real clock, with which the
/// turns of the leader are timed; nothing else depends on it.
#[must_use]
pub fn run(
    seed: u64,
    nodes: usize,
    stopwatch: &dyn Fn() -> Nanos,
    report: &mut dyn FnMut(String),
) -> Option<Violation> {
    let mut life =
        Life { cluster: Cluster::new(seed, nodes, stopwatch), report, written: BTreeMap::new(), longest_turn: 0 };
    let stages = [
        Life::form,
        Life::stall_joiners,
        Life::slow_disks,
        Life::fill,
        Life::idle,
        Life::overload,
        Life::lose_voters,
        Life::lose_a_tenth,
        Life::lose_power,
        Life::stick_leaders_disk,
        Life::check_data,
    ];
    for stage in stages {
        stage(&mut life);
        if life.cluster.violation.is_some() {
            break;
        }
    }
    if life.longest_turn > TURN_MAX {
        life.cluster.fail("the leader's turns are short", format!("one took {} ms", life.longest_turn / ms(1)));
    }
    life.cluster.violation
}

struct Life<'a> {
    cluster: Cluster<'a>,
    report: &'a mut dyn FnMut(String),
    /// The offset after the last confirmed record of each partition.
    written: BTreeMap<GroupId, i64>,
    longest_turn: Nanos,
}

impl Life<'_> {
    /// Runs until nothing is lacking, and reports how long that took from `began`.
    fn converge(&mut self, what: &str, began: Nanos, limit: Nanos, lack: impl Fn(&Cluster<'_>) -> Option<String>) {
        while self.cluster.violation.is_none() {
            self.cluster.run_for(LOOK);
            let Some(lack) = lack(&self.cluster) else { return self.report_step(what, began) };
            if self.cluster.queue.now >= began + limit {
                self.cluster.fail(CONVERGES, format!("{what}: {lack}"));
            }
        }
    }

    fn await_whole(&mut self, what: &str, limit: Nanos) {
        self.converge(what, self.cluster.queue.now, limit, |cluster| cluster.first_lack());
    }

    fn report_step(&mut self, what: &str, began: Nanos) {
        let seconds = (self.cluster.queue.now - began) as f64 / 1e9;
        let elections = std::mem::take(&mut self.cluster.meta_elections);
        let handshakes = std::mem::take(&mut self.cluster.handshakes);
        self.longest_turn = self.longest_turn.max(self.cluster.longest_turn);
        let turn = std::mem::take(&mut self.cluster.longest_turn) / ms(1);
        (self.report)(format!(
            "{what}: {seconds:.1} s, {elections} elections of __meta, {handshakes} handshakes, longest turn of its leader {turn} ms"
        ));
    }

    /// Has `through` ask for each of these until it has succeeded. Returns the replies by group.
    fn ask_all(&mut self, through: NodeId, requests: Vec<(GroupId, Request)>) -> Vec<(GroupId, Reply)> {
        let ix = self.cluster.places[&through];
        let began = self.cluster.queue.now;
        let mut waiting = VecDeque::from(requests);
        let mut asked = BTreeMap::new();
        let mut replies = Vec::new();
        let mut last_error = String::new();
        while (!waiting.is_empty() || !asked.is_empty()) && self.cluster.violation.is_none() {
            while asked.len() < REQUESTS_AT_ONCE
                && let Some((group, request)) = waiting.pop_front()
            {
                asked.insert(self.cluster.ask(ix, Target::Leader(group), request.clone()), (group, request));
            }
            self.cluster.run_for(ms(20));
            for (id, outcome) in std::mem::take(&mut self.cluster.replies) {
                let Some((group, request)) = asked.remove(&id) else { continue };
                match outcome {
                    Ok(reply) => replies.push((group, reply)),
                    Err(error) if error.code == ErrorCode::AlreadyExists => {}
                    Err(error) => {
                        last_error = error.message;
                        waiting.push_back((group, request));
                    }
                }
            }
            if self.cluster.queue.now > began + CONVERGE {
                self.cluster
                    .fail(CONVERGES, format!("{} requests are left: {last_error}", waiting.len() + asked.len()));
            }
        }
        replies
    }

    fn command_all(&mut self, commands: impl Iterator<Item = Command>) -> Vec<(GroupId, Reply)> {
        let through = self.some_learner();
        self.ask_all(through, commands.map(|command| (GroupId::META, Request::Command(command))).collect())
    }

    /// A running node that does not vote, if there is one.
    fn some_learner(&self) -> NodeId {
        let voters = self.cluster.meta_voters();
        let running = self.cluster.running().map(|(node, _)| node.id());
        running.max_by_key(|node| (!voters.contains(node), *node)).unwrap_or_default()
    }

    /// Writes a record to each partition of the topics that has a majority.
    fn write(&mut self, through: NodeId) {
        let tables = self.cluster.tables();
        let partitions =
            tables.partitions.values().filter(|it| it.topic.starts_with('t') && self.cluster.has_majority(it));
        let now = self.cluster.machines[0].node.now(self.cluster.queue.now).wall;
        let batches = vec![records::encode(&[1], now.0, Producer::NONE)];
        let produce = |group| (group, Request::Produce(Produce { group, acks: Acks::All, batches: batches.clone() }));
        let requests = partitions.map(|partition| produce(partition.group)).collect();
        for (group, reply) in self.ask_all(through, requests) {
            if let Reply::Produced { base_offset, .. } = reply {
                self.check_kept(group, base_offset);
                self.written.insert(group, base_offset + 1);
            }
        }
    }

    /// The topic of events has one record for each event.
    fn check_events(&mut self) {
        let before = self.cluster.tables();
        let group = before.topics[metadata::EVENTS_TOPIC].partitions[0];
        let batches = vec![records::encode(&[1], 0, Producer::NONE)];
        let last = Request::Produce(Produce { group, acks: Acks::All, batches });
        let replies = self.ask_all(self.some_learner(), vec![(group, last)]);
        let expected = before.outbox_next - 1..self.cluster.tables().outbox_next;
        if !matches!(replies[..], [(_, Reply::Produced { base_offset, .. })] if expected.contains(&(base_offset as u64)))
        {
            self.cluster.fail("each event is published once", format!("there are {expected:?}, but {replies:?}"));
        }
    }

    fn check_kept(&mut self, group: GroupId, end: i64) {
        if let Some(confirmed) = self.written.get(&group).filter(|confirmed| **confirmed > end) {
            self.cluster
                .fail("acknowledged records stay", format!("group {group} ends at {end} instead of {confirmed}"));
        }
    }

    fn new_token(&self) -> Command {
        let expires = self.cluster.machines[0].node.now(self.cluster.queue.now).wall.plus(Millis(3_600_000));
        Command::CreateToken { secret_hash: token_hash(&joins::SECRET), expires, uses: 10_000 }
    }

    fn form(&mut self) {
        self.cluster.start(0);
        let replies = self.command_all(std::iter::once(self.new_token()));
        let [(_, Reply::Command { result: CommandResult::TokenCreated { token_id }, .. })] = replies[..] else {
            return self.cluster.fail(CONVERGES, format!("there is no token: {replies:?}"));
        };
        self.cluster.meta_elections = 0;
        self.cluster.join_all(token_id);
        self.await_whole("all join at once", CONVERGE);
    }

    /// Machines that start together on one host keep each other from its cores.
    fn stall_joiners(&mut self) {
        let leader = self.cluster.machines.iter().position(|machine| machine.leads_meta);
        let Some(leader) = leader.filter(|_| self.cluster.machines.len() >= MANY_JOINERS) else { return };
        let until = self.cluster.queue.now + STALL;
        self.cluster.machines.iter_mut().filter(|it| !it.leads_meta).for_each(|it| it.cpu.stall(until));
        self.cluster.run_for(2 * STALL);
        if self.cluster.meta_elections > 0 || !self.cluster.machines[leader].leads_meta {
            return self.cluster.fail(PATIENT, "the leader has not waited for its voters".into());
        }
        // To the others, a leader without power looks like one that stalls.
        self.cluster.cut_power(leader);
        self.cluster.run_for(STALL);
        if self.cluster.meta_elections > 0 {
            return self.cluster.fail(PATIENT, "the voters have not waited for their leader".into());
        }
        self.cluster.start(leader);
        self.await_whole("after a stall and a restart of the leader", CONVERGE);
    }

    /// Machines that start together on shared storage find it slow.
    fn slow_disks(&mut self) {
        self.cluster.machines.iter_mut().for_each(|machine| machine.node.disk.mood.slow = SLOW_DISK_DELAY_MAX);
        let through = self.cluster.places[&self.some_learner()];
        for _ in 0..SLOW_DISKS / LOOK {
            self.cluster.ask(through, Target::Leader(GroupId::META), Request::Command(self.new_token()));
            self.cluster.run_for(LOOK);
        }
        self.cluster.machines.iter_mut().for_each(|machine| machine.node.disk.mood.slow = 0);
        self.cluster.run_for(2 * SLOW_DISK_DELAY_MAX);
        if self.cluster.meta_elections > META_ELECTIONS_MAX {
            self.cluster.fail(STEADY, format!("__meta has had {} elections", self.cluster.meta_elections));
        }
        self.await_whole("after a minute of slow disks", CONVERGE);
    }

    fn fill(&mut self) {
        let count = PER_NODE * self.cluster.machines.len();
        let began = self.cluster.queue.now;
        for (number, first) in (0..count).step_by(TOPIC_PARTITIONS).enumerate() {
            let name = format!("t{number}");
            let topic_id = TopicId([1 + number as u8; 16]);
            let partitions = TOPIC_PARTITIONS.min(count - first) as u32;
            let topic =
                Command::CreateTopic { name, topic_id, partitions, replication_factor: Some(3), config: Vec::new() };
            self.command_all(std::iter::once(topic));
        }
        self.converge(&format!("{count} partitions"), began, CONVERGE, |cluster| cluster.first_lack());
        let began = self.cluster.queue.now;
        let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
        self.command_all(
            (0..count).map(|number| Command::CreateVm { name: format!("vm{number}"), spec: spec.clone() }),
        );
        self.converge(&format!("{count} VMs, each with a topic"), began, CONVERGE, |cluster| cluster.first_lack());
        self.converge("their events are published", began, CONVERGE, |cluster| cluster.unpublished_events());
        self.write(self.some_learner());
    }

    fn idle(&mut self) {
        self.cluster.run_for(ms(dialling::UNUSED_MAX.0 + 1_000));
        self.check_idle_cost(LEARNER_CONNECTIONS_MAX);
        self.await_whole("idle", LOOK);
    }

    fn check_idle_cost(&mut self, connections_max: usize) {
        const SECONDS: u64 = 6;
        self.cluster.machines.iter_mut().for_each(|machine| machine.frames_sent = 0);
        self.cluster.run_for(ms(1_000 * SECONDS));
        let voters = self.cluster.meta_voters();
        let tables = self.cluster.tables();
        let mut index = ReplicaIndex::default();
        index.follow(&tables.nodes, &tables.partitions);
        let learners = || self.cluster.machines.iter().filter(|machine| !voters.contains(&machine.node.id()));
        let (frames, frames_max) = median_and_most(learners().map(|machine| machine.frames_sent / SECONDS));
        let (links, links_max) =
            median_and_most(learners().map(|it| it.links.values().filter(|link| link.is_up()).count()));
        let (partners, partners_max) = median_and_most(tables.nodes.keys().map(|node| index.partner_count(*node)));
        let leader =
            self.cluster.machines.iter().find(|machine| machine.leads_meta).map_or(0, |it| it.frames_sent / SECONDS);
        let figures = format!(
            "an idle learner sends {frames} frames a second (at most {frames_max}) on {links} connections (at most {links_max}), \
             and has {partners} partners (at most {partners_max}); the leader sends {leader}"
        );
        if frames > FRAMES_TO_VOTERS_MAX + FRAMES_TO_PARTNER_MAX * partners as u64 || links > connections_max {
            return self.cluster.fail(BOUNDED, figures);
        }
        (self.report)(figures);
    }

    fn overload(&mut self) {
        self.cluster.machines.iter_mut().for_each(|machine| machine.cpu.overload = OVERLOAD_FACTOR);
        self.cluster.run_for(OVERLOAD);
        self.cluster.machines.iter_mut().for_each(|machine| machine.cpu.overload = 1);
        self.await_whole("after a minute of overload", WHOLE_AFTER_OVERLOAD);
        // Its elections have given each group a pace of its own, which must not cost anything.
        self.cluster.run_for(ms(10_000));
        self.check_idle_cost(usize::MAX);
    }

    /// Partitions stay writable through any node while `__meta` has no majority.
    fn lose_voters(&mut self) {
        let voters = self.cluster.meta_voters();
        let through = self.some_learner();
        let tables = self.cluster.tables();
        let lost: Vec<_> = voters.iter().take(voters.len() / 2 + 1).map(|node| self.cluster.places[node]).collect();
        lost.iter().for_each(|ix| self.cluster.cut_power(*ix));
        let began = self.cluster.queue.now;
        self.converge("routes without a majority of __meta", began, 2 * FAILOVER, |it| it.first_wrong_route(&tables));
        self.write(through);
        lost.iter().for_each(|ix| self.cluster.start(*ix));
        self.await_whole("the voters return", CONVERGE);
    }

    fn lose_a_tenth(&mut self) {
        let voters = self.cluster.meta_voters();
        let leader = self.cluster.machines.iter().position(|machine| machine.leads_meta);
        let mut lost = BTreeSet::from_iter(leader);
        while lost.len() < self.cluster.machines.len() / 10 {
            let ix = self.cluster.random.below(self.cluster.machines.len() as u64) as usize;
            lost.extend(Some(ix).filter(|ix| !voters.contains(&self.cluster.machines[*ix].node.id())));
        }
        lost.iter().for_each(|ix| self.cluster.cut_power(*ix));
        self.await_whole("a tenth is lost, with the leader", 2 * FAILOVER);
        self.write(self.some_learner());
        // The leader would wait ten minutes before it says so.
        let ids: Vec<NodeId> = lost.iter().map(|ix| self.cluster.machines[*ix].node.id()).collect();
        let began = self.cluster.queue.now;
        self.command_all(ids.into_iter().map(|node| Command::NodeLost { node, lost: true }));
        self.converge("its replicas are rebuilt", began, 2 * CONVERGE, |it| {
            it.first_unrepaired().or_else(|| it.first_lack())
        });
    }

    fn lose_power(&mut self) {
        let all = 0..self.cluster.machines.len();
        all.clone().for_each(|ix| self.cluster.cut_power(ix));
        all.for_each(|ix| self.cluster.start(ix));
        self.await_whole("after a power cut", CONVERGE);
    }

    /// The events of the restarted VMs are still being published, so the next leader has to take them over.
    fn stick_leaders_disk(&mut self) {
        let began = self.cluster.queue.now;
        let Some(leader) = self.cluster.machines.iter().position(|machine| machine.leads_meta) else {
            return self.cluster.fail(CONVERGES, "__meta has no leader".into());
        };
        self.cluster.machines[leader].node.disk.mood.stuck_until = began + FAILOVER;
        self.cluster.ask(leader, Target::Leader(GroupId::META), Request::Command(self.new_token()));
        self.converge("a leader with a stuck disk hands over", began, FAILOVER, |cluster| {
            cluster.machines[leader].leads_meta.then(|| "it still leads".to_owned())
        });
    }

    fn check_data(&mut self) {
        let began = self.cluster.queue.now;
        self.write(self.some_learner());
        self.converge("all records and events are there", began, CONVERGE, |cluster| cluster.unpublished_events());
        self.check_events();
    }
}

fn median_and_most<T: Ord + Copy + Default>(values: impl Iterator<Item = T>) -> (T, T) {
    let sorted = values.sorted().collect_vec();
    (sorted.get(sorted.len() / 2).copied().unwrap_or_default(), sorted.last().copied().unwrap_or_default())
}
