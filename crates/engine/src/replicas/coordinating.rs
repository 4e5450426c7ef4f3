//! Consumer groups and transactions: the leader of the partition that holds them coordinates them. What it decides goes through
//! the log of that partition, so the next leader goes on where it ended.
//!
//! A leader that was replaced may not know it yet. From its old state it would hand out old offsets, fence the rightful producer,
//! or take a commit for a repeat of the one before. So an answer waits until a quorum has confirmed the leadership after the
//! request arrived: by an entry that is applied anyway, or else by a round of heartbeats.

use std::collections::{BTreeMap, VecDeque};

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Now, hash64};
use coordinator::{
    GroupError, GroupsCommand, GroupsReply, InTransaction, Ticket, TransactionError, TransactionsCommand,
    TransactionsReply,
};
use stream::PartitionCommand;

use super::group::Machine;
use super::{News, Replicas};
use crate::errors::error;
use crate::machines::coordinators::{Asked, Coordinating, KnownTopics, Leads, Sight, Told, Wanted};
use crate::origin::Origin;
use crate::{Reply, RequestError};

/// Whether a client would be misled if a replaced leader said this. Heartbeats that change nothing are harmless, and must not keep
/// idle replicas from resting.
fn must_be_current(reply: &Reply) -> bool {
    match reply {
        _ if planted(Plant::CoordinatorAnswersUnconfirmed) => false,
        Reply::Groups(GroupsReply::Done | GroupsReply::State(_) | GroupsReply::Refused(GroupError::Busy))
        | Reply::Transactions(TransactionsReply::Refused(
            TransactionError::Busy | TransactionError::ConcurrentTransactions,
        )) => false,
        Reply::Groups(GroupsReply::ConsumerHeartbeat(reply)) => reply.assignment.is_some(),
        _ => true,
    }
}

/// Coordinators propose these when offsets, groups and transactional ids have expired.
fn deletes(command: &PartitionCommand) -> bool {
    matches!(
        command,
        PartitionCommand::Groups(GroupsCommand::Delete { .. } | GroupsCommand::DeleteOffsets { .. })
            | PartitionCommand::Transactions(TransactionsCommand::Delete { .. })
    )
}

impl Replicas {
    /// This node leads a partition from now on. If that coordinates, so does the node.
    pub(super) fn begin_coordinating(&mut self, group: GroupId, term: u64, now: Now) {
        let record = self.metadata.partitions.get(&group);
        let Some(kind) = record.and_then(|record| record.coordinates) else { return };
        let seed = hash64(&[group.0, term, now.wall.0.cast_unsigned()]);
        let Some(leads) = self.sight(group, now).map(|sight| Leads::begin(kind, &sight, seed)) else { return };
        let Some(entry) = self.groups.get_mut(&group) else { return };
        let (asked, proposed) = (BTreeMap::new(), BTreeMap::new());
        entry.coordinating =
            Some(Box::new(Coordinating { leads, next_ticket: 0, asked, proposed, confirmed: Ticket(0) }));
        self.coordinated.insert(group);
    }

    /// It leads no more: whoever waits has to ask another node.
    pub(super) fn stop_coordinating(&mut self, group: GroupId) {
        self.coordinated.remove(&group);
        let Some(coordinating) = self.groups.get_mut(&group).and_then(|entry| entry.coordinating.take()) else {
            return;
        };
        let Coordinating { leads, asked, .. } = *coordinating;
        let waiting = leads.end();
        debug_assert_eq!(waiting.len(), asked.len(), "each ticket is answered once");
        for origin in asked.into_values() {
            self.answer(origin, Err(error(ErrorCode::LeaderChanged, "another node coordinates this from now on")));
        }
    }

    /// Takes what is asked of a coordinator.
    ///
    /// # Errors
    /// Another node is the coordinator.
    pub fn ask_coordinator(
        &mut self,
        origin: Origin,
        group: GroupId,
        asked: Asked,
        now: Now,
    ) -> Result<(), RequestError> {
        let entry = self.groups.get_mut(&group).filter(|entry| entry.active);
        let Some(coordinating) = entry.and_then(|entry| entry.coordinating.as_mut()) else {
            return Err(error(ErrorCode::NotLeader, "another node is the coordinator"));
        };
        coordinating.next_ticket += 1;
        let ticket = Ticket(coordinating.next_ticket);
        coordinating.asked.insert(ticket, origin);
        self.coordinate(group, now, Told::Asked(ticket, asked));
        Ok(())
    }

    /// An entry of a partition was applied. If its coordinator waits for it, it goes on.
    pub(super) fn coordinator_applied(&mut self, group: GroupId, index: u64, now: Now) {
        let coordinating = self.groups.get_mut(&group).and_then(|entry| entry.coordinating.as_mut());
        if let Some(coordinating) = coordinating
            && let Some((token, ticket)) = coordinating.proposed.remove(&index)
        {
            coordinating.confirmed = ticket;
            self.coordinate(group, now, Told::Applied(token));
        }
    }

    /// A partition has the end of a transaction in its log, or is deleted.
    pub fn transaction_ended(
        &mut self,
        coordinator: GroupId,
        partition: GroupId,
        transaction: InTransaction,
        now: Now,
    ) {
        self.coordinate(coordinator, now, Told::Ended(partition, transaction));
    }

    /// Sessions end, joins are over, transactions take too long: whatever is due by now.
    pub fn drive_coordinators(&mut self, now: Now) {
        let due = |group: &GroupId| {
            let coordinating = self.groups.get(group).and_then(|entry| entry.coordinating.as_ref());
            coordinating.and_then(|it| it.leads.wake_at()).is_some_and(|at| at <= now.mono)
        };
        for group in self.coordinated.iter().copied().filter(due).collect::<Vec<_>>() {
            self.coordinate(group, now, Told::Time);
        }
    }

    /// Tells the coordinator something, and carries out what it wants.
    fn coordinate(&mut self, group: GroupId, now: Now, told: Told) {
        let Some(mut coordinating) = self.groups.get_mut(&group).and_then(|entry| entry.coordinating.take()) else {
            return;
        };
        let may_delete = !matches!(told, Told::Time) || self.clocks.confirms(now);
        let mut told = VecDeque::from([told]);
        while let Some(next) = told.pop_front() {
            let Some(wanted) = self.sight(group, now).map(|sight| coordinating.leads.tell(&sight, next)) else { break };
            for one in wanted {
                match one {
                    Wanted::Answer(ticket, reply) => {
                        let Some(origin) = coordinating.asked.remove(&ticket) else { continue };
                        match reply {
                            Ok(reply) if ticket > coordinating.confirmed && must_be_current(&reply) => {
                                self.tell(News::AnswerIfLeader(group, origin, reply));
                            }
                            reply => self.answer(origin, reply),
                        }
                    }
                    Wanted::Propose(token, command) if !may_delete && deletes(&command) => {
                        told.push_back(Told::Refused(token))
                    }
                    Wanted::Propose(token, command) => match self.propose_command(group, &command, now) {
                        Ok(index) => {
                            coordinating.proposed.insert(index, (token, Ticket(coordinating.next_ticket)));
                        }
                        Err(_) => told.push_back(Told::Refused(token)),
                    },
                    Wanted::EndIn { partition, marker } => {
                        self.tell(News::EndTransaction { coordinator: group, partition, marker });
                    }
                }
            }
        }
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.coordinating = Some(coordinating);
        }
    }

    fn sight(&self, group: GroupId, now: Now) -> Option<Sight<'_>> {
        let Machine::Partition(partition) = &self.groups.get(&group)?.machine else { return None };
        let (groups, transactions) = (partition.groups(), partition.coordinated_transactions());
        Some(Sight { groups, transactions, topics: KnownTopics(&self.metadata), now })
    }
}
