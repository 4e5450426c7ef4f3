//! With whom a node of a large cluster keeps in touch, so that its idle cost does not grow with the cluster.
//!
//! It gossips with its partners, whose elections depend on that. It tells the voters of `__meta` what it leads, and learns
//! from them about all other nodes ([`super::news`]). See docs/contribute/design/large-clusters.md.

use std::collections::BTreeSet;

use base::limits::LEARNER_CONTACT_INTERVAL;
use base::{ClusterVersion, GroupId, Mesh, Millis, NodeId};

use crate::Effect;
use crate::core::NodeCore;
use crate::limits::GOSSIP_INTERVAL;

/// So much of a silence does not count, because nodes are heard less often than in a small cluster.
pub(super) const GRACE: Millis = Millis(LEARNER_CONTACT_INTERVAL.0 - GOSSIP_INTERVAL.0);

/// The other nodes that this one gossips with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Neighbours {
    /// They have replicas of this node's partitions.
    pub partners: BTreeSet<NodeId>,
    /// The voters of `__meta`, and its leader in case this node's log is behind.
    pub voters: BTreeSet<NodeId>,
    /// This node votes too, so all nodes report to it.
    pub is_voter: bool,
}

impl Neighbours {
    pub fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.partners.union(&self.voters).copied()
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.partners.contains(&node) || self.voters.contains(&node)
    }

    /// Whether that node gets this one's gossip in every round.
    pub fn is_close(&self, node: NodeId) -> bool {
        self.partners.contains(&node) || self.is_voter && self.voters.contains(&node)
    }
}

/// The voters through which a learner of a large cluster asks the nodes that are not its neighbours. Other nodes have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relays(Option<Neighbours>);

impl Relays {
    /// Empty if `node` is to be asked directly.
    #[must_use]
    pub fn to(&self, node: NodeId) -> Vec<NodeId> {
        self.0.iter().filter(|neighbours| !neighbours.contains(node)).flat_map(|it| it.voters.iter().copied()).collect()
    }
}

impl NodeCore {
    pub(crate) fn update_neighbours(&mut self) {
        let neighbours = self.find_neighbours();
        let relays =
            neighbours.as_ref().filter(|it| !it.is_voter && self.is_first() && self.replicas.metadata.is_large());
        if relays != self.news.relays.0.as_ref() {
            self.news.relays = Relays(relays.cloned());
            self.effects.push(Effect::Relays(self.news.relays.clone()));
        }
        self.peers.set_neighbours(neighbours, self.now.mono);
    }

    /// Whether this is a voter of a large cluster, which all other nodes ask for news.
    #[must_use]
    pub fn relays_news(&self) -> bool {
        self.peers.neighbours().is_some_and(|neighbours| neighbours.is_voter)
    }

    /// `None` if this node has to gossip with all others: the cluster is small, or has nodes that expect it. A joiner does not
    /// know the latter yet. It answers whoever gossips to it, which is all that those nodes need.
    pub(crate) fn find_neighbours(&self) -> Option<Neighbours> {
        let me = self.me();
        let metadata = &self.replicas.metadata;
        let is_understood = metadata.cluster_version >= ClusterVersion::V5 || !metadata.nodes.contains_key(&me);
        if Mesh::of(self.peers.count()) == Mesh::Full || !is_understood {
            return None;
        }
        let mut voters = self.meta_voters();
        let is_voter = voters.contains(&me);
        voters.extend(self.leaders.leader(GroupId::META));
        voters.retain(|node| *node != me && !metadata.departed.contains_key(node));
        Some(Neighbours { partners: self.replicas.placement.partners.clone(), voters, is_voter })
    }

    /// The old and the new ones while they change. Engines other than the first know none.
    pub(crate) fn meta_voters(&self) -> BTreeSet<NodeId> {
        let members = self.replicas.groups.get(&GroupId::META).map(|meta| &meta.membership);
        let voters = members.into_iter().flat_map(|it| it.voters.iter().chain(&it.voters_outgoing));
        voters.filter_map(|replica| self.peers.meta_node(&self.replicas.metadata, *replica)).collect()
    }
}
