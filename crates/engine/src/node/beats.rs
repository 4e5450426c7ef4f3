//! In a large cluster, the heartbeats of partitions travel with the gossip.
//!
//! Each group beats at a moment of its own, which its election has set. After an overload has caused many elections, a node would
//! therefore send a frame to each partner at nearly every tick, and that load would keep the overload going. Gossip already
//! keeps followers from electing, so heartbeats can wait for it. A frame costs much more than the messages in it.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{GroupId, Millis, Mono, NodeId};
use wire::{Channel, PeerMessage, RaftMessage};

use crate::core::NodeCore;

/// The heartbeats of groups at rest leave together, this often. They only repair losses.
const RESTING_INTERVAL: Millis = Millis(3_000);

/// The latest heartbeat of each group for each follower.
#[derive(Debug, Default)]
pub(crate) struct HeldBeats {
    messages: BTreeMap<(GroupId, NodeId), RaftMessage>,
    resting_due: Mono,
}

impl HeldBeats {
    pub fn hold(&mut self, group: GroupId, to: NodeId, message: RaftMessage) {
        self.messages.insert((group, to), message);
    }
}

impl NodeCore {
    /// Whether a periodic heartbeat can wait. It cannot if a read waits for it, or if gossip does not name the group yet.
    pub(crate) fn can_hold_beat(&self, group: GroupId, message: &RaftMessage) -> bool {
        self.peers.neighbours().is_some()
            && group != GroupId::META
            && message.context.is_empty()
            && self.replicas.is_active(group)
            && self.gossip.names_all
            && !planted(Plant::BeatsNotHeld)
    }

    pub(crate) fn release_beats(&mut self) {
        let with_resting = self.now.mono >= self.beats.resting_due;
        if with_resting {
            self.beats.resting_due = self.now.mono.plus(RESTING_INTERVAL);
        }
        let raft = &self.replicas.raft;
        let due: Vec<_> =
            self.beats.messages.extract_if(.., |(group, _), _| with_resting || !raft.rests(*group)).collect();
        for ((group, to), message) in due {
            // The heartbeat of a leader that has stepped down would delay the election.
            if self.replicas.is_active(group) && self.replicas.raft.term(group) == Some(message.term) {
                self.send_or_throttle(to, Channel::Control, PeerMessage::Raft { group, message });
            }
        }
    }
}
