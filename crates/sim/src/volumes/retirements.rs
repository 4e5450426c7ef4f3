//! Checks each step that gives up a replica of a volume: another one must be sound in the world, whatever the nodes believe.

use base::{ClusterVersion, GroupId};
use metadata::{Command, Metadata, NodeLifecycle, ReplicaRecord};

use crate::check::background::volumes::{FAILED_ONES_STAY, SOUND_ONES_STAY};
use crate::node::SimNode;
use crate::world::World;

impl World {
    /// Judges the command at `index`, which was committed just now.
    pub fn judge_retirement(&mut self, index: u64, before: Option<&Metadata>) {
        let (invariant, group, replica) = match self.checks.commands.command(index) {
            Some(&Command::RetireReplica { group, replica }) => (SOUND_ONES_STAY, group, replica),
            Some(&Command::ReplaceReplica { group, replica }) => (FAILED_ONES_STAY, group, replica),
            _ => return,
        };
        let Some((before, after)) = before.zip(self.checks.commands.last()) else { return };
        // Older versions do not look at the replicas first.
        if !group.is_volume() || before.cluster_version < ClusterVersion::V6 {
            return;
        }
        let Some((old, new)) = before.partitions.get(&group).zip(after.partitions.get(&group)) else { return };
        let mut retired = new.replicas.iter().filter(|it| it.retired && !old.replicas.contains(it));
        let Some(retired) = retired.find(|it| it.replica == replica && it.voter) else { return };
        let is_ordered = before.nodes.get(&retired.node).is_none_or(|it| it.lifecycle == NodeLifecycle::Removing);
        if is_ordered || self.holder_of_files(group, retired).is_none() {
            return;
        }
        let is_sound = |other: &ReplicaRecord| {
            self.holder_of_files(group, other).is_some_and(|node| !self.is_unmounted(node.ix, group))
        };
        let has_other = new.replicas.iter().any(|other| other.voter && !other.retired && is_sound(other));
        let verdict = has_other.then_some(()).ok_or_else(|| format!("{retired:?} goes, and none of {new:?} is sound"));
        self.check(invariant, verdict);
        *self.stats.background.entry("retired replicas of volumes judged").or_default() += 1;
    }

    /// The machine of a replica, unless that is destroyed or has only an older copy of its files.
    fn holder_of_files(&self, group: GroupId, replica: &ReplicaRecord) -> Option<&SimNode> {
        self.nodes
            .iter()
            .find(|node| node.id() == replica.node && !node.retired && !node.images.outdated.contains(&group))
    }
}
