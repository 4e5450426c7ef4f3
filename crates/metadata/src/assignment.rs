//! Replicas that an operator has placed, and reassignments (docs/contribute/design/membership.md).
//!
//! An assignment only says where replicas belong. They get there as all others do: by the partition's [`ReplicaPlan`].

use base::limits::ELASTIC_REPLICATION_FACTOR;
use base::{ErrorCode, GroupId, NodeId, TopicId};
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, invalid, not_found, refuse};
use crate::{CommandResult, Metadata, PartitionRecord, ReplicaPlan, ReplicaRecord};

/// Where the replicas of a partition belong.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Assignment {
    /// The first is the preferred leader. Other nodes stand in for those that are lost or gone.
    #[n(0)]
    pub nodes: Vec<NodeId>,
    /// While a reassignment is in progress: where the replicas were.
    #[n(1)]
    pub previous: Option<Vec<NodeId>>,
    /// The planner had placed them there, and takes over again once a cancelled reassignment is undone.
    #[n(2)]
    pub was_automatic: bool,
    /// It is a move of the balancer, which began at that time.
    #[n(3)]
    pub balancing: Option<Box<(crate::moves::Move, base::Wall)>>,
}

/// What an operator wants of a partition's replicas.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Reassignment {
    /// They move to these nodes, of which the first is the preferred leader.
    #[n(0)]
    To(#[n(0)] Vec<NodeId>),
    /// They go back to where they were before the reassignment in progress.
    #[n(1)]
    Cancel,
    /// The planner places them from now on.
    #[n(2)]
    Automatic,
}

impl PartitionRecord {
    /// The reassignment in progress: from which nodes, and to which.
    #[must_use]
    pub fn reassignment(&self) -> Option<(&[NodeId], &[NodeId])> {
        let assignment = self.assignment.as_ref()?;
        Some((assignment.previous.as_ref()?, &assignment.nodes))
    }

    /// The nodes that have a replica or are getting one by a reassignment, the preferred leader first.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        let target = self.reassignment().map_or(&[][..], |(_, to)| to);
        let others = self.replicas.iter().map(|replica| replica.node).filter(|node| !target.contains(node));
        target.iter().copied().chain(others).collect()
    }

    #[must_use]
    pub fn replica_on(&self, node: NodeId) -> Option<&ReplicaRecord> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    /// Puts the replicas into the order of the assignment: leaderships go to the first.
    pub(crate) fn order_replicas(&mut self) {
        if let Some(Assignment { nodes, .. }) = &self.assignment {
            self.replicas.sort_by_key(|it| nodes.iter().position(|node| *node == it.node).unwrap_or(usize::MAX));
        }
    }

    /// The assignment that moves the replicas to `nodes`. If it replaces a reassignment, cancelling undoes both.
    fn assigned_to(&self, nodes: Vec<NodeId>) -> Assignment {
        let present: Vec<NodeId> = self.replicas.iter().filter(|it| !it.retired).map(|it| it.node).collect();
        let previous = match &self.assignment {
            Some(Assignment { previous: Some(previous), .. }) => previous.clone(),
            Some(assignment) if assignment.nodes.len() != present.len() => assignment.nodes.clone(),
            _ => present,
        };
        let reorders = self.replicas.len() == nodes.len()
            && self.replicas.iter().all(|it| it.voter && !it.retired && nodes.contains(&it.node));
        let was_automatic = !reorders && self.assignment.as_ref().is_none_or(|it| it.was_automatic);
        Assignment { nodes, previous: (!reorders).then_some(previous), was_automatic, balancing: None }
    }
}

/// Why a partition cannot be assigned to some nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AssignmentError {
    #[error("a partition needs at least one replica")]
    Empty,
    #[error("node {0} is not a member")]
    NotMember(NodeId),
    #[error("node {0} is named more than once")]
    Repeated(NodeId),
    #[error("node {node} is {}: it gets no replicas", .lifecycle.as_str())]
    TakesNoReplicas { node: NodeId, lifecycle: crate::NodeLifecycle },
    #[error("a partition is assigned {count} replica(s), but the first one has {factor}")]
    Uneven { count: usize, factor: usize },
}

impl Metadata {
    /// Whether a partition, or a new one, can be assigned to these nodes.
    ///
    /// # Errors
    /// The first problem that was found.
    pub fn check_assignment(
        &self,
        partition: Option<&PartitionRecord>,
        nodes: &[NodeId],
    ) -> Result<(), AssignmentError> {
        if nodes.is_empty() {
            return Err(AssignmentError::Empty);
        }
        for (at, node) in nodes.iter().enumerate() {
            let lifecycle = self.nodes.get(node).ok_or(AssignmentError::NotMember(*node))?.lifecycle;
            if nodes[..at].contains(node) {
                return Err(AssignmentError::Repeated(*node));
            }
            let keeps = lifecycle.stays() && partition.is_some_and(|it| it.replica_on(*node).is_some());
            if !keeps && !self.takes_replicas(*node) {
                return Err(AssignmentError::TakesNoReplicas { node: *node, lifecycle });
            }
        }
        Ok(())
    }

    /// Whether new partitions, each with `factor` replicas, can be assigned to these nodes.
    ///
    /// # Errors
    /// The first problem that was found.
    pub fn check_assignments(&self, assignments: &[Vec<NodeId>], factor: usize) -> Result<(), AssignmentError> {
        assignments.iter().try_for_each(|nodes| match nodes.len() {
            count if count == factor => self.check_assignment(None, nodes),
            count => Err(AssignmentError::Uneven { count, factor }),
        })
    }

    /// The assigned nodes that are still to get a replica, and can.
    fn awaited(&self, partition: &PartitionRecord, assignment: &Assignment) -> Vec<NodeId> {
        let lacks = |node: &NodeId| partition.replica_on(*node).is_none_or(|replica| replica.retired);
        assignment.nodes.iter().copied().filter(|node| lacks(node) && self.takes_replicas(*node)).collect()
    }

    /// Whether a partition that lacks replicas may get one on that node, as far as its assignment goes.
    #[must_use]
    pub fn assignment_allows(&self, partition: &PartitionRecord, node: NodeId) -> bool {
        partition.assignment.as_ref().is_none_or(|it| {
            it.nodes.contains(&node) || self.replica_plan(partition).missing > self.awaited(partition, it).len()
        })
    }

    pub(crate) fn assigned_plan(&self, partition: &PartitionRecord, assignment: &Assignment) -> ReplicaPlan {
        let (target, awaited) = (self.replica_target(partition), self.awaited(partition, assignment));
        let previous = assignment.previous.as_deref().unwrap_or_default();
        let live = || partition.replicas.iter().filter(|it| !it.retired);
        let mut keep: Vec<ReplicaRecord> = live().filter(|it| self.holds(it.node)).copied().collect();
        let usable = keep.len();
        keep.sort_by_key(|it| (!assignment.nodes.contains(&it.node), !it.voter, it.replica));
        keep.truncate(target.saturating_sub(awaited.len()));
        keep.sort_by_key(|it| (!it.voter, it.replica));

        let missing = target - keep.len();
        let stand_ins = missing.saturating_sub(awaited.len());
        let blocked = awaited.iter().filter(|node| partition.replica_on(**node).is_some()).count()
            + self.blocked(partition, stand_ins, &assignment.nodes);
        let enough = missing == 0 && !keep.is_empty();
        let complete = enough && keep.iter().all(|it| it.voter);
        // The old replicas stay to the end, and as many vote as before: cancelling then has nothing to copy.
        let needed = |it: &ReplicaRecord| !complete && self.holds(it.node) && (it.voter || previous.contains(&it.node));
        let spare = live().filter(|it| enough && !keep.contains(it) && !needed(it)).map(|it| it.replica).collect();
        let meanwhile = if complete { 0 } else { usable.min(target.max(previous.len())) };
        ReplicaPlan { voters: meanwhile.max(target - blocked), keep, spare, missing, blocked }
    }

    pub(crate) fn reassign(&mut self, context: Context, group: GroupId, wanted: &Reassignment) -> Applied {
        let Some(mut partition) = self.partitions.get(&group).filter(|it| it.coordinates.is_none()).cloned() else {
            return refuse(ErrorCode::NotFound, "the partition was deleted");
        };
        partition.assignment = match (wanted, &partition.assignment) {
            (Reassignment::To(nodes), _) => {
                self.check_assignment(Some(&partition), nodes).map_err(invalid)?;
                Some(partition.assigned_to(nodes.clone()))
            }
            (Reassignment::Cancel, Some(Assignment { previous: Some(nodes), was_automatic, .. })) => Some(Assignment {
                nodes: nodes.clone(),
                previous: None,
                was_automatic: *was_automatic,
                balancing: None,
            }),
            (Reassignment::Cancel, Some(Assignment { balancing: Some(_), .. })) => {
                return refuse(
                    ErrorCode::FailedPrecondition,
                    "it is the balancer that moves the partition: assign its nodes, or set balance.enable=false",
                );
            }
            (Reassignment::Cancel, _) => {
                return refuse(ErrorCode::FailedPrecondition, "no reassignment of the partition is in progress");
            }
            (Reassignment::Automatic, _) => None,
        };
        partition.order_replicas();
        let nodes = partition.assignment.as_ref().map(|it| it.nodes.iter().map(|node| node.0).collect::<Vec<_>>());
        let (topic, number) = (&partition.topic, partition.partition);
        let event = json!({ "event": "partition.assigned", "topic": topic, "partition": number, "nodes": nodes });
        self.publish(context, topic, event);
        self.partitions.insert(group, partition);
        self.settle_assignment(group);
        Ok(CommandResult::Done)
    }

    /// What a node can hold has changed, so reassignments may have nothing left to wait for.
    pub(crate) fn settle_assignments(&mut self) {
        let assigned = self.partitions.values().filter(|it| it.assignment.is_some()).map(|it| it.group);
        for group in assigned.collect::<Vec<_>>() {
            let partition = &self.partitions[&group];
            let is_well = |node: &NodeId| self.takes_replicas(*node) && !self.is_ailing(group, *node);
            if partition.balancing().is_some_and(|(it, _)| !it.from.iter().chain(&it.to).all(is_well)) {
                self.partitions[&group].stop_balancing();
            }
            self.settle_assignment(group);
        }
    }

    /// Ends a reassignment, or its cancellation, if the replicas are where they belong.
    pub(crate) fn settle_assignment(&mut self, group: GroupId) {
        let Some(partition) = self.partitions.get(&group) else { return };
        let moves = |it: &&Assignment| it.previous.is_some() || it.was_automatic;
        let Some(assignment) = partition.assignment.as_ref().filter(moves) else { return };
        let plan = self.replica_plan(partition);
        if plan.missing > 0 || !partition.replicas.iter().all(|it| it.voter && plan.keep.contains(it)) {
            return;
        }
        let (topic, nodes) = (partition.topic.clone(), assignment.nodes.clone());
        let factor = nodes.len();
        let assignment = assignment.previous.as_ref().map(|_| Assignment {
            nodes,
            previous: None,
            was_automatic: false,
            balancing: None,
        });
        self.partitions.insert(group, PartitionRecord { assignment, ..partition.clone() });
        self.adopt_factor(&topic, factor);
    }

    /// Once all its partitions were reassigned to `factor` nodes, that is the topic's replication factor.
    fn adopt_factor(&mut self, name: &str, factor: usize) {
        let Some(topic) = self.topics.get_mut(name) else { return };
        let has_it = |group: &GroupId| {
            let assignment = self.partitions.get(group).and_then(|it| it.assignment.as_ref());
            assignment.is_some_and(|it| it.previous.is_none() && it.nodes.len() == factor)
        };
        let differs = topic.replication_factor.map_or(ELASTIC_REPLICATION_FACTOR, usize::from) != factor;
        if differs && topic.partitions.iter().all(has_it) {
            topic.replication_factor = u16::try_from(factor).ok();
        }
    }

    pub(crate) fn create_assigned_topic(
        &mut self,
        context: Context,
        name: &str,
        topic_id: TopicId,
        assignments: &[Vec<NodeId>],
        config: &[(String, String)],
    ) -> Applied {
        let factor = assignments.first().map_or(0, Vec::len);
        self.check_new_name(name)?;
        self.check_tiering(config)?;
        self.check_assignments(assignments, factor).map_err(invalid)?;
        let partitions = u32::try_from(assignments.len()).unwrap_or(u32::MAX);
        let result = self.create_topic(context, name, topic_id, partitions, u16::try_from(factor).ok(), config)?;
        self.place_newest(context, name, assignments);
        Ok(result)
    }

    pub(crate) fn grow_assigned_topic(
        &mut self,
        context: Context,
        name: &str,
        partitions: u32,
        assignments: &[Vec<NodeId>],
    ) -> Applied {
        let topic = self.topics.get(name).ok_or_else(|| not_found(format!("topic {name} was deleted")))?;
        if topic.partitions.len() + assignments.len() != partitions as usize {
            return refuse(ErrorCode::InvalidArgument, format!("the partition count of {name} has changed"));
        }
        assignments.iter().try_for_each(|nodes| self.check_assignment(None, nodes)).map_err(invalid)?;
        self.grow_topic(context, name, partitions, topic.replication_factor)?;
        self.place_newest(context, name, assignments);
        Ok(CommandResult::Done)
    }

    /// Gives the partitions that this command has created their assigned replicas. Silent nodes get theirs later, so that
    /// the group has a majority from the start.
    fn place_newest(&mut self, context: Context, name: &str, assignments: &[Vec<NodeId>]) {
        let groups = self.topics.get(name).map(|topic| topic.partitions.clone()).unwrap_or_default();
        for (group, nodes) in groups.iter().rev().zip(assignments.iter().rev()) {
            let all_silent = nodes.iter().all(|node| context.silent.contains(node));
            let first = nodes.iter().copied().filter(|node| all_silent || !context.silent.contains(node));
            let voter = |node| ReplicaRecord { replica: self.next_replica(), node, voter: true, retired: false };
            let replicas: Vec<_> = first.map(voter).collect();
            if let Some(partition) = self.partitions.get_mut(group) {
                partition.born = replicas.iter().map(|it| it.replica).collect();
                partition.replicas = replicas;
                partition.assignment =
                    Some(Assignment { nodes: nodes.clone(), previous: None, was_automatic: false, balancing: None });
            }
        }
    }
}
