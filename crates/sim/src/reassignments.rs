//! An operator (the workload `reassignments`) who moves partitions, cancels moves, adds partitions and changes throttles. When the faults
//! stop the throttles are removed, and every partition must arrive where it was last sent.

use base::{GroupId, NodeId};
use engine::{Request, Target};
use metadata::{Command, Metadata, PartitionRecord, Reassignment};
use stream::topic::ThrottleSide;
use wire::PeerMessage;

use crate::config::Fault;
use crate::queue::Ev;
use crate::requests::{CommandKind, Owner, What};
use crate::time::ms;
use crate::workloads::Workload;
use crate::world::World;

/// Topics grow up to this.
const PARTITIONS_MAX: u32 = 4;

impl World {
    /// The operator's next step.
    pub fn reassign_step(&mut self) {
        let pause = ms(self.random.between(20, 500));
        self.queue.after(pause, Ev::Reassign);
        let Some(state) = self.checks.commands.last().cloned() else { return };
        let commands: Vec<Command> = match self.finale.began {
            None => self.some_change(&state).into_iter().collect(),
            Some(_) => unthrottle(&state),
        };
        for command in commands {
            let Some(node) = self.some_running() else { return };
            let (leader, what) = (Target::Leader(GroupId::META), What::Command(CommandKind::Other));
            self.ask(Owner::Operator, node, leader, Request::Command(command), what, ms(1_000));
        }
    }

    fn some_change(&mut self, state: &Metadata) -> Option<Command> {
        let mut partitions: Vec<_> = state.partitions.values().filter(|it| it.coordinates.is_none()).collect();
        let compacted = self.compacted_group().filter(|_| self.random.chance(300_000));
        partitions.retain(|it| compacted.is_none_or(|group| group == it.group));
        let partition = *partitions.get(self.random.below(partitions.len() as u64) as usize)?;
        let (group, name, topic) = (partition.group, partition.topic.clone(), state.topics.get(&partition.topic)?);
        let side = if self.random.chance(500_000) { ThrottleSide::Leader } else { ThrottleSide::Follower };
        let partitions = topic.partitions.len() as u32 + 1;
        let grows = name.starts_with("topic-") && partitions <= PARTITIONS_MAX;
        Some(match self.random.below(16) {
            0 | 1 => {
                let group = state.partitions.values().find(|it| it.reassignment().is_some())?.group;
                Command::Reassign { group, wanted: Reassignment::Cancel }
            }
            2 => Command::Reassign { group, wanted: Reassignment::Automatic },
            3 | 4 => {
                let node = self.some_nodes(state)?.pop().filter(|_| self.random.chance(300_000));
                Command::ConfigureBroker {
                    node,
                    changes: vec![(side.rate_key().into(), Some(self.random.below(5) * 1_000))],
                }
            }
            5..=7 => Command::ConfigureTopic {
                name,
                changes: vec![(side.replicas_key().into(), Some("*".into()))],
                replace: false,
            },
            8 if grows => Command::GrowTopic { name, partitions, replication_factor: topic.replication_factor },
            9 if grows => Command::GrowAssignedTopic { name, partitions, assignments: vec![self.some_nodes(state)?] },
            _ => Command::Reassign { group, wanted: Reassignment::To(self.some_nodes(state)?) },
        })
    }

    /// In any order. At least three where a machine can be lost for good, which fewer replicas do not survive.
    fn some_nodes(&mut self, state: &Metadata) -> Option<Vec<NodeId>> {
        let loses = [Fault::Destroy, Fault::Replace, Fault::BitRot].into_iter().any(|fault| self.nemesis.has(fault));
        let least = if loses { 3 } else { 1 };
        let mut nodes: Vec<NodeId> = state.nodes.keys().copied().collect();
        nodes.sort_by_cached_key(|_| self.random.next_u64());
        nodes.truncate(least + self.random.below(6 - least as u64) as usize);
        (nodes.len() >= least).then_some(nodes)
    }

    /// Counts what the last committed command did to reassignments.
    pub fn count_reassignments(&mut self, index: u64, before: Option<&Metadata>) {
        let commands = &self.checks.commands;
        let (Some(before), Some(after), true) = (before, commands.last(), self.cfg.has(Workload::Reassignments)) else {
            return;
        };
        let moving = |state: &Metadata| state.partitions.values().filter(|it| it.reassignment().is_some()).count();
        let what = match commands.command(index) {
            Some(Command::GrowTopic { .. } | Command::GrowAssignedTopic { .. })
                if after.partitions.len() > before.partitions.len() =>
            {
                "partitions added"
            }
            _ if moving(after) >= moving(before) => return,
            Some(Command::Reassign { .. }) => "moves cancelled",
            Some(Command::ReplicaVoter { .. } | Command::RemoveReplica { .. }) => "moves completed",
            _ => return,
        };
        *self.stats.applications.entry(what).or_default() += 1;
    }

    /// Reports of lag decide nothing, but their bytes take time. Only runs with this operator carry them, so that the recorded
    /// seeds of planted mistakes do not depend on them.
    pub fn sift_for_operator(&mut self, messages: &mut [PeerMessage]) {
        for message in messages {
            let what = match message {
                PeerMessage::Gossip(gossip) if !self.cfg.has(Workload::Reassignments) => {
                    gossip.lagging = None;
                    continue;
                }
                PeerMessage::Gossip(gossip) if gossip.lagging.is_some() => "reports of lag",
                PeerMessage::RecordsPart(part) if part.batches.is_empty() => "pulls throttled",
                _ => continue,
            };
            *self.stats.applications.entry(what).or_default() += 1;
        }
    }

    /// A partition that is not where it was assigned to, although all those nodes are well.
    #[must_use]
    pub fn misplaced(&self) -> Option<String> {
        let state = self.checks.commands.last()?;
        let well =
            |node: &NodeId| state.takes_replicas(*node) && self.nodes.iter().any(|it| it.id() == *node && it.runs());
        let misplaced = |partition: &&PartitionRecord| {
            partition.assignment.as_ref().filter(|it| it.nodes.iter().all(well)).is_some_and(|it| {
                it.previous.is_some() || it.nodes != partition.nodes() || partition.replicas.iter().any(|it| !it.voter)
            })
        };
        state.partitions.values().find(misplaced).map(|partition| format!("not where it belongs: {partition:?}"))
    }
}

fn unthrottle(state: &Metadata) -> Vec<Command> {
    let all = state.broker_settings.iter().map(|(node, settings)| Command::ConfigureBroker {
        node: *node,
        changes: settings.keys().map(|key| (key.clone(), None)).collect(),
    });
    all.collect()
}
