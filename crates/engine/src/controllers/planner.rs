//! The leader's planner: from tables to decisions, proposed as commands. It plans only when everything it proposed
//! before is applied, so that a decision is made once.

use base::simulation::{Mark, mark};
use base::{Millis, Mono, NodeId};
use metadata::{Command, NodeLifecycle};

use super::membership::left_meta;
use super::migration_planner::{SILENT_AFTER, plan_migrations};
use super::replica_planner::ReplicaPlanner;
use super::vm_planner::{plan_evictions, plan_vms};
use crate::view::{Action, View};

/// Decisions per run, so that work per flush is bounded.
const DECISIONS_MAX: usize = 64;
/// Between two runs when the tables did not change: nodes come and go without a change of tables.
const INTERVAL: Millis = Millis(500);

/// When to plan.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// Something may have changed.
    pub due: bool,
    /// Index of the last proposal of this leader: nothing is planned before it is applied.
    proposed: u64,
    ran: Option<Mono>,
    ran_for: u64,
    replicas: ReplicaPlanner,
    /// Since when this node plans, as leader of `__meta`.
    since: Option<Mono>,
    /// How many pending VMs the last run skipped.
    vm_turn: usize,
    apps: super::app_planner::AppPlanner,
    jobs: super::job_planner::JobPlanner,
}

impl Planner {
    pub fn reset(&mut self) {
        *self = Planner { due: true, ..Planner::default() };
    }

    pub fn proposed(&mut self, index: u64) {
        self.proposed = index;
    }

    pub fn drive(&mut self, view: &View<'_>) -> Vec<Action> {
        let applied = view.metadata.applied;
        if !view.leads_meta() || !self.due || self.proposed > applied {
            return Vec::new();
        }
        self.due = false;
        let waited = self.ran.is_none_or(|at| view.now.mono.since(at) >= INTERVAL);
        if !waited && self.ran_for == applied && !self.replicas.is_examining() {
            return Vec::new();
        }
        self.ran = Some(view.now.mono);
        self.ran_for = applied;
        // Not by one that could not follow: its own word on what it can may still be on the way.
        let version = view.metadata.next_version().filter(|version| view.config.me.versions.contains(*version));
        let version = version.map(|version| Command::SetClusterVersion { version });
        let mut commands: Vec<Command> = version.into_iter().collect();
        commands.extend(self.plan_nodes(view));
        let is_up = |node: &NodeId| *node == view.me() || view.peers.reachable(*node, view.now.mono);
        let up = view.metadata.nodes.keys().copied().filter(is_up).collect();
        commands.extend(self.replicas.plan(view.metadata, up, DECISIONS_MAX));
        let migrations = plan_migrations(view, |node| !is_up(&node) && self.silence(view, node) >= SILENT_AFTER);
        commands.extend(plan_evictions(view.metadata, &migrations.live));
        commands.extend(plan_vms(view, DECISIONS_MAX, &mut self.vm_turn));
        // A move is checked against the memory of its target when it is applied, so it comes after the assignments.
        commands.extend(migrations.commands);
        commands.extend(self.apps.plan(view, &migrations.live));
        commands.extend(self.jobs.plan(view));
        // Services come first, and the tables do not yet show the memory that they were just given.
        if !commands.iter().any(|command| matches!(command, Command::AssignVm { .. } | Command::MoveVm { .. })) {
            commands.extend(
                view.metadata
                    .admit_runs(|node| node == view.me() || view.peers.reachable(node, view.now.mono))
                    .commands,
            );
        }
        commands.into_iter().take(DECISIONS_MAX).map(Action::Propose).collect()
    }

    /// What the leader before this one saw is not known, so the time starts in full.
    fn silence(&self, view: &View<'_>, node: NodeId) -> Millis {
        let now = view.now.mono;
        let watched = now.since(self.since.unwrap_or(now));
        view.peers.silence(node, now).map_or(watched, |silence| silence.min(watched))
    }

    /// Members that are lost, that are back, or that can be forgotten.
    fn plan_nodes(&mut self, view: &View<'_>) -> Vec<Command> {
        let now = view.now.mono;
        self.since.get_or_insert(now);
        let mut commands = Vec::new();
        for record in view.metadata.nodes.values() {
            let node = record.member.node;
            if node == view.me() {
                continue;
            }
            match record.lifecycle {
                NodeLifecycle::Active if self.silence(view, node) >= view.config.node_lost_after => {
                    mark(Mark::NodeLost);
                    commands.push(Command::NodeLost { node, lost: true });
                }
                NodeLifecycle::Lost if view.peers.reachable(node, now) => {
                    mark(Mark::LostNodeReturned);
                    commands.push(Command::NodeLost { node, lost: false });
                }
                NodeLifecycle::Leaving | NodeLifecycle::Removing
                    if left_meta(view, record.meta_replica) && view.metadata.is_vacant(node) =>
                {
                    commands.push(Command::ForgetNode { node });
                }
                _ => {}
            }
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use base::limits::REPLICAS_BUILDING_MAX;
    use base::{ClusterId, GroupId, ReplicaId, TopicId, VersionRange, Wall};
    use metadata::{CommandEnvelope, Metadata, NodeRecord, Reassignment};
    use wire::Member;

    use super::*;
    use crate::core::NodeCore;
    use crate::limits::REPLICAS_MOVING_MAX;
    use crate::requests::tests::{at, core};

    fn plan_replicas(tables: &Metadata, up: &[NodeId]) -> Vec<Command> {
        ReplicaPlanner::default().plan(tables, up.iter().copied().collect(), 0)
    }

    fn apply(core: &mut NodeCore, command: Command) {
        let index = core.replicas.metadata.applied + 1;
        core.replicas.metadata.apply(index, &CommandEnvelope::new(None, Wall(0), command));
    }

    /// Two more nodes came to one that has all replicas of so many partitions.
    fn of_three_nodes(partitions: u32) -> NodeCore {
        let mut core = core();
        let member = Member { versions: VersionRange::BINARY, ..Member::default() };
        core.replicas.metadata.replace(Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0)));
        let (name, topic_id) = ("many".into(), TopicId([2; 16]));
        let config = Vec::new();
        apply(&mut core, Command::CreateTopic { name, topic_id, partitions, replication_factor: None, config });
        let mut tables = core.replicas.metadata.clone();
        let first = tables.nodes.get(&NodeId(1)).expect("the founder").clone();
        for id in [2, 3] {
            let member = Member { node: NodeId(id), ..first.member.clone() };
            let record = NodeRecord { member, meta_replica: ReplicaId(id), ..first.clone() };
            tables.nodes.insert(NodeId(id), record);
        }
        core.replicas.metadata.replace(tables);
        core
    }

    /// Applies what is planned until nothing more is; returns the learners.
    fn build(core: &mut NodeCore) -> Vec<(GroupId, ReplicaId)> {
        loop {
            let planned = plan_replicas(&core.replicas.metadata, &[1, 2, 3].map(NodeId));
            if planned.is_empty() {
                break;
            }
            planned.into_iter().for_each(|command| apply(core, command));
        }
        let partitions = core.replicas.metadata.partitions.values();
        partitions.flat_map(|p| p.replicas.iter().filter(|r| !r.voter).map(|r| (p.group, r.replica))).collect()
    }

    #[test]
    fn no_more_replicas_are_made_at_once_than_the_bound() {
        let mut core = of_three_nodes(100);
        let building = build(&mut core);
        assert_eq!(building.len(), REPLICAS_BUILDING_MAX);
        let complete = |group| core.replicas.metadata.partitions[group].replicas.len() == 3;
        assert!(
            building.iter().all(|(group, _)| complete(group)),
            "a learner that waits for another is never promoted"
        );
        for (group, replica) in building.into_iter().take(10) {
            apply(&mut core, Command::ReplicaVoter { group, replica, demoted: false });
        }
        assert_eq!(build(&mut core).len(), REPLICAS_BUILDING_MAX, "one more for each that is ready");
    }

    #[test]
    fn a_planner_that_follows_the_changes_plans_like_a_new_one() {
        let mut core = of_three_nodes(8);
        let mut random = base::SplitMix64::new(1);
        let mut planner = ReplicaPlanner::default();
        let up = std::collections::BTreeSet::from([1, 2, 3].map(NodeId));
        let mut decisions = 0;
        for _ in 0..400 {
            let tables = core.replicas.metadata.clone();
            let planned = planner.plan(&tables, up.clone(), DECISIONS_MAX);
            assert_eq!(planned, ReplicaPlanner::default().plan(&tables, up.clone(), DECISIONS_MAX));
            decisions += planned.len();
            planned.into_iter().for_each(|command| apply(&mut core, command));
            let group = tables.topics["many"].partitions[random.below(8) as usize];
            let node = NodeId(random.between(1, 3));
            let learner = tables.partitions[&group].replicas.iter().find(|it| !it.voter && !it.retired);
            let change = match (learner, random.below(8)) {
                (Some(learner), _) => Command::ReplicaVoter { group, replica: learner.replica, demoted: false },
                (None, 0) => Command::Reassign { group, wanted: Reassignment::To(vec![node]) },
                (None, 1..4) => Command::Reassign { group, wanted: Reassignment::Automatic },
                (None, draw) => Command::NodeLost { node, lost: draw == 4 },
            };
            apply(&mut core, change);
        }
        assert!(decisions > 16, "only {decisions} decisions were compared");
    }

    #[test]
    fn many_partitions_are_examined_in_several_runs_before_any_is_planned() {
        let mut core = of_three_nodes(1_000);
        let name = "more".into();
        let topic_id = TopicId([3; 16]);
        apply(
            &mut core,
            Command::CreateTopic { name, topic_id, partitions: 100, replication_factor: None, config: vec![] },
        );
        let mut planner = ReplicaPlanner::default();
        let mut run =
            || (planner.plan(&core.replicas.metadata, [1, 2, 3].map(NodeId).into(), 0).len(), planner.is_examining());
        assert_eq!([run(), run()], [(0, true), (REPLICAS_BUILDING_MAX / 2, false)]);
    }

    #[test]
    fn reassignments_go_to_their_nodes_and_leave_room() {
        let mut core = of_three_nodes(100);
        for group in core.replicas.metadata.partitions.keys().copied().collect::<Vec<_>>() {
            apply(&mut core, Command::Reassign { group, wanted: Reassignment::To(vec![NodeId(3)]) });
        }
        assert_eq!(plan_replicas(&core.replicas.metadata, &[1, 2].map(NodeId)), [], "they wait for node 3");
        assert_eq!(build(&mut core).len(), REPLICAS_MOVING_MAX);
        assert!(core.replicas.metadata.is_vacant(NodeId(2)));
        let group = core.replicas.metadata.topics["many"].partitions[99];
        apply(&mut core, Command::Reassign { group, wanted: Reassignment::Automatic });
        assert_eq!(build(&mut core).len(), REPLICAS_MOVING_MAX + 2);
        apply(&mut core, Command::NodeLost { node: NodeId(1), lost: true });
        // Now all are repairs. One place is reserved for the third replica of the automatic partition.
        assert_eq!(build(&mut core).len(), REPLICAS_BUILDING_MAX - 1);
    }

    #[test]
    fn partitions_without_a_majority_do_not_hold_up_the_others() {
        let mut core = of_three_nodes(100);
        assert_eq!(build(&mut core).len(), REPLICAS_BUILDING_MAX);
        let mut tables = core.replicas.metadata.clone();
        let last = tables.topics["many"].partitions[99];
        tables.partitions[&last].replicas[0].node = NodeId(2);
        let planned = plan_replicas(&tables, &[2, 3].map(NodeId));
        assert_eq!(
            planned,
            [Command::AddReplica { group: last, node: NodeId(3) }],
            "node 1 had the only voter of the others"
        );
    }

    #[test]
    fn a_node_is_lost_when_it_was_silent_for_the_delay_and_a_new_leader_waits_all_of_it_anew() {
        let mut core = of_three_nodes(1);
        let delay = core.config.node_lost_after.0;
        // Node 2 spoke once, and node 3 speaks now and then.
        core.peers.heard(NodeId(2), at(0).mono);
        let planned = |core: &mut NodeCore, ms: u64| {
            core.now = at(ms);
            let (view, controllers, _) = core.split();
            let planned = controllers.planner.plan_nodes(&view);
            core.peers.heard(NodeId(3), at(ms).mono);
            planned
        };
        let lost = [Command::NodeLost { node: NodeId(2), lost: true }];
        assert_eq!(planned(&mut core, 0), []);
        assert_eq!(planned(&mut core, delay - 1), []);
        assert_eq!(planned(&mut core, delay), lost);

        // What the leader before it counted is nothing to one that begins to lead.
        core.controllers.planner.reset();
        assert_eq!(planned(&mut core, 2 * delay - 1), []);
        assert_eq!(planned(&mut core, 3 * delay - 2), []);
        assert_eq!(planned(&mut core, 3 * delay - 1), lost);
    }
}
