//! The port through which links read their sources.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use auth::acl::Acl;
use metadata::links::LinkSpec;
use stream::mirror::source::{
    EpochEnd, Fetched, Position, SourceCluster, SourceGroup, SourcePartition, SourceResult, SourceSetting,
};

pub trait Sources: Send + Sync {
    /// The first request opens the connections.
    fn open(&self, spec: &LinkSpec) -> Arc<dyn Source>;
}

/// A cluster that speaks Kafka's protocol. The partitions of one call have the same leader, and the results are in their order.
#[async_trait]
pub trait Source: Send + Sync {
    /// Describes these topics, or all. The other calls use the brokers that this has found.
    async fn describe(&self, topics: Option<&[String]>) -> SourceResult<SourceCluster>;
    async fn settings(&self, topics: &[String]) -> SourceResult<BTreeMap<String, SourceResult<Vec<SourceSetting>>>>;
    /// Without that, [`Source::groups`] leaves groups out, and reports no error.
    async fn has_all_coordinators(&self) -> SourceResult<bool>;
    /// Returns the answer of each broker.
    async fn groups(&self) -> Vec<SourceResult<Vec<SourceGroup>>>;
    /// With `stable`, it fails while a transaction is about to change one.
    async fn positions(&self, group: &SourceGroup, stable: bool) -> SourceResult<Vec<Position>>;
    /// The same for those of many groups that the source can tell at once, by their names. The others are left out.
    async fn positions_in_bulk(&self, groups: &[&SourceGroup], stable: bool) -> BTreeMap<String, Vec<Position>>;
    /// The groups that have settings, as far as the source tells.
    async fn configured_groups(&self) -> SourceResult<Vec<String>>;
    /// The settings that a share group has of its own. It is `None` if the link's user may not see them.
    async fn group_settings(&self, group: &str) -> SourceResult<Option<BTreeMap<String, String>>>;
    /// A source without an authorizer returns `None`.
    async fn acls(&self) -> SourceResult<Option<Vec<SourceResult<Acl>>>>;
    /// Waits a moment if there are no records. A throttled fetch has no results at all. The first fetch from a broker after
    /// its restart fails, so that the caller compares the logs again.
    async fn fetch(
        &self,
        wanted: &[(SourcePartition, i64)],
        bytes_max: i32,
    ) -> SourceResult<Vec<SourceResult<Fetched>>>;
    /// Returns the high watermarks.
    async fn ends(&self, partitions: &[SourcePartition]) -> SourceResult<Vec<SourceResult<i64>>>;
    /// Returns the offset at which the records up to `epoch` end in the leader's log.
    async fn epoch_end(&self, partition: &SourcePartition, epoch: i32) -> SourceResult<EpochEnd>;
    /// Names the oldest one.
    async fn open_transaction(&self, partition: &SourcePartition) -> Option<String>;
    /// Imports what this cluster's schema registry lacks of the source's. What takes a request for each subject is read in turns,
    /// unless it must not be older than `age_max`. Returns notes on what cannot be copied.
    async fn copy_schemas(&self, say: &SourceSay, age_max: Option<base::Millis>) -> SourceResult<Vec<String>>;
}

/// The subjects whose deletions and settings follow the source. The others only get what they lack, because an application that
/// has moved here may use them.
#[derive(Debug, PartialEq, Eq)]
pub enum SourceSay {
    Everywhere,
    /// In the subjects of the keys and values of these topics.
    Topics(BTreeSet<String>),
}

impl SourceSay {
    /// `None` stands for the global settings.
    #[must_use]
    pub fn covers(&self, subject: Option<&str>) -> bool {
        let SourceSay::Topics(topics) = self else { return true };
        let topic = subject.and_then(|name| name.strip_suffix("-key").or(name.strip_suffix("-value")));
        topic.is_some_and(|topic| topics.contains(topic))
    }
}
