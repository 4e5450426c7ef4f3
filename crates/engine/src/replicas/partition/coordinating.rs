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
    GroupError, GroupsCommand, GroupsReply, Ticket, TransactionError, TransactionsCommand, TransactionsReply,
};
use stream::PartitionCommand;

use crate::errors::error;
use crate::machines::coordinators::{
    ActiveCoordinator, Coordinating, CoordinatorAction, CoordinatorEvent, CoordinatorRequest, CoordinatorView,
    KnownTopics,
};
use crate::origin::Origin;
use crate::replicas::{News, Replicas};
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
        Reply::Groups(GroupsReply::Share(reply)) => reply.must_be_current(),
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
    /// Starts a coordinator if the partition that this node now leads is a coordinating one.
    pub fn begin_coordinating(&mut self, group: GroupId, term: u64, now: Now) {
        let record = self.metadata.partitions.get(&group);
        let Some(kind) = record.and_then(|record| record.coordinates) else { return };
        let seed = hash64(&[group.0, term, now.wall.0.cast_unsigned()]);
        let Some(view) = self.coordinator_view(group, now) else { return };
        let coordinator = ActiveCoordinator::begin(kind, &view, seed);
        let Some(entry) = self.partition_mut(group) else { return };
        entry.coordinating = Some(Box::new(Coordinating {
            coordinator,
            next_ticket: 0,
            waiting: BTreeMap::new(),
            proposed: BTreeMap::new(),
            confirmed: Ticket(0),
        }));
        self.partitions.coordinated.insert(group);
    }

    /// Ends the coordinator after a step-down. Waiting clients are told to ask another node.
    pub fn stop_coordinating(&mut self, group: GroupId) {
        self.partitions.coordinated.remove(&group);
        let Some(coordinating) = self.partition_mut(group).and_then(|entry| entry.coordinating.take()) else {
            return;
        };
        let Coordinating { coordinator, waiting, .. } = *coordinating;
        let unanswered = coordinator.end();
        debug_assert_eq!(unanswered.len(), waiting.len(), "each ticket is answered once");
        for origin in waiting.into_values() {
            self.answer(origin, Err(error(ErrorCode::LeaderChanged, "another node coordinates this from now on")));
        }
    }

    /// Passes a request to the group's coordinator.
    ///
    /// # Errors
    /// Another node is the coordinator.
    pub fn ask_coordinator(
        &mut self,
        origin: Origin,
        group: GroupId,
        request: CoordinatorRequest,
        now: Now,
    ) -> Result<(), RequestError> {
        let entry = self.groups.get_mut(&group).filter(|entry| entry.active);
        let Some(coordinating) = entry.and_then(|entry| entry.as_partition_mut()?.coordinating.as_mut()) else {
            return Err(error(ErrorCode::NotLeader, "another node is the coordinator"));
        };
        coordinating.next_ticket += 1;
        let ticket = Ticket(coordinating.next_ticket);
        coordinating.waiting.insert(ticket, origin);
        self.coordinate(group, now, CoordinatorEvent::Request(ticket, request));
        Ok(())
    }

    /// Tells the coordinator that the entry at `index` is applied, if the coordinator proposed it.
    pub fn coordinator_applied(&mut self, group: GroupId, index: u64, now: Now) {
        let coordinating = self.partition_mut(group).and_then(|entry| entry.coordinating.as_mut());
        if let Some(coordinating) = coordinating
            && let Some((token, ticket)) = coordinating.proposed.remove(&index)
        {
            coordinating.confirmed = ticket;
            self.coordinate(group, now, CoordinatorEvent::Applied(token));
        }
    }

    /// Ticks the coordinators that have a timer due, such as a session, join or transaction timeout.
    pub fn drive_coordinators(&mut self, now: Now) {
        let due = |group: &GroupId| {
            let coordinating = self.partition(*group).and_then(|entry| entry.coordinating.as_ref());
            coordinating.and_then(|it| it.coordinator.wake_at()).is_some_and(|at| at <= now.mono)
        };
        for group in self.partitions.coordinated.iter().copied().filter(due).collect::<Vec<_>>() {
            self.coordinate(group, now, CoordinatorEvent::Tick);
        }
    }

    /// Passes an event to the coordinator, and carries out the resulting actions.
    pub fn coordinate(&mut self, group: GroupId, now: Now, event: CoordinatorEvent) {
        let Some(mut coordinating) = self.partition_mut(group).and_then(|entry| entry.coordinating.take()) else {
            return;
        };
        let may_delete = !matches!(event, CoordinatorEvent::Tick) || self.clocks.confirms(now);
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let Some(view) = self.coordinator_view(group, now) else { break };
            let actions = coordinating.coordinator.handle(&view, event);
            for action in actions {
                match action {
                    CoordinatorAction::Answer(ticket, reply) => {
                        let Some(origin) = coordinating.waiting.remove(&ticket) else { continue };
                        match reply {
                            Ok(reply) if ticket > coordinating.confirmed && must_be_current(&reply) => {
                                self.tell(News::AnswerIfLeader(group, origin, reply));
                            }
                            reply => self.answer(origin, reply),
                        }
                    }
                    CoordinatorAction::Propose(token, command) if !may_delete && deletes(&command) => {
                        events.push_back(CoordinatorEvent::Refused(token))
                    }
                    CoordinatorAction::Propose(token, command) => match self.propose_command(group, &command, now) {
                        Ok(index) => {
                            coordinating.proposed.insert(index, (token, Ticket(coordinating.next_ticket)));
                        }
                        Err(_) => events.push_back(CoordinatorEvent::Refused(token)),
                    },
                    CoordinatorAction::EndIn { partition, marker } => {
                        self.tell(News::EndTransaction { coordinator: group, partition, marker });
                    }
                    CoordinatorAction::CatchUp => self.tell(News::CoordinatorCatchesUp(group)),
                }
            }
        }
        if let Some(entry) = self.partition_mut(group) {
            entry.coordinating = Some(coordinating);
        }
    }

    fn coordinator_view(&self, group: GroupId, now: Now) -> Option<CoordinatorView<'_>> {
        let partition = &self.partition(group)?.state;
        Some(CoordinatorView {
            groups: partition.groups(),
            share_groups: partition.share_groups(),
            transactions: partition.coordinated_transactions(),
            topics: KnownTopics::new(&self.metadata),
            now,
        })
    }
}
