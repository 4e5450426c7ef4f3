//! Who gets which partitions, if the coordinator decides it (KIP-848). What members have already stays with them as far as
//! the assignor's rules allow.

mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::BTreeMap;

use base::TopicId;

use crate::Assignment;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, strum::Display, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Assignor {
    /// All members get about the same number of partitions.
    #[default]
    Uniform,
    /// Of each topic, each member gets a range. Of topics with as many partitions, it is the same.
    Range,
}

/// A member, as assignors see it.
#[derive(Clone, Copy, Debug)]
pub struct Subscriber<'a> {
    /// Sorted; all of them exist.
    pub topics: &'a [TopicId],
    /// What it was to have until now.
    pub target: &'a Assignment,
}

impl Assignor {
    /// What each member is to have, in their order. `partitions`: how many each topic has.
    pub fn assign(self, members: &[Subscriber<'_>], partitions: &BTreeMap<TopicId, u32>) -> Vec<Assignment> {
        match self {
            Assignor::Uniform => uniform::assign(members, partitions),
            Assignor::Range => range::assign(members, partitions),
        }
    }
}

/// For each topic, the members that are subscribed to it, by their place in the list.
fn subscribers(members: &[Subscriber<'_>]) -> BTreeMap<TopicId, Vec<usize>> {
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for topic in member.topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    subscribers
}

/// The numbers of a topic's partitions.
fn numbers(partitions: &BTreeMap<TopicId, u32>, topic: TopicId) -> std::ops::Range<i32> {
    0..partitions.get(&topic).map_or(0, |count| i32::try_from(*count).unwrap_or(i32::MAX))
}
