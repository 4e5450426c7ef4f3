//! A queue for each throttled replica, and the token buckets from which they are served in turn.

use std::collections::{BTreeMap, VecDeque};

use base::{GroupId, Millis, Mono, NodeId};
use wire::PeerMessage;

use crate::limits::THROTTLED_MESSAGES_MAX;

/// An unused rate is saved up for this long.
const BURST: Millis = Millis(250);

type Replica = (GroupId, NodeId);

/// In bytes per second; `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Rates {
    /// Shared by all lanes that have one.
    pub leader: Option<u64>,
    /// Shared by the lanes to one node that have one.
    pub follower: Option<u64>,
}

/// A message leaves while there is any credit, so that one of any size does. The next ones wait until it is paid for.
#[derive(Default)]
struct Bucket {
    /// In thousandths of a byte.
    credit: i128,
    filled: Option<Mono>,
}

impl Bucket {
    fn allows(&mut self, rate: Option<u64>, now: Mono) -> bool {
        let Some(rate) = rate.map(i128::from) else { return true };
        let filled = self.filled.get_or_insert(now);
        let passed = now.since(*filled);
        *filled = filled.plus(passed);
        self.credit = (self.credit + rate * i128::from(passed.0)).min(rate * i128::from(BURST.0));
        self.credit > 0
    }

    fn charge(&mut self, rate: Option<u64>, bytes: usize) {
        self.credit -= rate.map_or(0, |_| 1_000 * bytes as i128);
    }
}

#[derive(Default)]
struct Lane {
    rates: Rates,
    messages: VecDeque<PeerMessage>,
    /// The lane with the lowest one is served first.
    turn: u64,
}

/// See the module.
#[derive(Default)]
pub(super) struct Lanes {
    lanes: BTreeMap<Replica, Lane>,
    leader: Bucket,
    followers: BTreeMap<NodeId, Bucket>,
    turns: u64,
}

/// Of an append: the index of the entry that it follows.
fn follows(message: &PeerMessage) -> Option<u64> {
    match message {
        PeerMessage::Raft { message, .. } => Some(message.index),
        _ => None,
    }
}

impl Lanes {
    pub fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    pub fn is_open(&self, replica: Replica) -> bool {
        self.lanes.contains_key(&replica)
    }

    pub fn next(&self, replica: Replica) -> Option<&PeerMessage> {
        self.lanes.get(&replica)?.messages.front()
    }

    /// Queues a message in place of those that it repeats. A full lane loses it, as a network may.
    pub fn push(&mut self, replica: Replica, message: PeerMessage) {
        let messages = &mut self.lanes.entry(replica).or_default().messages;
        messages.retain(|earlier| follows(earlier) < follows(&message));
        if messages.len() < THROTTLED_MESSAGES_MAX {
            messages.push_back(message);
        }
    }

    /// Drops the messages whose entries end at `index` or before.
    pub fn drop_through(&mut self, replica: Replica, index: u64) {
        if let Some(lane) = self.lanes.get_mut(&replica) {
            lane.messages.retain(|message| message.entries().last().is_none_or(|last| last.index > index));
        }
    }

    pub fn retain(&mut self, wanted: impl Fn(Replica) -> bool) {
        self.lanes.retain(|replica, _| wanted(*replica));
    }

    pub fn set_rates(&mut self, of: impl Fn(Replica) -> Rates) {
        self.lanes.iter_mut().for_each(|(replica, lane)| lane.rates = of(*replica));
    }

    /// Takes what the rates allow, and closes the lanes that have none.
    pub fn release(&mut self, now: Mono) -> Vec<(NodeId, PeerMessage)> {
        let mut waiting: Vec<_> = self.lanes.iter_mut().filter(|(_, lane)| !lane.messages.is_empty()).collect();
        waiting.sort_by_key(|(_, lane)| lane.turn);
        let (mut waiting, mut released) = (VecDeque::from(waiting), Vec::new());
        while let Some((replica @ (_, to), lane)) = waiting.pop_front() {
            let follower = self.followers.entry(*to).or_default();
            if self.leader.allows(lane.rates.leader, now)
                && follower.allows(lane.rates.follower, now)
                && let Some(message) = lane.messages.pop_front()
            {
                let bytes = message.entries().iter().map(|entry| entry.data.len()).sum();
                self.leader.charge(lane.rates.leader, bytes);
                follower.charge(lane.rates.follower, bytes);
                self.turns += 1;
                lane.turn = self.turns;
                released.push((*to, message));
                waiting.push_back((replica, lane));
            }
        }
        self.lanes.retain(|_, lane| lane.rates != Rates::default());
        released
    }
}

#[cfg(test)]
mod tests {
    use base::ReplicaId;
    use wire::{Entry, EntryKind, RaftMessage, RaftMessageKind};

    use super::*;

    /// Of 1,000 bytes.
    fn append(group: GroupId, index: u64) -> PeerMessage {
        let entries = vec![Entry { index, term: 1, kind: EntryKind::Batch, data: vec![0; 1_000].into() }];
        let empty = RaftMessage::new(RaftMessageKind::Append, ReplicaId(1), ReplicaId(2), 1);
        PeerMessage::Raft { group, message: RaftMessage { index: index - 1, entries, ..empty } }
    }

    /// How many of 50 messages leave in 10 s, of two lanes to one node and a third to another.
    fn sent(leader: Option<u64>, follower: Option<u64>) -> [usize; 3] {
        let replicas = [(1, 2), (2, 2), (3, 3)].map(|(group, node)| (GroupId(group), NodeId(node)));
        let mut lanes = Lanes::default();
        for replica in replicas {
            (1..=50).for_each(|index| lanes.push(replica, append(replica.0, index)));
        }
        lanes.set_rates(|_| Rates { leader, follower });
        let all: Vec<_> = (0..1_000).flat_map(|tick| lanes.release(Mono(0).plus(Millis(tick * 10)))).collect();
        replicas.map(|(of, _)| {
            all.iter().filter(|(_, it)| matches!(it, PeerMessage::Raft { group, .. } if *group == of)).count()
        })
    }

    #[test]
    fn lanes_share_their_rates() {
        assert_eq!(sent(Some(3_000), None), [10, 10, 10]);
        assert_eq!(sent(None, Some(2_000)), [10, 10, 20]);
        assert_eq!(sent(Some(u64::MAX), Some(200)), [1, 1, 2]);
        assert_eq!(sent(Some(0), None), [0, 0, 0]);
        assert_eq!(sent(None, None), [50, 50, 50]);
    }

    #[test]
    fn what_is_repeated_or_acknowledged_is_not_sent() {
        let (mut lanes, replica) = (Lanes::default(), (GroupId(1), NodeId(2)));
        [1, 2, 3, 4, 3, 3].into_iter().for_each(|index| lanes.push(replica, append(replica.0, index)));
        lanes.drop_through(replica, 1);
        assert_eq!(lanes.release(Mono(0)), [2, 3].map(|index| (replica.1, append(replica.0, index))));
        assert!(lanes.is_empty());
    }
}
