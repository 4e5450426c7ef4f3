//! What the nodes of one cluster say to each other, once their hello was accepted.

use std::fmt;

use base::{ClusterVersion, GroupId, Incarnation, Millis, NodeId, ReplicaId, Wall};
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::raft::{Entry, RaftMessage, RaftMessageKind};
use crate::{Member, Relay};

/// The two kinds of stream between two peers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Channel {
    /// Heartbeats, votes, gossip, small requests: never waits behind bulk.
    Control,
    /// Appends, their answers, checkpoints, large requests.
    Bulk,
}

/// One message between nodes.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(context_bound = "crate::blob::Source")]
pub enum PeerMessage {
    /// Between two replicas of `group`.
    #[n(0)]
    Raft {
        #[n(0)]
        group: GroupId,
        #[n(1)]
        message: RaftMessage,
    },
    /// Node-level heartbeat, with what the sender leads.
    #[n(1)]
    Gossip(#[n(0)] Gossip),
    /// A request that the addressee should carry out.
    #[n(2)]
    Forward(#[n(0)] Forward),
    /// Its outcome.
    #[n(3)]
    ForwardReply(#[n(0)] ForwardReply),
    /// Asks for a part of a checkpoint.
    #[n(4)]
    CheckpointPull(#[n(0)] CheckpointPull),
    /// A part of a checkpoint.
    #[n(5)]
    CheckpointChunk(#[n(0)] CheckpointChunk),
    /// Tells a node whose table is behind who the members are.
    #[n(6)]
    Members(#[n(0)] Members),
    /// Asks for a part of the compacted records that a partition's checkpoint stands on.
    #[n(7)]
    RecordsPull(#[n(0)] RecordsPull),
    /// Such a part.
    #[n(8)]
    RecordsPart(#[n(0)] RecordsPart),
    /// Asks for an entry that is damaged on the sender's disk.
    #[n(9)]
    EntryPull(#[n(0)] EntryPull),
    #[n(10)]
    EntryCopy(#[n(0)] EntryCopy),
    /// A `volume::Message` between two replicas of a volume.
    #[n(11)]
    Volume {
        #[n(0)]
        group: GroupId,
        #[cbor(n(1), with = "crate::blob")]
        body: Bytes,
    },
}

impl PeerMessage {
    /// Keeps leadership alive: what Raft sends besides its log, and the node's own heartbeats. On a stream that it shares with
    /// others it goes first; those of either kind keep their order among themselves.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        match self {
            PeerMessage::Gossip(_) => true,
            PeerMessage::Raft { message, .. } => !matches!(
                message.kind,
                RaftMessageKind::Append | RaftMessageKind::AppendResponse | RaftMessageKind::Snapshot
            ),
            _ => false,
        }
    }

    /// The log entries that the message carries.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        match self {
            PeerMessage::Raft { message, .. } => &message.entries,
            PeerMessage::RecordsPart(part) => &part.batches,
            _ => &[],
        }
    }

    /// The first cluster version at which it may be sent. Whoever adds a message says so here.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        match self {
            PeerMessage::Raft { .. }
            | PeerMessage::Gossip(_)
            | PeerMessage::Forward(_)
            | PeerMessage::ForwardReply(_)
            | PeerMessage::CheckpointPull(_)
            | PeerMessage::CheckpointChunk(_)
            | PeerMessage::Members(_) => ClusterVersion::V1,
            PeerMessage::RecordsPull(_) | PeerMessage::RecordsPart(_) => ClusterVersion::V3,
            PeerMessage::EntryPull(_) | PeerMessage::EntryCopy(_) | PeerMessage::Volume { .. } => ClusterVersion::V5,
        }
    }
}

/// Sent on the control channel several times a second: to every node, or in a large cluster to the sender's neighbours.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Gossip {
    /// The sending process.
    #[n(0)]
    pub incarnation: Incarnation,
    /// Groups that the sender leads (a part of them, in turn, if they are many).
    #[n(1)]
    pub leaders: Vec<LeaderClaim>,
    /// Index of `__meta` that the sender has applied.
    #[n(2)]
    pub meta_applied: u64,
    /// Whether the sender's disk is full, or it can lead nothing for another reason: leaderships are not to be moved
    /// there. An older one does not say.
    #[n(3)]
    pub disk_full: Option<bool>,
    /// How fast its groups beat and elect. An older one does not say.
    #[n(4)]
    pub timing: Option<RaftTiming>,
    /// The voters that are out of sync in the groups that it leads. Said now and then, from cluster version 3 on.
    #[n(5)]
    pub lagging: Option<Vec<(GroupId, NodeId)>>,
    /// The time on its system clock. An older one does not say.
    #[n(6)]
    pub wall: Option<Wall>,
    /// Only in large clusters, from cluster version 5 on. A joiner sends it before it knows the version; older nodes skip it.
    #[n(7)]
    pub relay: Option<Box<Relay>>,
}

/// How fast a node's groups beat and elect. It is to be the same on all members: where one beats slower than another one
/// elects, leaders are replaced that are alive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct RaftTiming {
    #[n(0)]
    pub heartbeat_interval: Millis,
    /// The least one.
    #[n(1)]
    pub election_timeout: Millis,
}

impl fmt::Display for RaftTiming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (interval, timeout) = (self.heartbeat_interval.0, self.election_timeout.0);
        write!(f, "heartbeats every {interval} ms and an election timeout of {timeout} ms")
    }
}

/// The members of the cluster, for a node that has not applied the entries that say so: it takes no connection from a
/// member of which it has not heard, and just that one may lead.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Members {
    /// Index of `__meta` that the sender has applied.
    #[n(0)]
    pub meta_applied: u64,
    #[n(1)]
    pub members: Vec<Member>,
    /// The replica of `__meta` of each of them.
    #[n(2)]
    pub meta_replicas: Vec<ReplicaId>,
}

/// Asks for compacted records. If they have been replaced, the answer is an empty [`CheckpointChunk`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RecordsPull {
    #[n(0)]
    pub group: GroupId,
    /// Of the checkpoint.
    #[n(1)]
    pub index: u64,
    /// The round of compaction that the checkpoint names.
    #[n(2)]
    pub round: i64,
    /// Index of the first entry wanted.
    #[n(3)]
    pub from: u64,
}

/// The answer.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(context_bound = "crate::blob::Source")]
pub struct RecordsPart {
    #[n(0)]
    pub pull: RecordsPull,
    /// What is left of the next entries: at least one batch.
    #[n(1)]
    pub batches: Vec<Entry>,
    /// No more follow.
    #[n(2)]
    pub last: bool,
    /// Records below this offset are deleted by now.
    #[n(3)]
    pub first_offset: i64,
}

/// Asks any replica for one entry, whether it leads or not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EntryPull {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub index: u64,
    /// `None` if the sender has compacted the entry. Only then may the answer be compacted too.
    #[n(2)]
    pub term: Option<u64>,
}

/// The answer.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(context_bound = "crate::blob::Source")]
pub struct EntryCopy {
    #[n(0)]
    pub pull: EntryPull,
    /// `None` if the sender has no sound copy.
    #[n(1)]
    pub entry: Option<Entry>,
    /// The sender has deleted or compacted the entry.
    #[n(2)]
    pub is_superseded: bool,
}

/// "I lead this group in this term."
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LeaderClaim {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub term: u64,
    #[n(2)]
    pub replica: ReplicaId,
    /// The leader is at rest: it sends no heartbeats of its own.
    #[n(3)]
    pub rests: Option<bool>,
}

/// A request under way from the node that took it to the node that can carry it out.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Forward {
    /// The sender's name for it.
    #[n(0)]
    pub id: u64,
    /// Milliseconds left of the caller's deadline.
    #[n(1)]
    pub deadline_ms: u64,
    /// The engine's request, encoded. The addressee carries it out or refuses it; it never passes it on, so that wrong
    /// beliefs about leaders cannot make a request circle.
    #[cbor(n(2), with = "crate::blob")]
    pub body: Bytes,
}

/// The outcome of a [`Forward`].
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ForwardReply {
    /// As in the `Forward`.
    #[n(0)]
    pub id: u64,
    /// The engine's reply, encoded.
    #[cbor(n(1), with = "crate::blob")]
    pub body: Bytes,
}

/// "Send me bytes of your checkpoint of this group."
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CheckpointPull {
    #[n(0)]
    pub group: GroupId,
    /// Index that the checkpoint covers.
    #[n(1)]
    pub index: u64,
    /// First byte wanted.
    #[n(2)]
    pub offset: u64,
}

/// Bytes of a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CheckpointChunk {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub index: u64,
    #[n(2)]
    pub offset: u64,
    /// Bytes in the whole checkpoint; 0 means that the sender no longer has it.
    #[n(3)]
    pub total: u64,
    /// CRC-32C of the whole.
    #[n(4)]
    pub crc: u32,
    #[cbor(n(5), with = "crate::blob")]
    pub data: Bytes,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As the first version had it.
    #[derive(Clone, Encode, Decode, PartialEq, Debug)]
    struct OldGossip {
        #[n(0)]
        incarnation: Incarnation,
        #[n(1)]
        leaders: Vec<LeaderClaim>,
        #[n(2)]
        meta_applied: u64,
    }

    #[test]
    fn versions_that_say_more_of_themselves_and_those_that_do_not_understand_each_other() {
        let old = OldGossip { incarnation: Incarnation(3), leaders: Vec::new(), meta_applied: 9 };
        let read: Gossip = crate::decode(&crate::encode(&old)).expect("an older node's");
        let new = Gossip { incarnation: Incarnation(3), meta_applied: 9, ..Gossip::default() };
        assert_eq!(read, new);
        let timing = RaftTiming { heartbeat_interval: Millis(150), election_timeout: Millis(1_000) };
        let full = Gossip { disk_full: Some(true), ..new.clone() };
        let timed = Gossip { wall: Some(Wall(1)), ..full.clone() };
        for more in
            [timed, full.clone(), Gossip { timing: Some(timing), ..full }, Gossip { timing: Some(timing), ..new }]
        {
            assert_eq!(crate::decode(&crate::encode(&more)), Ok(more.clone()));
            assert_eq!(crate::decode(&crate::encode(&more)), Ok(old.clone()));
        }
    }
}
