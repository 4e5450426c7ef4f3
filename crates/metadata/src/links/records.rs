//! What is stored of a link, and the changes to it.

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Acl;
use auth::scram::ScramMechanism;
use base::TopicId;
use minicbor::{Decode, Encode};

use crate::{HISTORY_TOPIC, OFFSETS_TOPIC, OwnTopic};

/// How a link reaches its source, and what it copies.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct LinkSpec {
    /// Each is `HOST:PORT`.
    #[n(0)]
    pub brokers: Vec<String>,
    /// Each is a name, or a prefix and `*`. An empty list selects all.
    #[n(1)]
    pub topics: Vec<String>,
    #[n(2)]
    pub excluded: Vec<String>,
    #[n(3)]
    pub tls: bool,
    #[n(4)]
    pub ca_secret: Option<String>,
    #[n(5)]
    pub certificate_secret: Option<String>,
    #[n(6)]
    pub login: Option<LinkLogin>,
    #[n(7)]
    pub without_acls: bool,
    #[n(8)]
    pub registry: Option<String>,
    #[n(9)]
    pub registry_secret: Option<String>,
    /// It is `Some(true)` if certificates may name their host only in the common name. Since cluster version 6.
    #[n(10)]
    pub classic_certificates: Option<bool>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LinkLogin {
    #[n(0)]
    pub user: String,
    #[n(1)]
    pub password_secret: String,
    /// `None` is SASL/PLAIN.
    #[n(2)]
    pub scram: Option<ScramMechanism>,
}

impl LinkSpec {
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let password = self.login.iter().map(|login| &login.password_secret);
        password.chain(&self.ca_secret).chain(&self.certificate_secret).chain(&self.registry_secret).map(String::as_str)
    }

    /// Whether the link takes up a topic of this name. The topics that a muster writes itself are never copied.
    #[must_use]
    pub fn selects(&self, topic: &str) -> bool {
        let matches =
            |pattern: &String| pattern.strip_suffix('*').map_or(pattern == topic, |prefix| topic.starts_with(prefix));
        let is_own = OwnTopic::of(topic).is_some() || [HISTORY_TOPIC, OFFSETS_TOPIC].contains(&topic);
        !is_own && (self.topics.is_empty() || self.topics.iter().any(matches)) && !self.excluded.iter().any(matches)
    }

    /// The topics that are selected by their whole names.
    pub fn named_topics(&self) -> impl Iterator<Item = &String> {
        self.topics.iter().filter(|name| !name.ends_with('*') && self.selects(name))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum LinkPhase {
    #[default]
    #[n(0)]
    Following,
    /// A promotion was asked for. The link goes on to `Promoting` if the copy is complete soon, and otherwise back.
    #[n(1)]
    Draining,
    /// The partitions are being promoted, each in its own log. There is no way back.
    #[n(2)]
    Promoting,
    #[n(3)]
    Promoted,
}

impl LinkPhase {
    #[must_use]
    pub fn copies(self) -> bool {
        matches!(self, LinkPhase::Following | LinkPhase::Draining)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct LinkRecord {
    /// The index of the entry that last changed `spec`, or began `Promoting`. It fences the steps of workers.
    #[n(0)]
    pub revision: u64,
    #[n(1)]
    pub spec: LinkSpec,
    /// The source's cluster id.
    #[n(2)]
    pub source: String,
    #[n(3)]
    pub phase: LinkPhase,
    /// These topics refuse producers.
    #[n(4)]
    pub topics: BTreeMap<String, LinkedTopic>,
    /// The link has added these, and removes them when the source does.
    #[n(5)]
    pub acls: BTreeSet<Acl>,
    /// These keep something from being copied at present.
    #[n(6)]
    pub obstacles: Vec<String>,
    /// The last promotion was given up for these reasons.
    #[n(7)]
    pub refusals: Vec<String>,
    /// The link last missed records at this time.
    #[n(8)]
    pub missed_at: Option<base::Wall>,
    /// The link has taken up the topics that the source had, so any further one is new there. Since cluster version 6.
    #[n(9)]
    pub has_listed: Option<bool>,
}

impl LinkRecord {
    /// The reasons why topics have stopped.
    pub fn stops(&self) -> impl Iterator<Item = String> {
        self.topics.iter().filter_map(|(name, topic)| {
            let advice = "save any records that the source lacks, then delete it here to copy it again";
            Some(format!("topic {name} has stopped: {}; {advice}", topic.stopped.as_ref()?))
        })
    }

    pub fn problems(&self) -> impl Iterator<Item = String> {
        self.stops().chain(self.obstacles.iter().cloned())
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LinkedTopic {
    #[n(0)]
    pub source_id: TopicId,
    /// The copy differs from the source for this reason, and does not continue.
    #[n(1)]
    pub stopped: Option<String>,
    /// This describes the last records that the source deleted before they were copied.
    #[n(2)]
    pub missed: Option<String>,
    /// This many partitions may have had records before the link. Since cluster version 6.
    #[n(3)]
    pub older_partitions: Option<u32>,
}

impl LinkedTopic {
    /// Whether the source has made this partition while the link followed it.
    #[must_use]
    pub fn is_followed_from_birth(&self, partition: u32) -> bool {
        self.older_partitions.is_some_and(|older| partition >= older)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum LinkChange {
    /// The text is the source's cluster id.
    #[n(0)]
    Create(#[n(0)] Box<LinkSpec>, #[n(1)] String),
    #[n(1)]
    Update(#[n(0)] Box<LinkSpec>, #[n(1)] String),
    #[n(2)]
    Promote {
        #[n(0)]
        force: bool,
    },
    #[n(3)]
    Delete,
    /// A worker of this revision has made progress.
    #[n(4)]
    Step(#[n(0)] u64, #[n(1)] LinkStep),
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum LinkStep {
    /// Creates, grows or configures a linked topic.
    #[n(0)]
    Topic(#[n(0)] Box<TopicCopy>),
    #[n(1)]
    AddAcls(#[n(0)] Vec<Acl>),
    #[n(2)]
    RemoveAcls(#[n(0)] Vec<Acl>),
    /// See [`LinkedTopic::stopped`].
    #[n(3)]
    Stop(#[n(0)] base::GroupId, #[n(1)] String),
    /// The source has deleted the offsets from the first number to before the second.
    #[n(4)]
    Missed(#[n(0)] base::GroupId, #[n(1)] i64, #[n(2)] i64),
    #[n(5)]
    Obstacles(#[n(0)] Vec<String>),
    /// Ends `Draining` without a promotion.
    #[n(6)]
    Refuse(#[n(0)] Vec<String>),
    /// Ends `Draining`. The copy was complete while the link's partitions had this [digest](crate::Metadata::mirrors_digest).
    #[n(7)]
    Drained(#[n(0)] u64),
    #[n(8)]
    Promoted,
    /// See [`LinkRecord::has_listed`].
    #[n(9)]
    Listed,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TopicCopy {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub source_id: TopicId,
    #[n(2)]
    pub partitions: u32,
    #[n(3)]
    pub replication_factor: Option<u16>,
    /// The leader epochs of new partitions begin here.
    #[n(4)]
    pub epoch_base: u32,
    /// `None` is the default.
    #[n(5)]
    pub settings: Vec<(String, Option<String>)>,
    /// Adds to what the topic has. Since cluster version 6.
    #[n(6)]
    pub lost_positions: Option<crate::LostPositions>,
}
