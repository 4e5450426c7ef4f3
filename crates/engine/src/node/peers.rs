//! Other nodes: what they send, and how they come and go.

use base::simulation::{Mark, mark};
use base::{ClusterVersion, GroupId, Incarnation, NodeId};
use wire::{Channel, CheckpointPull, PeerMessage, RaftMessage, RaftMessageKind, RecordsPart};

use super::directory::node_of;
use super::followers;
use crate::core::{NodeCore, Stage};

impl NodeCore {
    /// A member has applied what this node has not, and cannot: nobody will speak to this node again.
    pub(crate) fn refused_as_outdated(&mut self, by: NodeId, active: ClusterVersion) {
        if let Some(reason) = self.replicas.outdated(active) {
            self.fatal(format!("node {by} refused this node: {reason}"));
        }
    }

    pub(crate) fn on_messages(&mut self, from: NodeId, messages: Vec<PeerMessage>) {
        if self.replicas.metadata.departed.contains_key(&from) {
            return; // Sent before it was forgotten.
        }
        self.peers.heard(from, self.now.mono);
        for message in messages {
            match message {
                PeerMessage::Raft { group, message } => self.on_raft(from, group, message),
                PeerMessage::Gossip(gossip) => self.on_gossip(from, gossip),
                PeerMessage::Forward(forward) => self.on_forward(from, forward),
                PeerMessage::ForwardReply(reply) => self.on_forward_reply(from, reply),
                PeerMessage::CheckpointPull(pull) => self.on_pull(from, &pull),
                PeerMessage::CheckpointChunk(chunk) => {
                    self.with_replicas(|replicas, now| replicas.on_chunk(from, &chunk, now.mono));
                }
                PeerMessage::RecordsPull(pull) if self.controllers.throttle.holds_answer(pull, from) => {
                    let not_yet = RecordsPart { pull, batches: Vec::new(), last: false, first_offset: 0 };
                    self.send(from, Channel::Bulk, PeerMessage::RecordsPart(not_yet));
                }
                PeerMessage::RecordsPull(pull) => {
                    self.with_replicas(|replicas, _| replicas.on_records_pull(from, pull))
                }
                PeerMessage::RecordsPart(part) => {
                    self.with_replicas(|replicas, now| replicas.on_records(from, &part, now.mono))
                }
                PeerMessage::EntryPull(pull) => self.with_replicas(|replicas, _| replicas.on_entry_pull(from, pull)),
                PeerMessage::EntryCopy(copy) => {
                    self.with_replicas(|replicas, now| replicas.on_entry_copy(from, copy, now))
                }
                PeerMessage::Volume { group, body } => {
                    self.with_replicas(|replicas, _| replicas.on_volume_message(from, group, &body))
                }
                PeerMessage::Members(members) => self.on_members(members),
            }
        }
    }

    fn on_raft(&mut self, from: NodeId, group: GroupId, message: RaftMessage) {
        // A message that names another node's replica as its sender is not believed.
        let sender = node_of(&self.replicas.metadata, &self.peers, group, message.from);
        if sender.is_some_and(|node| node != from) {
            return;
        }
        // Those for reads have a context, and come at any time.
        if group == GroupId::META && message.kind == RaftMessageKind::Heartbeat && message.context.is_empty() {
            self.gossip_with_heartbeat();
        }
        let throttle = &mut self.controllers.throttle;
        if throttle.holds(group, from) && self.replicas.raft.term(group) == Some(message.term) {
            match message.kind {
                RaftMessageKind::HeartbeatResponse => return self.replicas.raft.hear_throttled(group, message.from),
                RaftMessageKind::AppendResponse if !message.reject => throttle.acknowledged(group, from, message.index),
                _ => {}
            }
        }
        self.with_replicas(|replicas, now| replicas.on_message(from, group, message, now));
    }

    fn on_pull(&mut self, from: NodeId, pull: &CheckpointPull) {
        if self.stage != Stage::Running {
            mark(Mark::PullAtRestart);
            return; // The journal is not there yet. Whoever pulled from the process before asks again.
        }
        self.with_replicas(|replicas, now| replicas.on_pull(from, pull, now.mono));
    }

    pub(crate) fn peer_up(&mut self, node: NodeId, incarnation: Incarnation) {
        if self.replicas.metadata.departed.contains_key(&node) {
            return;
        }
        self.peers.set_connected(node, Some(incarnation));
        self.peers.heard(node, self.now.mono);
        for (group, replica) in followers::on_node(&self.replicas, node) {
            self.replicas.raft.wake(group, replica);
        }
    }

    pub(crate) fn peer_down(&mut self, node: NodeId) {
        if !self.replicas.metadata.departed.contains_key(&node) {
            self.peers.set_connected(node, None);
        }
        self.retry_forwarded_to(node);
        for (group, replica) in followers::on_node(&self.replicas, node) {
            self.replicas.raft.unreachable(group, replica);
            self.replicas.raft.snapshot_reported(group, replica, false);
        }
    }
}
