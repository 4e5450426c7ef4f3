//! Replication throttles (KIP-73): a leader holds back what it sends to learners, both appends and compacted records. To Raft
//! that is a slow network. Voters are never throttled, because writes wait for them.
//!
//! The rate of a receiving node is enforced here too: the nodes that lead its throttled learners take equal shares of it.

mod lanes;

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Millis, Mono, NodeId};
use metadata::{PartitionRecord, ReplicaRecord};
use stream::topic::ThrottleSide;
use wire::{PeerMessage, RaftMessageKind, RecordsPull};

use self::lanes::{Lanes, Rates};
use crate::node::directory::replica_on;
use crate::view::View;

/// Between two looks at the settings, and at who else sends.
const INTERVAL: Millis = Millis(100);

/// See the module.
#[derive(Default)]
pub(crate) struct Throttle {
    lanes: Lanes,
    looked: Option<Mono>,
}

impl Throttle {
    /// Takes a message that is about to be sent, and returns it unless it is throttled.
    pub fn pass(&mut self, view: &View<'_>, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        let group = match &message {
            PeerMessage::Raft { group, message } if message.kind == RaftMessageKind::Append => *group,
            PeerMessage::RecordsPart(part) => part.pull.group,
            _ => return Some(message),
        };
        if !self.lanes.is_open((group, to)) {
            if rates(view, group, to).is_none() {
                return Some(message);
            }
            self.looked = None;
        }
        self.lanes.push((group, to), message);
        None
    }

    /// The messages whose turn has come.
    pub fn release(&mut self, view: &View<'_>) -> Vec<(NodeId, PeerMessage)> {
        let now = view.now.mono;
        if !self.lanes.is_empty() && self.looked.is_none_or(|at| now.since(at) >= INTERVAL) {
            self.looked = Some(now);
            let (others, engines) = (other_senders(view), sending_engines(view));
            self.lanes.retain(|(group, to)| view.raft.leads(group) && replica_on(view.metadata, group, to).is_some());
            self.lanes.set_rates(|(group, to)| {
                let rates = rates(view, group, to).unwrap_or_default();
                let senders = 1 + others.get(&to).map_or(0, BTreeSet::len) as u64;
                Rates {
                    leader: rates.leader.map(|rate| rate.div_ceil(engines)),
                    follower: rates.follower.map(|rate| rate.div_ceil(senders * engines)),
                }
            });
        }
        self.lanes.release(now)
    }

    /// This node no longer leads the group. If it soon does again, messages of the old term would only use up the rate.
    pub fn forget(&mut self, group: GroupId) {
        self.lanes.retain(|(other, _)| other != group);
    }

    /// Whether messages for a node's replica are held back.
    pub fn holds(&self, group: GroupId, to: NodeId) -> bool {
        self.lanes.next((group, to)).is_some()
    }

    /// Whether the answer to this pull is held back.
    pub fn holds_answer(&self, pull: RecordsPull, to: NodeId) -> bool {
        matches!(self.lanes.next((pull.group, to)), Some(PeerMessage::RecordsPart(part)) if part.pull == pull)
    }

    /// A node's replica has the log up to `index`. What Raft has repeated of that would only use up the rate.
    pub fn acknowledged(&mut self, group: GroupId, by: NodeId, index: u64) {
        self.lanes.drop_through((group, by), index);
    }
}

/// What limits the messages to a node's replica, if anything does.
fn rates(view: &View<'_>, group: GroupId, to: NodeId) -> Option<Rates> {
    let learners = &view.groups.get(&group)?.membership.learners;
    // The replica of a volume limits its own catch-up.
    if learners.is_empty() || group.is_volume() || !learners.contains(&replica_on(view.metadata, group, to)?) {
        return None;
    }
    let partition = view.metadata.partitions.get(&group)?;
    let leader = view.metadata.throttled_rate(ThrottleSide::Leader, partition, view.me());
    let follower = view.metadata.throttled_rate(ThrottleSide::Follower, partition, to);
    leader.or(follower).map(|_| Rates { leader, follower })
}

/// How many engines of this node may be sending to learners: they take equal shares of its rates.
fn sending_engines(view: &View<'_>) -> u64 {
    let sends = |partition: &&PartitionRecord| {
        let has = |wanted: &dyn Fn(&ReplicaRecord) -> bool| partition.replicas.iter().any(wanted);
        has(&|it| it.voter && it.node == view.me()) && has(&|it| !it.voter && !it.retired)
    };
    let groups = view.metadata.partitions.values().filter(sends).map(|partition| partition.group);
    let engines = groups.map(|group| view.config.engines.of_group(group)).chain([view.config.engine]);
    engines.collect::<BTreeSet<_>>().len() as u64
}

/// For each node, the other nodes that lead throttled learners on it.
fn other_senders(view: &View<'_>) -> BTreeMap<NodeId, BTreeSet<NodeId>> {
    let mut senders: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    for partition in view.metadata.partitions.values() {
        for learner in partition.replicas.iter().filter(|it| !it.voter && !it.retired) {
            if view.metadata.throttled_rate(ThrottleSide::Follower, partition, learner.node).is_some() {
                let leader = view.present_leader(partition.group).filter(|leader| *leader != view.me());
                senders.entry(learner.node).or_default().extend(leader);
            }
        }
    }
    senders
}
