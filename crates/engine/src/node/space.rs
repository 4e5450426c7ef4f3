//! What a node does while disks are full or stuck.
//!
//! The journal keeps one segment ahead. When it cannot create the next one, the disk counts as full, and nearly all of the
//! open segment is still free. That space is kept for votes and terms, and for deleting, which is what frees the
//! disk: a leader refuses everything else, also when its own disk has space but those of so many others are full that no
//! majority could store it. A follower with a full disk ignores records once half of a segment is left, so that a leader
//! with space cannot use up the rest; it gets them when there is space again.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, GroupId, NodeId, ReplicaId};

use crate::RequestError;
use crate::controllers::handover;
use crate::core::NodeCore;
use crate::errors::error;
use crate::node::directory::node_of;

impl NodeCore {
    /// What a disk does to leadership.
    ///
    /// A disk that has made nothing durable for an election timeout, while a round was outstanding, is stuck: leadership
    /// goes elsewhere, and this node does not campaign until the disk moves again. So is one that takes three times as
    /// long for a round, though it moves. Whatever is between says more of a core with too much to do than of its disk, and
    /// to hand everything over then would be more work still. Whoever waits here for what others lead by then is told so.
    /// A large cluster treats a stuck disk like a full one when it hands over.
    ///
    /// A full disk takes no writes, but others may: leadership goes to voters that have space, and only to such, so that
    /// where every disk is full the leaders stay, and reads go on. For the same reason it may be won again. Disks on the
    /// brink do not move it to and fro: the one must have been full for a while, and the other have had space for longer.
    pub(crate) fn watch_disk(&mut self) {
        let (now, patience) = (self.now.mono, self.config.election_timeout);
        let stuck =
            self.disk_watch.is_stuck(&self.replicas.journal, patience, now) && !planted(Plant::StuckDiskIgnored);
        let abstains = self.abstains_until.is_some_and(|until| now < until);
        self.replicas.raft.set_electable(!stuck && !abstains);
        if stuck {
            self.with_replicas(|replicas, _| replicas.fail_led_elsewhere());
        }
        if stuck && self.disk_watch.hands_over(now) {
            mark(Mark::DiskStuck);
            // Many nodes may share one slow store. Each handover writes to it, and all nodes have to learn of it.
            let is_large = self.replicas.metadata.is_large() && !planted(Plant::HandedToSlowDisks);
            // A full disk is stuck too once its last segment is used up. Among full disks, an election might never end.
            if is_large || self.replicas.disk_full {
                self.control(|_, view| handover::to_space(view));
            } else {
                self.hand_over_leaderships();
            }
        }
        self.full_disks.others = self.peers.with_full_disks(now);
        self.full_disks.since = self.replicas.disk_full.then(|| self.full_disks.since.unwrap_or(now));
        if self.full_disks.since.is_some_and(|since| now.since(since) > self.config.election_timeout) {
            self.full_disks.since = Some(now);
            self.control(|_, view| handover::to_space(view));
        }
    }

    /// Why a group that this node leads takes no writes that need space. `None`: it takes them.
    pub(crate) fn lacks_space(&self, group: GroupId) -> Option<RequestError> {
        let refusal = |reason: String| {
            let message = format!("{reason}. Until there is space, only deleting and reading work");
            Some(error(ErrorCode::DiskFull, message))
        };
        if self.replicas.disk_full {
            return refusal(format!("the disk of {} is full", self.name_of(self.me())));
        }
        if self.full_disks.others.is_empty() {
            return None;
        }
        let membership = &self.replicas.groups.get(&group)?.membership;
        let full = |replica: &&ReplicaId| {
            let node = node_of(&self.replicas.metadata, &self.peers, group, **replica);
            node.is_some_and(|node| self.full_disks.others.contains(&node))
        };
        let stuck = |voters: &[ReplicaId]| !voters.is_empty() && 2 * voters.iter().filter(full).count() >= voters.len();
        if !stuck(&membership.voters) && !stuck(&membership.voters_outgoing) {
            return None;
        }
        let names: Vec<String> = self.full_disks.others.iter().map(|node| self.name_of(*node)).collect();
        refusal(format!("no majority can store this: the disks of {} are full or do not respond", names.join(", ")))
    }

    fn name_of(&self, node: NodeId) -> String {
        let name =
            self.replicas.metadata.nodes.get(&node).map(|record| record.member.name.as_str()).unwrap_or_default();
        if name.is_empty() { format!("node {node}") } else { name.to_owned() }
    }
}
