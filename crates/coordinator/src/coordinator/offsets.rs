//! Committed offsets: taken, read and deleted.

use std::collections::BTreeMap;

use super::subscribed::Readers;
use super::{Coordinator, Proposal, Ticket, View, consumer, transactional};
use crate::limits::{GROUP_BYTES_MAX, GROUP_ID_BYTES_MAX};
use crate::subscription::CONSUMER;
use crate::{
    Commit, GroupError, GroupsCommand, GroupsReply, InTransaction, Member, TopicCommit, TopicOffsets, TopicPartitions,
};

impl Coordinator {
    pub(super) fn commit(
        &mut self,
        view: &View<'_>,
        ticket: Ticket,
        commit: Commit,
        transaction: Option<InTransaction>,
    ) {
        let Commit { member, topics } = commit;
        let group = member.group.clone();
        let mut allowed = if group.len() > GROUP_ID_BYTES_MAX {
            Err(GroupError::InvalidGroupId)
        } else if topics.iter().map(TopicCommit::size).sum::<usize>() > GROUP_BYTES_MAX {
            // Clients would try again for ever if they were told to try later.
            Err(GroupError::GroupMaxSizeReached)
        } else {
            self.check_commit(view, &member)
        };
        if transaction.is_some() {
            allowed = transactional::allow(&member, allowed);
        }
        if allowed.is_ok() && self.is_full(view) && adds_partitions(view, &group, &topics) {
            allowed = Err(GroupError::Busy);
        }
        match allowed {
            Err(error) => self.answers.refuse(ticket, error),
            Ok(()) if topics.is_empty() => self.answers.send(ticket, GroupsReply::Done),
            Ok(()) => match transaction {
                None => {
                    let answer = Some((ticket, GroupsReply::Done));
                    let command = GroupsCommand::Commit { group: group.clone(), topics };
                    self.propose(command, Proposal::Offsets { group, answer });
                }
                Some(transaction) => {
                    let command = GroupsCommand::CommitInTransaction { group: group.clone(), topics, transaction };
                    self.propose(command, Proposal::Transaction { group, ticket, transaction });
                }
            },
        }
    }

    /// Whether offsets may be committed in this member's name.
    fn check_commit(&mut self, view: &View<'_>, member: &Member) -> Result<(), GroupError> {
        let name = &member.group;
        if member.generation >= 0 && !self.groups.contains_key(name) && !view.groups.exists(name) {
            return Err(GroupError::GroupIdNotFound);
        }
        match view.groups.consumer_group(name) {
            Some(group) if !group.members().is_empty() => consumer::check_commit(group, member),
            _ => {
                let mut allowed = Ok(());
                self.with_group(view, name, |group, turn| allowed = group.check_commit(turn, member));
                allowed
            }
        }
    }

    /// The group, with its offsets.
    pub(super) fn delete(&mut self, view: &View<'_>, ticket: Ticket, group: String) {
        let has_consumers = view.groups.consumer_group(&group).is_some_and(|group| !group.members().is_empty());
        if has_consumers || self.groups.get(&group).is_some_and(|group| !group.is_empty()) {
            self.answers.refuse(ticket, GroupError::NonEmptyGroup);
        } else if !view.groups.exists(&group) {
            self.answers.refuse(ticket, GroupError::GroupIdNotFound);
        } else {
            self.propose_delete(group, Some(ticket));
        }
    }

    pub(super) fn propose_delete(&mut self, group: String, ticket: Option<Ticket>) {
        self.hold(&group);
        self.settle(&group);
        self.propose(GroupsCommand::Delete { group: group.clone() }, Proposal::Delete { group, ticket });
    }

    /// Those of topics that nobody is subscribed to.
    pub(super) fn delete_offsets(
        &mut self,
        view: &View<'_>,
        ticket: Ticket,
        group: String,
        mut topics: TopicPartitions,
    ) {
        let live = self.groups.get(&group).filter(|group| !group.is_empty());
        if live.is_none() && !view.groups.exists(&group) {
            return self.answers.refuse(ticket, GroupError::GroupIdNotFound);
        }
        if live.is_some_and(|group| group.protocol_type != CONSUMER) {
            return self.answers.refuse(ticket, GroupError::NonEmptyGroup);
        }
        let mut kept = TopicPartitions::new();
        if let Readers::Members(subscribed) = self.readers(view, &group) {
            (kept, topics) = topics.into_iter().partition(|(topic, _)| subscribed.contains(topic));
        }
        let reply = GroupsReply::OffsetsDeleted(kept);
        for (topic, partitions) in &mut topics {
            let known = view.groups.topic_offsets(&group, topic);
            partitions.retain(|partition| known.is_some_and(|known| known.partitions.contains_key(partition)));
        }
        topics.retain(|_, partitions| !partitions.is_empty());
        if topics.is_empty() {
            return self.answers.send(ticket, reply);
        }
        let command = GroupsCommand::DeleteOffsets { group: group.clone(), topics };
        self.propose(command, Proposal::Offsets { group, answer: Some((ticket, reply)) });
    }
}

/// Whether the commit takes more space than the group has already.
fn adds_partitions(view: &View<'_>, group: &str, topics: &[TopicCommit]) -> bool {
    topics.iter().any(|commit| {
        let known = view.groups.topic_offsets(group, &commit.topic);
        let is_known = |partition| known.is_some_and(|known| known.partitions.contains_key(partition));
        !commit.partitions.keys().all(is_known)
    })
}

/// What is committed, of all topics or those named. Of an earlier topic with the same name, nothing.
pub(super) fn read(view: &View<'_>, group: &str, topics: Option<TopicPartitions>) -> BTreeMap<String, TopicOffsets> {
    let is_current = |topic: &str, offsets: &TopicOffsets| {
        view.topics.topic(topic).is_none_or(|(topic_id, _)| topic_id == offsets.topic_id)
    };
    let Some(topics) = topics else {
        let all = view.groups.offsets(group).filter(|(topic, offsets)| is_current(topic, offsets));
        return all.map(|(topic, offsets)| (topic.to_owned(), offsets.clone())).collect();
    };
    let found = topics.into_iter().filter_map(|(topic, partitions)| {
        let known = view.groups.topic_offsets(group, &topic).filter(|known| is_current(&topic, known))?;
        let committed = partitions.iter().filter_map(|partition| known.partitions.get_key_value(partition));
        let partitions = committed.map(|(partition, offset)| (*partition, offset.clone())).collect();
        Some((topic, TopicOffsets { topic_id: known.topic_id, partitions }))
    });
    found.collect()
}

/// A member with an old epoch is not told where to begin: the partitions may belong to another one by now.
pub(super) fn of_member(
    view: &View<'_>,
    member: &Member,
    topics: Option<TopicPartitions>,
    stable: bool,
) -> GroupsReply {
    match view.groups.consumer_group(&member.group).map(|group| consumer::check_commit(group, member)) {
        Some(Err(error)) => GroupsReply::Refused(error),
        _ if stable => transactional::stable_offsets(view, &member.group, topics),
        _ => GroupsReply::Offsets(read(view, &member.group, topics)),
    }
}
