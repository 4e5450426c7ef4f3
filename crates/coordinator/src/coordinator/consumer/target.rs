//! The target assignment: what each member is to have in the end.

use std::collections::BTreeMap;

use super::LiveConsumers;
use super::draft::Draft;
use crate::assignor::{Assignor, Subscriber};
use crate::coordinator::View;
use crate::{ConsumerGroup, MemberChanges};

impl Draft {
    /// Makes it anew if members or topics have changed.
    pub fn update_target(&mut self, live: &mut LiveConsumers, view: &View<'_>) {
        if self.group.epoch == self.group.assignment_epoch && !live.topics.are_outdated(view) {
            return;
        }
        let subscriptions = live.topics.subscriptions(&self.group, view);
        let hash = subscriptions.hash();
        if self.group.epoch == self.group.assignment_epoch {
            if hash == self.group.topics_hash {
                return;
            }
            self.next_epoch();
        }
        let members = self.group.members();
        let subscribers = members.values().zip(subscriptions.of_members());
        let subscribers: Vec<Subscriber<'_>> =
            subscribers.map(|(member, topics)| Subscriber { topics, target: &member.target }).collect();
        let targets = assignor(&self.group).assign(&subscribers, &subscriptions.partitions);
        let changed = members.iter().zip(targets).filter(|((_, member), target)| member.target != *target);
        let changed: Vec<_> = changed.map(|((id, _), target)| (id.clone(), target)).collect();
        for (id, target) in changed {
            self.change(&id, MemberChanges { target: Some(target), ..MemberChanges::default() });
        }
        self.group.assignment_epoch = self.group.epoch;
        self.group.topics_hash = hash;
        self.changed = true;
    }
}

/// The one that most members wish for, of those who name one.
pub fn assignor(group: &ConsumerGroup) -> Assignor {
    let named = group.members().values().filter_map(|member| member.metadata.server_assignor.as_deref());
    let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
    for assignor in named.filter_map(|name| name.parse::<Assignor>().ok()) {
        *votes.entry(assignor).or_default() += 1;
    }
    let most = votes.into_iter().reduce(|most, next| if next.1 > most.1 { next } else { most });
    most.map_or(Assignor::default(), |(assignor, _)| assignor)
}
