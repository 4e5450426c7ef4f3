//! Several cores in one node, each with its own thread and journal (docs/contribute/design/consensus.md).
//!
//! Every group belongs to one engine. The first has `__meta`, and does everything that concerns the node as a whole; the others
//! hold partitions only. What is for a partition goes straight to its engine ([`Engines`]); the rest is [`Mail`].
//!
//! One further engine holds all volumes, whose writes would otherwise break up the dense runs of partitions. It starts with its
//! first mail, so a node without replicated volumes does not pay for it.

mod gathering;
mod mail;

use base::GroupId;
use wire::PeerMessage;

pub use self::mail::Mail;
pub(crate) use self::mail::{Letter, Siblings};
use crate::{Request, Target};

/// 2^64 divided by the golden ratio. Multiplying by it spreads every arithmetic sequence evenly, such as the partitions that
/// one node leads (Knuth, TAOCP 6.4).
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// One engine of a node, counted from 0, and from 1 where it is displayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}", _0 + 1)]
pub struct EngineId(pub usize);

impl EngineId {
    /// The engine of `__meta`.
    pub const FIRST: EngineId = EngineId(0);
}

/// How many engines a node has, and so which of them has what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Engines(usize);

impl Engines {
    pub const ONE: Engines = Engines(1);
    /// Each has threads, a log and a cache of its own.
    pub const MAX: usize = 16;

    /// `None` unless it is 1 to [`Engines::MAX`].
    #[must_use]
    pub fn new(count: usize) -> Option<Engines> {
        (1..=Engines::MAX).contains(&count).then_some(Engines(count))
    }

    #[must_use]
    pub fn count(self) -> usize {
        self.0
    }

    pub fn all(self) -> impl Iterator<Item = EngineId> {
        (0..self.0).map(EngineId)
    }

    /// The engine of volumes, which [`Engines::count`] and [`Engines::all`] leave out.
    #[must_use]
    pub fn volumes(self) -> EngineId {
        EngineId(self.0)
    }

    pub fn all_with_volumes(self) -> impl Iterator<Item = EngineId> {
        (0..=self.0).map(EngineId)
    }

    /// The engine of a group. Stored data depends on this: it must never change.
    #[must_use]
    pub fn of_group(self, group: GroupId) -> EngineId {
        if group.is_volume() {
            return self.volumes();
        }
        let fraction = group.0.wrapping_mul(GOLDEN) >> 32;
        EngineId(((fraction * self.0 as u64) >> 32) as usize)
    }

    /// The engine that takes a request of this node's clients.
    #[must_use]
    pub fn of_request(self, target: Target, request: &Request) -> EngineId {
        request.group().filter(|_| target == Target::Here).map_or(EngineId::FIRST, |group| self.of_group(group))
    }

    /// What each engine gets of a peer's messages, in their order.
    #[must_use]
    pub fn split(self, messages: Vec<PeerMessage>, runs_volumes: bool) -> Vec<Vec<PeerMessage>> {
        if self == Engines::ONE && !runs_volumes {
            return vec![messages];
        }
        let mut shares = vec![Vec::new(); self.0 + usize::from(runs_volumes)];
        for message in messages {
            let group = match &message {
                PeerMessage::Raft { group, .. } | PeerMessage::Volume { group, .. } => *group,
                PeerMessage::CheckpointPull(pull) => pull.group,
                PeerMessage::CheckpointChunk(chunk) => chunk.group,
                PeerMessage::RecordsPull(pull) => pull.group,
                PeerMessage::EntryPull(pull) => pull.group,
                PeerMessage::EntryCopy(copy) => copy.pull.group,
                PeerMessage::RecordsPart(part) => part.pull.group,
                PeerMessage::Forward(_) | PeerMessage::ForwardReply(_) | PeerMessage::Members(_) => GroupId::META,
                PeerMessage::Gossip(_) => {
                    shares[1..].iter_mut().for_each(|share| share.push(message.clone()));
                    GroupId::META
                }
            };
            if let Some(share) = shares.get_mut(self.of_group(group).0) {
                share.push(message);
            }
        }
        shares
    }
}

impl Request {
    /// The group whose replica carries it out; `None` if it is for the node as a whole.
    fn group(&self) -> Option<GroupId> {
        match self {
            Request::Produce(produce) | Request::ProduceInTransaction { produce, .. } => Some(produce.group),
            Request::Fenced { request, .. } => request.group(),
            Request::ReadLog(read) => Some(read.group),
            Request::ReadPartition(read) => Some(read.group),
            Request::TransferLeader { group, .. }
            | Request::DeleteRecords { group, .. }
            | Request::Groups { group, .. }
            | Request::Transactions { group, .. }
            | Request::EndTransaction { group, .. }
            | Request::Volume { group, .. }
            | Request::Mirror { group, .. }
            | Request::Tier { group, .. }
            | Request::Producers { group } => Some(*group),
            Request::Command(_)
            | Request::Barrier
            | Request::ReadPoint
            | Request::KeepLease { .. }
            | Request::RenewVms(_)
            | Request::Quorum
            | Request::Tasks => Some(GroupId::META),
            Request::Status | Request::ConsensusStats { .. } | Request::ReplicaSizes | Request::StepDown => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::{CheckpointPull, Gossip, Members};

    use super::*;

    fn engines(count: usize) -> Engines {
        Engines::new(count).expect("within the limit")
    }

    #[test]
    fn groups_stay_where_stored_data_has_them() {
        let of = |count| (0..10).map(|group| engines(count).of_group(GroupId(group)).0).collect::<Vec<_>>();
        assert_eq!(of(1), [0; 10]);
        assert_eq!(of(2), [0, 1, 0, 1, 0, 0, 1, 0, 1, 1]);
        assert_eq!(of(16), [0, 9, 3, 13, 7, 1, 11, 5, 15, 8]);
    }

    #[test]
    fn the_partitions_that_one_node_leads_are_spread_evenly() {
        for (count, nodes) in [(2, 2), (3, 3), (4, 3), (8, 4), (5, 5)] {
            let mut load = vec![0; count];
            for group in (7..).step_by(nodes).take(count * 20) {
                load[engines(count).of_group(GroupId(group)).0] += 1;
            }
            assert!(load.iter().all(|groups| (17..=23).contains(groups)), "{nodes} nodes: {load:?}");
        }
    }

    #[test]
    fn all_engines_hear_gossip_and_one_hears_anything_else() {
        let pull = |group| PeerMessage::CheckpointPull(CheckpointPull { group: GroupId(group), index: 1, offset: 0 });
        let (gossip, members) = (PeerMessage::Gossip(Gossip::default()), PeerMessage::Members(Members::default()));
        let shares = engines(2).split(vec![pull(3), gossip.clone(), pull(2), members.clone(), pull(1)], false);
        assert_eq!(shares, [vec![gossip.clone(), pull(2), members], vec![pull(3), gossip, pull(1)]]);
    }
}
