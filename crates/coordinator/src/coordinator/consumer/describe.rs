//! Groups of the newer protocol as others see them.

use super::target::assignor;
use crate::subscription::CONSUMER;
use crate::{ConsumerDescribed, ConsumerGroup, ConsumerMember, GroupKind, GroupRecord, GroupState, Listed};

pub fn state(group: &ConsumerGroup) -> GroupState {
    let has_arrived = |member: &ConsumerMember| {
        let current = &member.current;
        current.member_epoch == group.assignment_epoch
            && current.pending_revocation.is_empty()
            && current.assigned == member.target
    };
    if group.members().is_empty() {
        GroupState::Empty
    } else if group.epoch > group.assignment_epoch {
        GroupState::Assigning
    } else if group.members().values().all(|member| has_arrived(member)) {
        GroupState::Stable
    } else {
        GroupState::Reconciling
    }
}

/// A group without members, as a classic one. Its epoch goes on as the generation.
pub fn emptied(group: &ConsumerGroup) -> GroupRecord {
    let (protocol_type, generation, since) = (CONSUMER.to_owned(), group.epoch, group.since);
    GroupRecord { protocol_type, generation, since, ..GroupRecord::default() }
}

pub fn listed(name: &str, group: &ConsumerGroup) -> Listed {
    Listed {
        group: name.to_owned(),
        protocol_type: CONSUMER.to_owned(),
        state: state(group),
        kind: GroupKind::Consumer,
    }
}

pub fn described(group: &ConsumerGroup) -> ConsumerDescribed {
    ConsumerDescribed {
        group_state: state(group),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: assignor(group).to_string(),
        members: group.members().iter().map(|(id, member)| (id.clone(), member.as_ref().clone())).collect(),
    }
}
