//! Offsets committed in transactions: taken, decided, and told to those who want to know only what is decided.

use base::simulation::{Plant, planted};

use super::{Coordinator, Proposal, Ticket, View, offsets};
use crate::transactions::{InTransaction, Marker};
use crate::{GroupError, GroupsCommand, GroupsReply, Member, TopicPartitions};

/// Transactions may commit while members wait for their assignments, and in nobody's name (producers from before KIP-447):
/// what fences them is the transaction.
pub(super) fn allow(member: &Member, allowed: Result<(), GroupError>) -> Result<(), GroupError> {
    let is_nobody = member.generation < 0 && member.member.is_empty() && member.instance.is_none();
    match allowed {
        Err(GroupError::RebalanceInProgress) => Ok(()),
        Err(GroupError::UnknownMemberId) if is_nobody => Ok(()),
        allowed => allowed,
    }
}

impl Coordinator {
    pub(super) fn end_transaction(&mut self, view: &View<'_>, ticket: Ticket, marker: Marker) {
        let transaction = marker.number.map(|number| InTransaction { producer_id: marker.producer_id, number });
        if transaction.is_some_and(|transaction| view.groups.is_over(&transaction)) {
            return self.answers.send(ticket, GroupsReply::Done);
        }
        self.propose(GroupsCommand::EndTransaction(marker), Proposal::EndTransaction { ticket });
    }
}

/// The committed offsets, and the partitions whose offsets an open transaction may still change.
pub(super) fn stable_offsets(view: &View<'_>, group: &str, topics: Option<TopicPartitions>) -> GroupsReply {
    let mut undecided = view.groups.undecided(group);
    if let Some(topics) = &topics {
        undecided.retain(|topic, partitions| {
            partitions.retain(|partition| topics.get(topic).is_some_and(|asked| asked.contains(partition)));
            !partitions.is_empty()
        });
    }
    if planted(Plant::UndecidedOffsetsHidden) {
        undecided.clear();
    }
    GroupsReply::StableOffsets { offsets: offsets::read(view, group, topics), undecided }
}
