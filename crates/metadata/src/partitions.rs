//! Replicas of partitions, and how an elastic topic grows.

use base::limits::ELASTIC_REPLICATION_FACTOR;
use base::simulation::{Mark, mark};
use base::{ClusterVersion, ErrorCode, GroupId, NodeId, ReplicaId};
use serde_json::json;

use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::domains::spread;
use crate::{CommandResult, Metadata, NodeLifecycle, NodeRecord, PartitionRecord, ReplicaRecord};

/// What is to become of a partition's replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaPlan {
    /// These count towards the target: voters first, then in the order in which they were made.
    pub keep: Vec<ReplicaRecord>,
    /// These can be retired: there are enough others.
    pub spare: Vec<ReplicaId>,
    /// The number that are to be made.
    pub missing: usize,
    /// The number of these that can only be made on nodes with a retired one, which has to go first.
    pub blocked: usize,
    /// The number that are to vote. Until that many can, new ones only learn.
    pub voters: usize,
}

impl Metadata {
    /// Every group with an id up to this one exists or existed; a higher one is not known here yet.
    #[must_use]
    pub fn groups_given_out(&self) -> u64 {
        self.next.group
    }

    /// How many replicas the partition should have now.
    #[must_use]
    pub fn replica_target(&self, partition: &PartitionRecord) -> usize {
        let wanted = match &partition.assignment {
            Some(assignment) => Some(assignment.nodes.len()),
            None if partition.group.is_volume() => {
                self.volume_of(partition).map(|it| it.replicas().max(it.next_replicas()).into())
            }
            None => self.topic_of(partition).and_then(|topic| topic.replication_factor).map(usize::from),
        };
        self.staying().take(wanted.unwrap_or(ELASTIC_REPLICATION_FACTOR)).count()
    }

    /// How many voters a partition has.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> usize {
        self.partitions.get(&group).map_or(0, |it| it.replicas.iter().filter(|replica| replica.voter).count())
    }

    /// Members that are not on their way out.
    pub fn staying(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(|node| node.lifecycle.stays())
    }

    /// What is to become of the partition's replicas. Those on nodes that are lost or go are not spared before there are as
    /// many others as there should be: so no group falls below its target on the way, and the only copy never goes.
    #[must_use]
    pub fn replica_plan(&self, partition: &PartitionRecord) -> ReplicaPlan {
        let mut plan = match &partition.assignment {
            Some(assignment) => self.assigned_plan(partition, assignment),
            None => self.automatic_plan(partition),
        };
        if self.cluster_version >= ClusterVersion::V6 && plan.keep.iter().all(|kept| !kept.voter) {
            // The replicas on leaving nodes carry the group until one that stays can. This also lets the retired ones go, which
            // may be in the way on every node that stays.
            let leaving = partition.replicas.iter().filter(|it| !it.retired && self.is_leaving(it.node));
            let voters = leaving.clone().filter(|it| it.voter).count();
            plan.voters = plan.voters.max(voters).max(leaving.take(1).count());
        }
        plan
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.lifecycle == NodeLifecycle::Leaving)
    }

    fn automatic_plan(&self, partition: &PartitionRecord) -> ReplicaPlan {
        let target = self.replica_target(partition);
        let is_drained = self.leaves_drained_nodes(partition);
        let stays = |node| if is_drained { self.takes_replicas(node) } else { self.holds(node) };
        let mut counted: Vec<ReplicaRecord> =
            partition.replicas.iter().filter(|r| !r.retired && stays(r.node)).copied().collect();
        if self.sheds_ailing(partition, &counted, target) {
            counted.retain(|r| !self.is_ailing(partition.group, r.node));
        }
        // Of too many (a lost node came back) the newest goes, and first those that do not vote yet; but where two share a
        // failure domain and there is another one, one of the two.
        counted.sort_by_key(|r| (self.is_ailing(partition.group, r.node), !r.voter, r.replica));
        // A sound replica does not give way to an ailing one, in whatever domain that is.
        let sound = counted.iter().filter(|r| !self.is_ailing(partition.group, r.node)).count();
        let with_domains = Vec::from_iter(counted[..sound].iter().map(|r| (*r, self.domain_of(r.node))));
        let mut keep = spread(&with_domains, target);
        keep.extend(counted[sound..].iter().take(target - keep.len()));
        keep.sort_by_key(|r| (!r.voter, r.replica));
        let enough = keep.len() >= target && !keep.is_empty();
        let others = partition.replicas.iter().filter(|r| !r.retired && !keep.contains(r));
        // One that is there and votes is let go only when all others do: whoever takes its place may not come.
        let learns = keep.iter().any(|kept| !kept.voter);
        let needed = |r: &&ReplicaRecord| learns && r.voter && self.holds(r.node);
        let spare = others.filter(|r| enough && !needed(r)).map(|r| r.replica).collect();
        let missing = target.saturating_sub(keep.len());
        let blocked = self.blocked(partition, missing, &[]);
        ReplicaPlan { voters: keep.len() + missing - blocked, missing, blocked, keep, spare }
    }

    /// Whether a volume does without its ailing replicas: it has enough others, or can replace those that are full.
    fn sheds_ailing(&self, partition: &PartitionRecord, counted: &[ReplicaRecord], target: usize) -> bool {
        let well = counted.iter().filter(|replica| !self.is_ailing(partition.group, replica.node)).count();
        let has_full = || counted.iter().any(|replica| self.is_replica_full(partition.group, replica.node));
        let is_free = |node: &&NodeId| partition.replica_on(**node).is_none() && self.can_take(**node, partition);
        well < counted.len()
            && (well >= target || has_full() && well + self.nodes.keys().filter(is_free).count() >= target)
    }

    /// How many of `missing` replicas, which are not for the `reserved` nodes, have to wait for a retired one to go.
    pub(crate) fn blocked(&self, partition: &PartitionRecord, missing: usize, reserved: &[NodeId]) -> usize {
        if missing == 0 || partition.replicas.iter().all(|replica| !replica.retired) {
            return 0;
        }
        let active = self.nodes.values().filter(|node| node.lifecycle == NodeLifecycle::Active);
        let (mut free, mut retired) = (0, 0);
        for node in active.filter(|node| !reserved.contains(&node.member.node)) {
            match partition.replica_on(node.member.node) {
                None => free += 1,
                Some(replica) if replica.retired => retired += 1,
                Some(_) => {}
            }
        }
        missing.saturating_sub(free).min(retired)
    }

    fn find_partition(&self, group: GroupId) -> Result<&PartitionRecord, Refusal> {
        self.partitions.get(&group).ok_or_else(|| not_found(format!("there is no group {group}")))
    }

    fn replica_mut(&mut self, group: GroupId, replica: ReplicaId) -> Result<&mut ReplicaRecord, Refusal> {
        let record = self.partitions.get_mut(&group).and_then(|p| p.replicas.iter_mut().find(|r| r.replica == replica));
        record.ok_or_else(|| not_found(format!("group {group} has no replica {replica}")))
    }

    pub(crate) fn add_replica(&mut self, group: GroupId, node: NodeId) -> Applied {
        self.check_active(node, "replicas")?;
        let partition = self.find_partition(group)?;
        if partition.replicas.iter().any(|replica| replica.node == node) {
            return refuse(ErrorCode::AlreadyExists, format!("node {node} has a replica of group {group}"));
        }
        if self.replica_plan(partition).missing == 0 && !self.spreads_better_on(partition, node) {
            return refuse(ErrorCode::FailedPrecondition, format!("group {group} has all its replicas"));
        }
        if !self.assignment_allows(partition, node) {
            return refuse(ErrorCode::FailedPrecondition, format!("group {group} is assigned to other nodes"));
        }
        let replica = self.next_replica();
        let partition = &mut self.partitions[&group];
        partition.replicas.push(ReplicaRecord { replica, node, voter: false, retired: false });
        partition.order_replicas();
        self.prefer_volume_node(group);
        Ok(CommandResult::ReplicaAdded { replica })
    }

    pub(crate) fn replica_voter(&mut self, group: GroupId, replica: ReplicaId, voter: bool) -> Applied {
        self.replica_mut(group, replica)?.voter = voter;
        self.settle_assignment(group);
        Ok(CommandResult::Done)
    }

    pub(crate) fn retire_replica(&mut self, group: GroupId, replica: ReplicaId) -> Applied {
        let partition = self.find_partition(group)?;
        if !self.replica_plan(partition).spare.contains(&replica) {
            let message = format!("replica {replica} of group {group} cannot be spared");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        self.replica_mut(group, replica)?.retired = true;
        Ok(CommandResult::Done)
    }

    pub(crate) fn replace_replica(&mut self, context: Context, group: GroupId, replica: ReplicaId) -> Applied {
        let partition = self.find_partition(group)?;
        let Some(damaged) = partition.replicas.iter().find(|r| r.replica == replica).copied() else {
            return refuse(ErrorCode::NotFound, format!("group {group} has no replica {replica}"));
        };
        if damaged.retired {
            return Ok(CommandResult::Done);
        }
        // A node that leaves waits until its replicas are rebuilt, so it can be their source.
        let serves = |node| self.holds(node) || self.is_leaving(node) && self.cluster_version >= ClusterVersion::V6;
        let has_all = |r: &ReplicaRecord| r.replica != replica && r.voter && !r.retired && serves(r.node);
        if !partition.replicas.iter().any(has_all) {
            let message = format!("replica {replica} of group {group} cannot be replaced: no other is complete");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        let (topic, number) = (partition.topic.clone(), partition.partition);
        self.replica_mut(group, replica)?.retired = true;
        self.partitions[&group].stop_balancing();
        let node = self.nodes.get(&damaged.node).map(|node| node.member.name.clone());
        let event = json!({
            "event": "replica.damaged", "topic": topic, "partition": number, "node": damaged.node.0, "node_name": node,
        });
        self.publish(context, &topic, event);
        Ok(CommandResult::Done)
    }

    pub(crate) fn remove_replica(&mut self, group: GroupId, replica: ReplicaId) -> Applied {
        let partition = self.find_partition(group)?;
        // Once retired it is never taken into the group again, so this cannot come too late.
        if !partition.replicas.iter().any(|r| r.replica == replica && r.retired) {
            let message = format!("group {group} has no replica {replica} that was retired");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        mark(Mark::ReplicaLeft);
        self.partitions[&group].replicas.retain(|r| r.replica != replica);
        self.settle_assignment(group);
        Ok(CommandResult::Done)
    }
}
