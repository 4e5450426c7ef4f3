//! Two machines burn down at once in a cluster that outlives them, and an operator revives the groups that had two replicas there.
//!
//! The checkers allow no loss, so this strikes only while the survivors have all that the two have.

use base::{ClusterVersion, GroupId, NodeId};
use engine::{Request, Target};
use metadata::{Command, CoordinatorKind, Metadata, PartitionRecord};

use crate::node::Order;
use crate::queue::{Ev, NodeIx};
use crate::recovery::check_marked;
use crate::requests::{CommandKind, Owner, What};
use crate::time::{Nanos, ms};
use crate::world::World;

pub const NO_SKIP: &str = "a revival lets no group skip records";

/// The chance per million that a second machine burns, where that is possible.
const SECOND_BURNS: u64 = 600_000;
/// At a revival, the simulator pretends that a consumer group has read this many records beyond the end of the log.
const READ_BEYOND: i64 = 5;

impl World {
    /// `first` is about to burn, and every group can spare it.
    pub fn destroy_another(&mut self, first: NodeIx, noticed: Nanos) {
        let Some(second) = (0..self.nodes.len()).find(|second| self.may_lose_both(first, *second)) else { return };
        if self.nemesis.random.chance(SECOND_BURNS) {
            self.retire(second, "its machine is lost with another");
            self.nodes[second].order = Some(Order::Remove { back_in: None, with: None });
            self.queue.after(noticed, Ev::Operate { node: second });
            self.stats.fault("two machines lost");
        }
    }

    fn may_lose_both(&self, first: NodeIx, second: NodeIx) -> bool {
        let Some(state) = self.checks.commands.last().filter(|it| it.cluster_version >= ClusterVersion::V6) else {
            return false;
        };
        let lost = [first, second].map(|node| self.nodes[node].id());
        let is_settled = |it: &crate::node::SimNode| {
            it.departed || it.runs() && it.recovered && it.order.is_none() && !it.disk.has_rotted
        };
        let meta_voters = self.checks.members.settled_voters(GroupId::META).map_or(0, |(_, voters)| voters.len());
        first != second
            && meta_voters == 5
            && state.nodes.contains_key(&lost[1])
            && self.nodes.iter().all(is_settled)
            && state.partitions.values().all(|partition| self.loses_nothing(state, partition, lost))
            && state.images.is_empty()
    }

    fn loses_nothing(&self, state: &Metadata, partition: &PartitionRecord, lost: [NodeId; 2]) -> bool {
        let nodes = partition.nodes();
        if !lost.iter().all(|node| nodes.contains(node)) {
            return true;
        }
        let status = |node: &NodeId| self.nodes[*self.places.get(node)?].core.as_ref()?.raft_status(partition.group);
        let Some(statuses) = nodes.iter().map(status).collect::<Option<Vec<_>>>() else { return false };
        let first = &statuses[0];
        let are_equal = statuses.iter().all(|it| {
            (it.term, it.last_index, it.persisted, it.commit) == (first.term, first.commit, first.commit, first.commit)
        });
        let is_at_rest = partition.replicas.iter().all(|it| it.voter && !it.retired) && partition.assignment.is_none();
        // The other replica of a volume may have a rotten block.
        let is_safe = !partition.group.is_volume()
            || !self.cfg.rots_images()
                && state.volume_of(partition).is_some_and(|it| state.volume_users(it.id).next().is_none());
        are_equal && is_at_rest && is_safe && nodes.len() == 3
    }

    /// Tells the checker of partitions which offsets the command at `index` has given up, and checks the marks of lost positions.
    pub fn revivals_see_command(&mut self, index: u64, before: Option<&Metadata>) {
        let (Some(before), Some(after)) = (before, self.checks.commands.last()) else { return };
        let Some(Command::ReviveGroup { group, .. }) = self.checks.commands.command(index).map(Command::body) else {
            return;
        };
        let resumes_at = |state: &Metadata| state.partitions.get(group)?.resumes_at;
        if let Some(offset) = resumes_at(after).filter(|_| resumes_at(before) != resumes_at(after)) {
            self.checks.partitions.resumes_at(*group, offset);
            self.stats.fault("revivals that skip offsets");
        }
        let revivals = |state: &Metadata| state.partitions.get(group).map(PartitionRecord::revivals);
        let coordinators = after.coordinators.get(&CoordinatorKind::ConsumerGroups);
        if revivals(before) != revivals(after) && coordinators.is_some_and(|it| it.contains(group)) {
            let verdict = check_marked(after, *group);
            self.check(NO_SKIP, verdict);
        }
    }

    /// Does what `muster node wait` advises for groups without a majority.
    pub fn revive_groups(&mut self) {
        let Some(state) = self.checks.commands.last() else { return };
        let lost = state.partitions.values().filter(|partition| state.has_lost_majority(partition));
        let logs = &self.checks.partitions;
        let revive = |partition: &PartitionRecord| {
            let group = partition.group;
            Some(Command::ReviveGroup {
                group,
                survivor: state.surviving_voters(partition).next()?.replica,
                resumes_at: logs.is_plain(group).then(|| logs.end(group) + READ_BEYOND),
            })
        };
        for command in Vec::from_iter(lost.filter_map(revive)) {
            let Some(sponsor) = self.some_running() else { return };
            let what = What::Command(CommandKind::Other);
            self.ask(
                Owner::Operator,
                sponsor,
                Target::Leader(GroupId::META),
                Request::Command(command),
                what,
                ms(3_000),
            );
        }
    }
}
