//! What the parts of the core see of each other, and what they ask it to do.

use std::collections::BTreeMap;

use base::simulation::Mark;
use base::{GroupId, NodeId, Now, ReplicaId};
use metadata::{Command, Metadata};
use multiraft::{MultiRaft, Role};
use wire::MembershipChange;

use crate::node::directory::{Peers, node_of};
use crate::node::leaders::Leaders;
use crate::origin::Internal;
use crate::replicas::Group;
use crate::{CoreConfig, Effect, Request, Target};

/// What is to be seen: all of it is of one moment.
pub(crate) struct View<'a> {
    pub config: &'a CoreConfig,
    pub now: Now,
    /// The time that a majority of clocks confirms, if enough of them are known.
    pub confirmed: Option<base::Wall>,
    /// A majority of clocks agrees on that time.
    pub is_time_settled: bool,
    pub metadata: &'a Metadata,
    pub peers: &'a Peers,
    pub leaders: &'a Leaders,
    pub groups: &'a BTreeMap<GroupId, Group>,
    pub raft: &'a MultiRaft,
    /// Why VMs run here without KVM, or not at all.
    pub without_kvm: Option<&'a str>,
}

impl View<'_> {
    pub fn me(&self) -> NodeId {
        self.config.me.node
    }

    /// Whether this node leads `__meta` and takes proposals.
    pub fn leads_meta(&self) -> bool {
        self.groups.get(&GroupId::META).is_some_and(|meta| meta.active)
    }

    /// The groups that this node leads.
    pub fn led(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.groups.iter().filter(|(_, group)| group.role == Role::Leader).map(|(id, _)| *id)
    }

    /// Who leads a group, as far as this node knows; nobody if that node has fallen silent.
    pub fn present_leader(&self, group: GroupId) -> Option<NodeId> {
        let present = |node: &NodeId| *node == self.me() || self.peers.reachable(*node, self.now.mono);
        self.leaders.leader(group).filter(present)
    }

    pub fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        node_of(self.metadata, self.peers, group, replica)
    }
}

/// What is to be done. Actions are carried out in their order.
pub(crate) enum Action {
    /// Proposed to `__meta`, which this node leads; nobody waits for the outcome.
    Propose(Command),
    /// Asked of the cluster; the outcome comes back under that name.
    Ask(Internal, Target, Request),
    TransferLeader {
        group: GroupId,
        to: ReplicaId,
    },
    /// Raft refuses it while another change is under way; the next look comes soon.
    ChangeMembers {
        group: GroupId,
        term: u64,
        change: MembershipChange,
        /// Reached if Raft takes it.
        marks: Vec<Mark>,
    },
    /// The other of a group's two voters is gone for good.
    Outlive {
        group: GroupId,
        removed: ReplicaId,
    },
    /// An operator has given up all other replicas of the group.
    Revive {
        group: GroupId,
    },
    Effect(Effect),
    /// Replicas here may have to be born, recovered or removed.
    LookAtPartitions,
    /// The node must stop.
    Fail(String),
}
