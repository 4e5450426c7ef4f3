//! Groups that have lost their majority with removed nodes, while the cluster lives. An operator can let one voter of each go on
//! alone, although it may lack the last writes (docs/contribute/design/membership.md).

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, NodeId, ReplicaId, TopicId};
use compute::VmPhase;
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::{CommandResult, Metadata, NodeLifecycle, PartitionRecord, ReplicaRecord};

/// Clients may commit any number. A higher one was never read, and would take too many empty batches to reach.
const POSITION_MAX: i64 = 1 << 44;

/// The last time that a group went on from a single replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Revival {
    #[n(0)]
    pub survivor: ReplicaId,
    /// All other replicas up to this id are given up, also those of which the table never heard.
    #[n(1)]
    pub last_old: ReplicaId,
    /// How often the group was revived. Whatever relies on its earlier entries begins again when this changes.
    #[n(2)]
    pub count: u32,
}

impl Revival {
    #[must_use]
    pub fn gives_up(&self, replica: ReplicaId) -> bool {
        replica <= self.last_old && replica != self.survivor
    }
}

impl PartitionRecord {
    #[must_use]
    pub fn revivals(&self) -> u32 {
        self.revival.map_or(0, |revival| revival.count)
    }

    /// Whether its survivor is still removing the other replicas.
    #[must_use]
    pub fn is_reviving(&self) -> bool {
        self.revival.is_some_and(|revival| self.replicas.iter().any(|it| revival.gives_up(it.replica)))
    }
}

impl Metadata {
    #[must_use]
    pub fn is_removing(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|record| record.lifecycle == NodeLifecycle::Removing)
    }

    /// Whether too many of a group's voters are on nodes that were removed as dead. One of two voters goes on by itself.
    #[must_use]
    pub fn has_lost_majority(&self, partition: &PartitionRecord) -> bool {
        let voters = || partition.replicas.iter().filter(|it| it.voter);
        let dead = voters().filter(|it| self.is_removing(it.node)).count();
        dead > 0
            && 2 * dead >= voters().count()
            && (dead, voters().count()) != (1, 2)
            && self.reviver(partition).is_none()
    }

    /// The node whose replica is still removing the others, unless that node is dead too.
    #[must_use]
    pub fn reviver(&self, partition: &PartitionRecord) -> Option<NodeId> {
        let revival = partition.revival.filter(|_| partition.is_reviving())?;
        let survivor = partition.replicas.iter().find(|it| it.replica == revival.survivor)?;
        Some(survivor.node).filter(|node| !self.is_removing(*node))
    }

    /// The voters that could revive a group.
    pub fn surviving_voters<'a>(&'a self, partition: &'a PartitionRecord) -> impl Iterator<Item = &'a ReplicaRecord> {
        partition.replicas.iter().filter(|it| it.voter && !self.is_removing(it.node))
    }

    /// The highest of these positions in each partition. A position has a topic's name and id, a partition and an offset.
    pub fn furthest<'a>(
        &self,
        positions: impl Iterator<Item = (&'a str, TopicId, i32, i64)>,
    ) -> BTreeMap<GroupId, i64> {
        let place = |(name, id, partition, offset)| {
            let topic = self.topics.get(name).filter(|topic| topic.topic_id == id)?;
            Some((*topic.partitions.get(usize::try_from(partition).ok()?)?, offset))
        };
        let mut furthest = BTreeMap::new();
        for (group, offset) in positions.filter_map(place).filter(|(_, offset)| *offset <= POSITION_MAX) {
            furthest.entry(group).and_modify(|it: &mut i64| *it = offset.max(*it)).or_insert(offset);
        }
        furthest
    }

    /// A running guest remembers writes that the survivor may lack, and would corrupt its file system by building on them.
    ///
    /// # Errors
    /// If the group is a volume that a guest may still use.
    pub fn check_unused_for_revival(&self, partition: &PartitionRecord) -> Result<(), Refusal> {
        let Some(volume) = self.volume_of(partition).filter(|it| it.group() == Some(partition.group)) else {
            return Ok(());
        };
        let may_run = |vm: &&compute::VmRecord| {
            vm.assignment.is_some() && !matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed)
        };
        match self.volume_users(volume.id).map(|(vm, _)| vm).find(may_run) {
            Some(vm) => refuse(ErrorCode::FailedPrecondition, format!("VM {} uses it: stop that first", vm.name)),
            None => Ok(()),
        }
    }

    pub(crate) fn revive_group(
        &mut self,
        context: Context,
        group: GroupId,
        survivor: ReplicaId,
        resumes_at: Option<i64>,
    ) -> Applied {
        let partition = self.partitions.get(&group).ok_or_else(|| not_found(format!("there is no group {group}")))?;
        if self.reviver(partition).is_some() {
            return Ok(CommandResult::Done);
        }
        let chosen = self.surviving_voters(partition).find(|it| it.replica == survivor);
        let Some(&ReplicaRecord { node, .. }) = chosen.filter(|_| self.has_lost_majority(partition)) else {
            let message = format!("{} has a majority, or replica {survivor} is none of its voters", partition.title());
            return refuse(ErrorCode::FailedPrecondition, message);
        };
        self.check_unused_for_revival(partition)?;
        let revival = Revival { survivor, last_old: ReplicaId(self.next.replica), count: partition.revivals() + 1 };
        let topic = partition.topic.clone();
        let event = json!({
            "event": "partition.revived", "topic": topic, "partition": partition.partition,
            "node": node.0, "node_name": self.member_name(node),
        });
        let partition = &mut self.partitions[&group];
        partition.revival = Some(revival);
        partition.resumes_at = partition.resumes_at.max(resumes_at);
        partition.replicas.iter_mut().for_each(|it| it.retired = revival.gives_up(it.replica));
        partition.stop_balancing();
        if partition.coordinates == Some(crate::CoordinatorKind::ConsumerGroups)
            && !planted(Plant::RevivalForgetsLostPositions)
        {
            // The survivor may lack a group's first commit.
            let coordinator = partition.partition;
            self.note_lost_positions(&[coordinator].into(), context.now);
        }
        *std::sync::Arc::make_mut(&mut self.backups).revivals.get_or_insert(0) += 1;
        self.setbacks = self.setbacks.saturating_add(u32::from(!group.is_volume()));
        self.publish(context, &topic, event);
        Ok(CommandResult::Done)
    }
}
