//! The journal and the archive answer a read later, with only its token. This module remembers who waits for each token.

use std::collections::BTreeMap;

use base::{GroupId, NodeId};
use wire::{EntryPull, RecordsPull};

use super::partition::state_records::DamagedState;
use super::upkeep::StateRebuild;
use crate::limits::LOG_READS_FOR_OTHERS_MAX;
use crate::origin::Origin;

/// Why something is being read from the journal.
pub(crate) enum ReadFor {
    /// Recovery of a replica.
    Replay(GroupId),
    /// Raft, for a follower that lags.
    Raft {
        group: GroupId,
        token: u64,
    },
    Archiver {
        group: GroupId,
        job: u64,
    },
    /// One entry, for a replica in which it is damaged.
    ServeEntry {
        to: NodeId,
        pull: EntryPull,
    },
    Scrubber(GroupId),
    /// The state record before a damaged one.
    BaseOfState(Box<DamagedState>),
    /// The entries between the two.
    EntriesOfState(Box<DamagedState>, StateRebuild),
    Cleaner {
        group: GroupId,
        pass: u64,
    },
    /// Our compacted records, for a replica that lacks them.
    ServeRecords {
        to: NodeId,
        pull: RecordsPull,
    },
    Consumer(Origin, GroupId),
    /// Our own checkpoint, at recovery.
    Load {
        group: GroupId,
        loaded: Vec<u8>,
    },
    /// Our checkpoint, for a joiner.
    Serve {
        to: NodeId,
        group: GroupId,
        index: u64,
    },
}

impl ReadFor {
    /// Whether a client or another node has asked for the read. Only those reads need a limit: the others are bounded
    /// by the groups on this node.
    fn is_for_others(&self) -> bool {
        matches!(
            self,
            ReadFor::Consumer(..) | ReadFor::Serve { .. } | ReadFor::ServeRecords { .. } | ReadFor::ServeEntry { .. }
        )
    }

    pub fn group(&self) -> GroupId {
        match *self {
            ReadFor::Replay(group)
            | ReadFor::Archiver { group, .. }
            | ReadFor::Scrubber(group)
            | ReadFor::Cleaner { group, .. }
            | ReadFor::Consumer(_, group)
            | ReadFor::Raft { group, .. }
            | ReadFor::Load { group, .. }
            | ReadFor::Serve { group, .. } => group,
            ReadFor::BaseOfState(ref damaged) | ReadFor::EntriesOfState(ref damaged, _) => damaged.group,
            ReadFor::ServeRecords { pull, .. } => pull.group,
            ReadFor::ServeEntry { pull, .. } => pull.group,
        }
    }
}

/// Reads under way, by token.
#[derive(Default)]
pub(crate) struct Reads {
    next: u64,
    under_way: BTreeMap<u64, ReadFor>,
    for_others: usize,
}

impl Reads {
    /// The token of a read for one of our own groups.
    pub fn begin(&mut self, what: ReadFor) -> u64 {
        self.for_others += usize::from(what.is_for_others());
        self.next += 1;
        self.under_way.insert(self.next, what);
        self.next
    }

    /// The same of a read for others; `None` while there are [`LOG_READS_FOR_OTHERS_MAX`].
    pub fn begin_for_others(&mut self, what: ReadFor) -> Option<u64> {
        debug_assert!(what.is_for_others());
        (self.for_others < LOG_READS_FOR_OTHERS_MAX).then(|| self.begin(what))
    }

    /// Whether this node can do without the result.
    pub fn is_optional(&self, token: u64) -> bool {
        matches!(
            self.under_way.get(&token),
            Some(ReadFor::Scrubber(_) | ReadFor::EntriesOfState(..) | ReadFor::ServeEntry { .. })
        )
    }

    pub fn reader(&self, token: u64) -> Option<&ReadFor> {
        self.under_way.get(&token)
    }

    pub fn under_way(&self) -> usize {
        self.under_way.len()
    }

    pub fn end(&mut self, token: u64) -> Option<ReadFor> {
        let what = self.under_way.remove(&token)?;
        self.for_others -= usize::from(what.is_for_others());
        Some(what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_for_others_are_bounded_and_those_of_our_own_groups_are_not_held_up() {
        let mut reads = Reads::default();
        let serve = || ReadFor::Serve { to: NodeId(2), group: GroupId::META, index: 7 };
        let consumer = || ReadFor::Consumer(Origin::Local(1), GroupId(1));
        let first = reads.begin_for_others(serve()).expect("there is room");
        for _ in 1..LOG_READS_FOR_OTHERS_MAX {
            reads.begin_for_others(consumer()).expect("there is room");
        }
        assert_eq!(reads.begin_for_others(consumer()), None);
        let own = reads.begin(ReadFor::Replay(GroupId::META));
        assert!(reads.end(own).is_some() && reads.end(own).is_none());
        assert_eq!(reads.begin_for_others(serve()), None, "one of our own made no room");
        assert!(reads.end(first).is_some());
        assert!(reads.begin_for_others(consumer()).is_some());
    }
}
