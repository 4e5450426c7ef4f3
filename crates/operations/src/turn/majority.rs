//! Whether every Raft group keeps a working majority without one node.

use std::collections::BTreeMap;

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{GroupId, NodeId, ReplicaId};
use engine::{GroupView, NodeStatus};
use metadata::{Metadata, ReplicaRecord};
use ports::node_name;

use crate::common::{NodeAnswer, statuses};
use crate::group::replicas::group_name;
use crate::node::list::best_informed;

/// The fewest voters that can spare one.
const TOLERANT: usize = 3;

type Voter = (NodeId, ReplicaId);

/// Why a node has to wait before it restarts.
#[derive(Debug, thiserror::Error)]
pub(super) enum MajorityAtRisk {
    #[error("{group} is still gaining voters")]
    StillGrowing { group: String },
    #[error("{group} would have no majority, because {}", problems.join(" and "))]
    UnsoundVoters { group: String, problems: Vec<String> },
    #[error("{group} would have no majority, because its other voters cannot reach each other")]
    Partitioned { group: String },
}

/// What the nodes said in two rounds. One would not do: under load, followers always trail their leader.
pub(super) struct Survey<'a> {
    metadata: &'a Metadata,
    /// In the first round.
    committed: BTreeMap<GroupId, u64>,
    nodes: BTreeMap<NodeId, &'a NodeStatus>,
    replicas: BTreeMap<(GroupId, ReplicaId), &'a GroupView>,
    meta_voters: &'a [NodeId],
}

impl<'a> Survey<'a> {
    pub fn new(metadata: &'a Metadata, earlier: &[NodeAnswer], asked: &'a [NodeAnswer]) -> Self {
        let mut committed = BTreeMap::new();
        for view in statuses(earlier).flat_map(|status| &status.groups) {
            let highest = committed.entry(view.group).or_default();
            *highest = view.commit.max(*highest);
        }
        let views = statuses(asked).flat_map(|status| &status.groups);
        Survey {
            metadata,
            committed,
            nodes: statuses(asked).map(|status| (status.node, status)).collect(),
            replicas: views.map(|view| ((view.group, view.replica), view)).collect(),
            meta_voters: best_informed(asked).map_or(&[], |status| &status.meta_voters),
        }
    }

    pub fn status(&self, node: NodeId) -> Option<&NodeStatus> {
        self.nodes.get(&node).copied()
    }

    /// The groups that are too small to ever spare `node`, or why it has to wait.
    pub fn without(&self, node: NodeId) -> Result<Vec<String>, MajorityAtRisk> {
        let members = &self.metadata.nodes;
        let meta: Vec<_> =
            self.meta_voters.iter().filter_map(|id| Some((*id, members.get(id)?.meta_replica))).collect();
        let electors = members.values().filter(|member| member.lifecycle.holds_replicas()).count();
        let mut pauses = Vec::from_iter(self.spares(GroupId::META, &meta, electors, node)?);
        for (group, partition) in &self.metadata.partitions {
            let select = |wanted: fn(&&ReplicaRecord) -> bool| -> Vec<Voter> {
                partition.replicas.iter().filter(wanted).map(|record| (record.node, record.replica)).collect()
            };
            // Raft may be ahead of the table, so the voters that the group is moving to need their majority as well.
            let (voters, planned) = (select(|record| record.voter), select(|record| !record.retired));
            pauses.extend(self.spares(*group, &voters, planned.len(), node)?);
            self.spares(*group, &planned, planned.len(), node)?;
        }
        Ok(pauses)
    }

    /// The same for one group, which is going to have `planned` voters.
    fn spares(
        &self,
        group: GroupId,
        voters: &[Voter],
        planned: usize,
        node: NodeId,
    ) -> Result<Option<String>, MajorityAtRisk> {
        let others: Vec<Voter> = voters.iter().copied().filter(|voter| voter.0 != node).collect();
        if others.len() == voters.len() {
            return Ok(None);
        }
        let name = group_name(self.metadata, group);
        if voters.len() < TOLERANT && planned >= TOLERANT {
            return Err(MajorityAtRisk::StillGrowing { group: name });
        }
        let needed = (voters.len() / 2 + 1).min(others.len());
        let (mut sound, mut problems) = (Vec::new(), Vec::new());
        for voter in others {
            match self.problem(group, voter) {
                None => sound.push(voter.0),
                Some(problem) => problems.push(format!("{} {problem}", node_name(self.metadata, voter.0))),
            }
        }
        if sound.len() < needed {
            return Err(MajorityAtRisk::UnsoundVoters { group: name, problems });
        }
        let followers =
            |leader: &NodeId| sound.iter().filter(|it| self.hears(**it, *leader) && self.hears(*leader, **it)).count();
        if sound.iter().map(followers).max().unwrap_or(0) < needed {
            return Err(MajorityAtRisk::Partitioned { group: name });
        }
        Ok((voters.len() < TOLERANT).then_some(name))
    }

    /// Why a voter would not acknowledge a write promptly.
    fn problem(&self, group: GroupId, (node, replica): Voter) -> Option<&'static str> {
        let Some(status) = self.status(node) else { return Some("does not answer") };
        let committed = self.committed.get(&group).copied().unwrap_or(0);
        match self.replicas.get(&(group, replica)) {
            _ if status.disk_full => Some("has a full disk"),
            _ if !status.ready => Some("is not ready"),
            Some(view) if view.volume.as_ref().is_some_and(|it| it.trouble.is_some()) => {
                Some("cannot write its replica")
            }
            Some(view) if view.role != "recovering" && view.commit >= committed => None,
            _ => Some("is catching up"),
        }
    }

    fn hears(&self, node: NodeId, peer: NodeId) -> bool {
        let silence = self.status(node).and_then(|status| status.peers.get(&peer));
        node == peer || silence.is_some_and(|ms| *ms < NODE_UNREACHABLE_AFTER.0)
    }
}

#[cfg(test)]
mod tests {
    use engine::{Reply, Request, Target};
    use futures::FutureExt;

    use super::*;
    use crate::testing::World;
    use ports::Core;

    /// Whether five nodes can spare the first. Each letter of `layout` is a node's replica of the only partition: a
    /// `v`oter, a `l`earner or a `r`etired voter. `fault` happens to the third node.
    fn verdict(layout: &str, fault: fn(&mut NodeStatus)) -> String {
        let world = World::new(5);
        let mut metadata = Metadata::clone(&world.metadata());
        let group = *metadata.partitions.keys().next().unwrap();
        let replicas = metadata.nodes.iter().zip(layout.chars()).filter(|(_, kind)| *kind != '-');
        let replicas = replicas.map(|((node, record), kind)| ReplicaRecord {
            replica: record.meta_replica,
            node: *node,
            voter: kind != 'l',
            retired: kind == 'r',
        });
        metadata.partitions[&group].replicas = replicas.collect();
        let reply = world.request(Target::Here, base::Mono(u64::MAX), Request::Status).now_or_never();
        let Some(Ok(Reply::Status(model))) = reply else { panic!("{reply:?}") };
        let answer = |record: &metadata::NodeRecord| {
            let view = |group| GroupView { group, replica: record.meta_replica, commit: 9, ..model.groups[0].clone() };
            let status = NodeStatus {
                node: record.member.node,
                groups: vec![view(GroupId::META), view(group)],
                peers: metadata.nodes.keys().map(|node| (*node, 0)).collect(),
                meta_voters: metadata.nodes.keys().copied().collect(),
                ..(*model).clone()
            };
            NodeAnswer { record: record.clone(), answer: Ok(status) }
        };
        let mut asked: Vec<_> = metadata.nodes.values().map(answer).collect();
        fault(asked[2].answer.as_mut().unwrap());
        Survey::new(&metadata, &asked, &asked)
            .without(NodeId(1))
            .map_or_else(|risk| risk.to_string(), |it| format!("{it:?}"))
    }

    #[test]
    fn every_group_needs_its_majority() {
        let check = |layout, fault: fn(&mut NodeStatus), expect: &str| {
            let verdict = verdict(layout, fault);
            assert!(verdict.ends_with(expect), "{layout}: {verdict}");
        };
        check("vvv", |_| {}, "[]");
        check("vvv", |it| it.ready = false, "muster.events/0 would have no majority, because node3 is not ready");
        check("vvv", |it| it.disk_full = true, "node3 has a full disk");
        check("vvv", |it| it.groups[1].commit = 8, "node3 is catching up");
        check("vvv", |it| it.groups[1].role = "recovering".into(), "node3 is catching up");
        check("vvv", |it| it.groups[1].replica = ReplicaId(99), "node3 is catching up");
        check("vvv", |it| _ = it.peers.insert(NodeId(2), 60_000), "cannot reach each other");
        for spares in ["vv-v", "-vvv", "vvvvv"] {
            check(spares, |it| it.ready = false, "[]");
        }
        for waits in ["vvvv", "vvlr", "vvrl", "v-v"] {
            check(waits, |it| it.ready = false, "node3 is not ready");
        }
        check("vll", |_| {}, "still gaining voters");
        check("v", |_| {}, r#"["muster.events/0"]"#);
        check("vv", |_| {}, r#"["muster.events/0"]"#);
    }
}
