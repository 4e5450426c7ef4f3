//! Read points: an index such that a read of a state with it is linearizable (Raft dissertation, 6.4), and whatever else
//! needs the word of a quorum that this node still leads.
//!
//! One quorum round serves everybody who asked before it began. Those who ask while rounds are under way wait for the
//! next one: to take part in one that began earlier would miss what was committed, and acknowledged, in between.

use std::collections::BTreeMap;

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{ErrorCode, GroupId, LeaseId, Mono};
use bytes::Bytes;
use compute::StartId;
use multiraft::ProposeError;

use crate::core::NodeCore;
use crate::errors::{busy, error};
use crate::limits::{READ_POINTS_MAX, READ_ROUNDS_MAX};
use crate::origin::Origin;
use crate::{Effect, Outcome, ReadPartition, Reply};

/// What is done once the quorum has spoken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OnceConfirmed {
    TellIndex,
    KeepLease(LeaseId),
    RenewVms(Vec<StartId>),
}

#[derive(Clone, Debug)]
struct Asker {
    origin: Origin,
    then: OnceConfirmed,
}

/// Who waits for which round.
#[derive(Default)]
pub(crate) struct ReadPoints {
    next: Vec<Asker>,
    rounds: BTreeMap<u64, Vec<Asker>>,
    answers: BTreeMap<u64, Unconfirmed>,
    partition_reads: BTreeMap<u64, PartitionRead>,
    last: u64,
}

/// A linearizable read of a partition.
struct PartitionRead {
    origin: Origin,
    read: ReadPartition,
    /// The leader's own disk may be the slowest, so the leader may still have to apply what the quorum has confirmed.
    confirmed: Option<u64>,
}

/// What a partition's leader says, if it still leads.
struct Unconfirmed {
    group: GroupId,
    origin: Origin,
    outcome: Outcome,
}

impl ReadPoints {
    fn len(&self) -> usize {
        self.next.len() + self.rounds.values().map(Vec::len).sum::<usize>()
    }

    /// Forgets whoever asked for another node and has given up by now.
    pub fn drop_overdue(&mut self, now: Mono) {
        let waits = |asker: &Asker| !asker.origin.is_overdue(now);
        self.next.retain(waits);
        self.rounds.values_mut().for_each(|askers| askers.retain(waits));
        self.answers.retain(|_, it| !it.origin.is_overdue(now));
        self.partition_reads.retain(|_, it| !it.origin.is_overdue(now));
    }
}

impl NodeCore {
    pub(super) fn ask_read_point(&mut self, origin: Origin, then: OnceConfirmed) {
        if !self.replicas.raft.leads(GroupId::META) {
            return self.answer(origin, Err(self.not_leader(GroupId::META)));
        }
        if self.requests.reads.len() >= READ_POINTS_MAX {
            return self.answer(origin, Err(busy(READ_POINTS_MAX, "reads")));
        }
        let asker = Asker { origin, then };
        if planted(Plant::ReadsShareAnOlderRound)
            && let Some((_, round)) = self.requests.reads.rounds.iter_mut().next_back()
        {
            return round.push(asker);
        }
        self.requests.reads.next.push(asker);
    }

    /// Begins a round for those who wait, if there may be another one.
    pub(crate) fn begin_read_round(&mut self) {
        let reads = &mut self.requests.reads;
        if reads.next.is_empty() || reads.rounds.len() >= READ_ROUNDS_MAX {
            return;
        }
        mark_if(Mark::ReadRoundShared, || reads.next.len() > 1);
        reads.last += 1;
        let (context, askers) = (reads.last, std::mem::take(&mut reads.next));
        match self.replicas.raft.read_index(GroupId::META, Bytes::copy_from_slice(&context.to_le_bytes())) {
            Ok(()) => drop(self.requests.reads.rounds.insert(context, askers)),
            Err(refused) => {
                let refusal = self.refused(GroupId::META, refused);
                askers.into_iter().for_each(|asker| self.answer(asker.origin, Err(refusal.clone())));
            }
        }
    }

    /// Hands a read to the driver, which has the records.
    pub(super) fn read_partition(&mut self, origin: Origin, read: ReadPartition) {
        if !self.replicas.is_active(read.group) {
            return self.answer(origin, Err(self.not_leader(read.group)));
        }
        if read.linearizable != Some(true) {
            return self.ask_driver(origin, |ticket| Effect::ReadPartition { ticket, read });
        }
        match self.begin_partition_round(read.group) {
            Ok(context) => {
                self.requests.reads.partition_reads.insert(context, PartitionRead { origin, read, confirmed: None });
            }
            Err(reason) => self.answer(origin, Err(self.refused(read.group, reason))),
        }
    }

    /// Carries out the linearizable reads whose index is applied, and refuses those whose replica leads no more.
    pub(crate) fn release_partition_reads(&mut self) {
        let groups = &self.replicas.groups;
        let is_due = |_: &u64, it: &mut PartitionRead| {
            let leader = groups.get(&it.read.group).filter(|replica| replica.active);
            leader.is_none_or(|leader| it.confirmed.is_some_and(|index| leader.applied >= index))
        };
        for (_, due) in self.requests.reads.partition_reads.extract_if(.., is_due).collect::<Vec<_>>() {
            self.read_partition(due.origin, ReadPartition { linearizable: None, ..due.read });
        }
    }

    /// Asks the partition's quorum whether this node leads. Returns the context that Raft will answer with.
    fn begin_partition_round(&mut self, group: GroupId) -> Result<u64, ProposeError> {
        self.requests.reads.last += 1;
        let context = self.requests.reads.last;
        self.replicas.raft.read_index(group, Bytes::copy_from_slice(&context.to_le_bytes()))?;
        Ok(context)
    }

    /// Answers once a quorum has confirmed that this node leads the partition: a leader that was replaced
    /// and does not know it yet lacks what its successor took, and its refusal would end a producer. Otherwise the reason
    /// why nothing is known comes back.
    pub(super) fn answer_once_confirmed(
        &mut self,
        origin: Origin,
        group: GroupId,
        outcome: Outcome,
    ) -> Result<(), ProposeError> {
        let context = self.begin_partition_round(group)?;
        self.requests.reads.answers.insert(context, Unconfirmed { group, origin, outcome });
        Ok(())
    }

    /// The same for what a coordinator says from its state alone.
    pub(crate) fn confirm_coordinator(&mut self, group: GroupId, origin: Origin, reply: Reply) {
        if let Err(reason) = self.answer_once_confirmed(origin, group, Ok(reply)) {
            self.answer(origin, Err(self.refused(group, reason)));
        }
    }

    /// A partition is gone from here: nothing more is known of it.
    pub(crate) fn drop_unconfirmed(&mut self, group: GroupId) {
        let of_group = self.requests.reads.answers.extract_if(.., |_, answer| answer.group == group);
        for (_, answer) in of_group.collect::<Vec<_>>() {
            self.answer(answer.origin, Err(self.not_leader(group)));
        }
    }

    /// Raft answered a round, or dropped it.
    pub(crate) fn read_point(&mut self, context: &[u8], index: Option<u64>) {
        let Some(context) = context.try_into().ok().map(u64::from_le_bytes) else { return };
        if let Some(Unconfirmed { group, origin, outcome }) = self.requests.reads.answers.remove(&context) {
            mark_if(Mark::RefusalWithdrawn, || index.is_none() && outcome.is_err());
            return self.answer(origin, if index.is_some() { outcome } else { Err(self.not_leader(group)) });
        }
        if let Some(waiting) = self.requests.reads.partition_reads.remove(&context) {
            if index.is_none() {
                return self.answer(waiting.origin, Err(self.not_leader(waiting.read.group)));
            }
            self.requests.reads.partition_reads.insert(context, PartitionRead { confirmed: index, ..waiting });
            return;
        }
        for asker in self.requests.reads.rounds.remove(&context).unwrap_or_default() {
            let outcome = match (index, asker.then) {
                (Some(index), OnceConfirmed::TellIndex) => Ok(Reply::ReadPoint { index }),
                // Only an active leader has applied every expiry that its predecessors proposed.
                (Some(_), _) if !self.replicas.is_active(GroupId::META) => Err(self.not_leader(GroupId::META)),
                (Some(_), OnceConfirmed::KeepLease(lease)) => {
                    self.controllers.leases.keep(lease, &self.replicas.metadata, self.now.mono)
                }
                (Some(_), OnceConfirmed::RenewVms(starts)) => {
                    let node = match asker.origin {
                        Origin::Local(_) => self.me(),
                        Origin::Remote { node, .. } => node,
                    };
                    let granted =
                        self.controllers.vm_leases.renew(node, starts, &self.replicas.metadata, self.now.mono);
                    Ok(Reply::VmsRenewed(granted))
                }
                (None, _) => {
                    mark(Mark::ReadPointDropped);
                    Err(error(ErrorCode::LeaderChanged, "the leader changed during the read"))
                }
            };
            self.answer(asker.origin, outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use base::NodeId;

    use super::*;
    use crate::requests::tests::{answered_others, at, core};

    #[test]
    fn a_read_point_for_another_node_is_forgotten_when_that_node_has_given_up() {
        let mut core = core();
        let asker = |id, ms| {
            let origin = Origin::Remote { node: NodeId(2), id, deadline: at(ms).mono };
            Asker { origin, then: OnceConfirmed::TellIndex }
        };
        let local = Asker { origin: Origin::Local(9), then: OnceConfirmed::TellIndex };
        core.requests.reads.rounds.insert(7, vec![asker(1, 1_000), asker(2, 1_001), local.clone()]);
        core.requests.reads.next.extend([asker(3, 1_000), asker(4, 1_001), local]);
        core.now = at(999);
        core.requests_tick();
        assert_eq!(core.requests.reads.len(), 6, "all of them wait");
        core.now = at(1_000);
        core.requests_tick();
        assert_eq!(core.requests.reads.len(), 4, "this node's own are answered otherwise");
        core.read_point(&7_u64.to_le_bytes(), Some(5));
        assert_eq!(answered_others(&mut core), [2]);
        // It leads no more: those that waited for the next round are told so.
        core.begin_read_round();
        assert_eq!(answered_others(&mut core), [4]);
    }
}
