//! Groups of the newer protocol (KIP-848), in which the coordinator itself assigns the partitions. Names are Kafka's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::acl::Subject;
use base::TopicId;
use imbl::{OrdMap, OrdSet};
use minicbor::{Decode, Encode};

use super::{RECORD_BYTES, text_size};
use crate::Protocol;

/// Partitions by the id of their topic. No set is empty.
pub type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;

/// A group of this kind. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerGroup {
    /// Rises whenever the target assignment is to be made anew.
    pub epoch: i32,
    /// The group epoch of which the target assignment is.
    pub assignment_epoch: i32,
    /// Of the topics as they were when the target assignment was made.
    pub topics_hash: u64,
    /// When its last member left, in milliseconds since 1970.
    pub since: i64,
    members: OrdMap<String, Arc<ConsumerMember>>,
    /// Partitions that a member has, or has not given up yet. Nobody else may get them.
    taken: OrdSet<(TopicId, i32)>,
    size: usize,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ConsumerMember {
    #[n(0)]
    pub metadata: MemberMetadata,
    /// What it is to have in the end.
    #[n(1)]
    pub target: Assignment,
    #[n(2)]
    pub current: CurrentAssignment,
}

/// What a member says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct MemberMetadata {
    #[n(0)]
    pub instance_id: Option<String>,
    #[n(1)]
    pub rack_id: Option<String>,
    #[n(2)]
    pub client_id: String,
    #[n(3)]
    pub client_host: String,
    #[n(4)]
    pub rebalance_timeout_ms: i32,
    #[n(5)]
    pub subscribed_topic_names: BTreeSet<String>,
    /// Empty: none.
    #[n(6)]
    pub subscribed_topic_regex: String,
    #[n(7)]
    pub server_assignor: Option<String>,
    /// It uses the classic protocol, until the whole group is moved.
    #[n(8)]
    pub classic: Option<ClassicMember>,
    /// Who it is, if it has a pattern and a login: the pattern matches only topics that it may describe.
    #[n(9)]
    pub subject: Option<Subject>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ClassicMember {
    #[n(0)]
    pub session_timeout_ms: i32,
    /// The preferred one first.
    #[n(1)]
    pub protocols: Vec<Protocol>,
}

/// How far a member is on the way to its target.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct CurrentAssignment {
    /// [`STATIC_MEMBER_AWAY`] for a static member that will be back.
    #[n(0)]
    pub member_epoch: i32,
    /// The one before, which the member still has if an answer was lost.
    #[n(1)]
    pub previous_member_epoch: i32,
    #[n(2)]
    pub assigned: Assignment,
    /// What it has been told to give up, and has not confirmed yet.
    #[n(3)]
    pub pending_revocation: Assignment,
}

/// Member epoch with which a member leaves for good.
pub const LEAVE_GROUP: i32 = -1;
/// Member epoch with which a static member leaves, to be back within its session timeout.
pub const STATIC_MEMBER_AWAY: i32 = -2;

/// What is different in a group from now on. Also the whole group, as seen from an empty one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ConsumerGroupChanges {
    #[n(0)]
    pub epoch: i32,
    #[n(1)]
    pub assignment_epoch: i32,
    #[n(2)]
    pub topics_hash: u64,
    #[n(3)]
    pub since: i64,
    /// Removed before anything is added.
    #[n(4)]
    pub removed: BTreeSet<String>,
    #[n(5)]
    pub members: BTreeMap<String, MemberChanges>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct MemberChanges {
    #[n(0)]
    pub metadata: Option<MemberMetadata>,
    #[n(1)]
    pub target: Option<Assignment>,
    #[n(2)]
    pub current: Option<CurrentAssignment>,
}

impl ConsumerMember {
    fn size(&self) -> usize {
        let CurrentAssignment { assigned, pending_revocation, .. } = &self.current;
        let assignments = [&self.target, assigned, pending_revocation].map(assignment_size);
        self.metadata.size() + assignments.into_iter().sum::<usize>() + RECORD_BYTES
    }
}

impl MemberMetadata {
    pub(crate) fn size(&self) -> usize {
        let options = [&self.instance_id, &self.rack_id, &self.server_assignor].map(|text| text_size(text.as_ref()));
        let texts = self.client_id.len() + self.client_host.len() + self.subscribed_topic_regex.len();
        let names = self.subscribed_topic_names.iter().map(|name| name.len() + TEXT_BYTES);
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols = protocols.map(|protocol| protocol.name.len() + protocol.metadata.len() + TEXT_BYTES);
        let subject = self.subject.iter().flat_map(|it| it.grants.iter().map(|grant| &grant.prefix).chain([&it.user]));
        let subject = subject.map(|text| text.len() + TEXT_BYTES);
        names.chain(protocols).chain(options).chain(subject).sum::<usize>() + texts
    }
}

/// What a text in a set counts for besides its length.
const TEXT_BYTES: usize = 24;

fn assignment_size(assignment: &Assignment) -> usize {
    assignment.values().map(|partitions| size_of::<TopicId>() + partitions.len() * size_of::<i32>()).sum()
}

impl CurrentAssignment {
    /// All that nobody else may get.
    fn partitions(&self) -> impl Iterator<Item = (TopicId, i32)> {
        let topics = self.assigned.iter().chain(&self.pending_revocation);
        topics.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
    }
}

impl ConsumerGroup {
    pub(crate) fn new(epoch: i32) -> ConsumerGroup {
        ConsumerGroup { epoch, assignment_epoch: epoch, ..ConsumerGroup::default() }
    }

    #[must_use]
    pub fn members(&self) -> &OrdMap<String, Arc<ConsumerMember>> {
        &self.members
    }

    #[must_use]
    pub fn member(&self, id: &str) -> Option<&ConsumerMember> {
        self.members.get(id).map(Arc::as_ref)
    }

    /// Whether no member has this partition.
    #[must_use]
    pub fn is_free(&self, topic: TopicId, partition: i32) -> bool {
        !self.taken.contains(&(topic, partition))
    }

    /// About what it takes in memory and in the log.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size + RECORD_BYTES
    }

    pub(crate) fn apply(&mut self, changes: ConsumerGroupChanges) {
        let ConsumerGroupChanges { epoch, assignment_epoch, topics_hash, since, removed, members } = changes;
        (self.epoch, self.assignment_epoch, self.topics_hash, self.since) =
            (epoch, assignment_epoch, topics_hash, since);
        for id in &removed {
            self.remove(id);
        }
        // One member may get what another one gives up.
        for (id, _) in members.iter().filter(|(_, change)| change.current.is_some()) {
            self.change(id, MemberChanges { current: Some(CurrentAssignment::default()), ..MemberChanges::default() });
        }
        for (id, change) in members {
            self.change(&id, change);
        }
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if let Some(member) = self.members.remove(id) {
            self.size -= id.len() + member.size();
            self.release(&member.current);
        }
    }

    pub(crate) fn change(&mut self, id: &str, change: MemberChanges) {
        let MemberChanges { metadata, target, current } = change;
        let known = self.members.remove(id);
        self.size -= known.as_ref().map_or(0, |known| id.len() + known.size());
        let mut member = known.unwrap_or_default();
        let changed = Arc::make_mut(&mut member);
        if let Some(metadata) = metadata {
            changed.metadata = metadata;
        }
        if let Some(target) = target {
            changed.target = target;
        }
        if let Some(current) = current {
            self.release(&changed.current);
            for partition in current.partitions() {
                let added = self.taken.insert(partition);
                debug_assert!(added.is_none(), "{partition:?} has two owners");
            }
            changed.current = current;
        }
        self.size += id.len() + member.size();
        self.members.insert(id.to_owned(), member);
    }

    fn release(&mut self, current: &CurrentAssignment) {
        for partition in current.partitions() {
            self.taken.remove(&partition);
        }
    }

    pub(crate) fn snapshot(&self) -> ConsumerGroupChanges {
        // `taken` and `size` are derived from the members.
        let ConsumerGroup { epoch, assignment_epoch, topics_hash, since, members, taken: _, size: _ } = self;
        let members = members.iter().map(|(id, member)| {
            let ConsumerMember { metadata, target, current } = member.as_ref().clone();
            (id.clone(), MemberChanges { metadata: Some(metadata), target: Some(target), current: Some(current) })
        });
        ConsumerGroupChanges {
            epoch: *epoch,
            assignment_epoch: *assignment_epoch,
            topics_hash: *topics_hash,
            since: *since,
            removed: BTreeSet::new(),
            members: members.collect(),
        }
    }
}
