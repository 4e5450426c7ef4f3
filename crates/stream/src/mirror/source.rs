//! What a link learns from its source, without the types of Kafka's protocol.

use std::collections::BTreeMap;

use base::TopicId;
use bytes::Bytes;

/// The source did not answer, or refused. The text is the same for as long as the cause is.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SourceError(pub String);

pub type SourceResult<T> = Result<T, SourceError>;

#[derive(Clone, Debug, Default)]
pub struct SourceCluster {
    pub id: String,
    /// Kafka's internal topics are left out.
    pub topics: BTreeMap<String, SourceTopic>,
}

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub id: TopicId,
    /// They are in the order of their numbers.
    pub partitions: Vec<SourcePartition>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourcePartition {
    pub topic: String,
    pub topic_id: TopicId,
    pub number: i32,
    /// It is -1 if there is none.
    pub leader: i32,
    pub epoch: i32,
}

/// A setting that is in force for a topic.
#[derive(Clone, Debug)]
pub struct SourceSetting {
    pub key: String,
    pub value: String,
    /// The topic does not inherit it from the brokers.
    pub is_own: bool,
}

#[derive(Clone, Debug)]
pub struct SourceGroup {
    pub name: String,
    /// It is `None` if no broker has listed the group.
    pub coordinator: Option<i32>,
    pub has_members: bool,
    pub is_share_group: bool,
}

/// This is the last leader epoch in a log that is not above the one asked for, and the offset at which it ends.
#[derive(Clone, Copy, Debug)]
pub struct EpochEnd {
    pub epoch: i32,
    pub offset: i64,
}

/// A group's committed offset, or the first one that a share group has not finished.
#[derive(Clone, Debug)]
pub struct Position {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// One partition's part of a fetch of committed records.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub start: i64,
    pub stable: i64,
    pub end: i64,
    /// The source has said that it lacks the offset. A low `end` alone may be that of a new leader that is still catching up.
    pub is_out_of_range: bool,
    /// The source cannot read its batch at the offset. The other fields mean nothing then.
    pub is_damaged: bool,
    /// The last batch may be cut off.
    pub records: Bytes,
    /// Each aborted transaction has its first offset and its producer here.
    pub aborted: Vec<(i64, i64)>,
}
