//! Which topics the members are subscribed to, by name or by pattern.

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Subject;
use base::{Mono, TopicId, hash64};

use crate::ConsumerGroup;
use crate::coordinator::{Topics, View};
use crate::limits::CONSUMER_TOPICS_PAUSE;
use crate::pattern::Pattern;

/// What was last seen of the cluster's topics.
#[derive(Debug, Default)]
pub struct SeenTopics {
    /// See [`Topics::version`], and when that was.
    seen: Option<(u64, Mono)>,
    /// The topics that match each pattern, as of some version.
    matching: (u64, BTreeMap<String, Vec<String>>),
}

/// Everybody's subscriptions, as topics that exist.
pub struct Subscriptions {
    distinct: Vec<Vec<TopicId>>,
    /// In the order of the members.
    of_members: Vec<usize>,
    /// A hash of the subscriptions that depend on rights.
    rights: u64,
    pub partitions: BTreeMap<TopicId, u32>,
}

impl SeenTopics {
    /// Topics may have changed since the group was last looked at.
    pub fn are_outdated(&self, view: &View<'_>) -> bool {
        self.seen.is_none_or(|(version, at)| {
            version != view.topics.version() && at.plus(CONSUMER_TOPICS_PAUSE) <= view.now.mono
        })
    }

    pub fn subscriptions(&mut self, group: &ConsumerGroup, view: &View<'_>) -> Subscriptions {
        let version = view.topics.version();
        self.seen = Some((version, view.now.mono));
        if self.matching.0 != version {
            self.matching = (version, BTreeMap::new());
        }
        let (mut distinct, mut partitions) = (Vec::new(), BTreeMap::new());
        // Mostly, all members say the same.
        let mut known: BTreeMap<(&BTreeSet<String>, &str, Option<&Subject>), usize> = BTreeMap::new();
        let mut of_members = Vec::with_capacity(group.members().len());
        let (mut patterns, mut rights) = (BTreeSet::new(), 0);
        for member in group.members().values() {
            let (names, pattern) =
                (&member.metadata.subscribed_topic_names, member.metadata.subscribed_topic_regex.as_str());
            let subject = member.metadata.subject.as_ref();
            let index = *known.entry((names, pattern, subject)).or_insert_with(|| {
                patterns.insert(pattern);
                let visible = view.topics.visible_to(subject, self.matching(pattern, view.topics));
                let found = names.iter().chain(visible).filter_map(|name| view.topics.topic(name));
                let ids: BTreeSet<TopicId> = found.map(|(id, count)| (partitions.insert(id, count), id).1).collect();
                if subject.is_some() {
                    rights = ids.iter().fold(hash64(&[rights]), |hash, id| mix(hash, id, 0));
                }
                distinct.push(ids.into_iter().collect());
                distinct.len() - 1
            });
            of_members.push(index);
        }
        self.matching.1.retain(|pattern, _| patterns.contains(pattern.as_str()));
        Subscriptions { distinct, of_members, partitions, rights }
    }

    fn matching(&mut self, pattern: &str, topics: &dyn Topics) -> &[String] {
        self.matching.1.entry(pattern.to_owned()).or_insert_with(|| {
            let Some(compiled) = Pattern::new(pattern).filter(|_| !pattern.is_empty()) else { return Vec::new() };
            topics.names().filter(|name| compiled.matches(name)).map(str::to_owned).collect()
        })
    }
}

impl Subscriptions {
    /// Each member's topics.
    pub fn of_members(&self) -> impl Iterator<Item = &[TopicId]> {
        self.of_members.iter().filter_map(|index| self.distinct.get(*index)).map(Vec::as_slice)
    }

    /// Differs if a topic came, went, got more partitions, or changed its visibility.
    pub fn hash(&self) -> u64 {
        self.partitions.iter().fold(self.rights, |hash, (id, count)| mix(hash, id, *count))
    }
}

fn mix(hash: u64, TopicId(id): &TopicId, partitions: u32) -> u64 {
    let id = u128::from_be_bytes(*id);
    hash64(&[hash, (id >> 64) as u64, id as u64, u64::from(partitions)])
}
