//! Offsets that nobody has used for long, and those of topics that are gone (KIP-211).

use std::collections::BTreeSet;

use base::{Millis, Mono, Wall};

use super::subscribed::Readers;
use super::{Coordinator, Proposal, View};
use crate::limits::{OFFSETS_CHECK, OFFSETS_CHECK_PAUSE, OFFSETS_CHECK_STEP, OFFSETS_OF_UNKNOWN_TOPIC_KEPT};
use crate::{CommittedOffset, GroupsCommand, TopicOffsets, TopicPartitions};

/// How far the check has come. It goes through all groups by name, and through the topics of each.
#[derive(Debug)]
pub(super) struct Expiry {
    pub next: Mono,
    /// The next group to look at, or one of which only a part has been looked at: up to this topic.
    group: String,
    topic: Option<String>,
}

impl Expiry {
    pub fn begin(now: Mono) -> Expiry {
        Expiry { next: now.plus(OFFSETS_CHECK), group: String::new(), topic: None }
    }
}

/// What was found out about a group, or a part of it.
#[derive(Default)]
struct Found {
    expired: TopicPartitions,
    /// There are offsets that have not expired.
    keeps: bool,
    /// The step ended after this topic.
    unfinished: Option<String>,
}

impl Coordinator {
    /// One step, if it is time.
    pub(super) fn expire(&mut self, view: &View<'_>) {
        let now = view.now.mono;
        if self.expiry.next > now {
            return;
        }
        // An offset that looks expired may be replaced by a commit that is under way, and must not be deleted after it:
        // such groups wait for the next check.
        let busy: BTreeSet<String> = self.proposals.values().filter_map(Proposal::group).map(str::to_owned).collect();
        let first = std::mem::take(&mut self.expiry.group);
        let mut after = self.expiry.topic.take();
        let mut left = OFFSETS_CHECK_STEP;
        self.expiry.next = now.plus(OFFSETS_CHECK_PAUSE);
        for name in view.groups.names_from(&first) {
            if left == 0 {
                name.clone_into(&mut self.expiry.group);
                return;
            }
            left -= 1;
            let after = after.take().filter(|_| name == first);
            // Members that are joining may come to want something else.
            let joining = self.groups.get(name).is_some_and(|group| !group.is_empty() && !group.is_stable());
            if joining || busy.contains(name) || view.groups.has_undecided(name) {
                continue;
            }
            let is_live = self.groups.contains_key(name) || self.consumers.contains_key(name);
            let found = look_through(view, name, &self.readers(view, name), after.as_deref(), &mut left);
            let whole = after.is_none() && found.unfinished.is_none();
            if whole && !found.keeps && !is_live {
                self.propose_delete(name.to_owned(), None);
            } else if !found.expired.is_empty() {
                let command = GroupsCommand::DeleteOffsets { group: name.to_owned(), topics: found.expired };
                self.propose(command, Proposal::Offsets { group: name.to_owned(), answer: None });
            }
            if found.unfinished.is_some() {
                name.clone_into(&mut self.expiry.group);
                self.expiry.topic = found.unfinished;
                return;
            }
        }
        self.expiry.next = now.plus(OFFSETS_CHECK);
    }
}

/// Looks at the group's topics, beginning behind `after`, and at no more than `left`.
fn look_through(view: &View<'_>, name: &str, readers: &Readers<'_>, after: Option<&str>, left: &mut usize) -> Found {
    let mut found = Found::default();
    let mut last = None;
    for (topic, offsets) in view.groups.offsets_after(name, after) {
        if *left == 0 {
            found.unfinished = last;
            return found;
        }
        *left -= 1;
        last = Some(topic.to_owned());
        let unused = match readers {
            Readers::None { since } => Some(*since),
            Readers::Members(subscribed) => (!subscribed.contains(topic)).then_some(i64::MIN),
        };
        let gone = view.topics.is_informed()
            && view.topics.topic(topic).is_none_or(|(topic_id, _)| topic_id != offsets.topic_id);
        let expired = expired(offsets, unused, gone, view.settings.offsets_retention, view.now.wall);
        found.keeps |= expired.len() < offsets.partitions.len();
        if !expired.is_empty() {
            found.expired.insert(topic.to_owned(), expired);
        }
    }
    found
}

/// The partitions whose offsets have expired. `unused`: since when nobody has needed them, if that is so.
fn expired(offsets: &TopicOffsets, unused: Option<i64>, gone: bool, retention: Millis, now: Wall) -> Vec<i32> {
    let is_over = |since: i64, kept: Millis| Wall(since).plus(kept) <= now;
    let is_expired = |offset: &CommittedOffset| {
        let unused = unused.is_some_and(|since| match offset.expires {
            Some(expires) => expires <= now.0,
            None => is_over(since.max(offset.committed), retention),
        });
        unused || (gone && is_over(offset.committed, OFFSETS_OF_UNKNOWN_TOPIC_KEPT))
    };
    let expired = offsets.partitions.iter().filter(|(_, offset)| is_expired(offset));
    expired.map(|(partition, _)| *partition).collect()
}
