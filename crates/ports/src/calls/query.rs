//! Calls to the node that runs a query or keeps a topic's files.

use auth::Grant;
use base::{NodeId, hash64};
use metadata::{Metadata, NodeLifecycle, TopicRecord};
use minicbor::{Decode, Encode};
use query_protocol::parts::Kind;
use stream::topic::{QUERY_COLUMNS, QUERY_INDEX};

use crate::HostCall;

/// Runs a job with a caller's rights. Each answer is a [`query_protocol::Output`] in JSON.
#[derive(Clone, Encode, Decode)]
pub struct RunQuery {
    /// A [`query_protocol::Job`] in JSON.
    #[n(0)]
    pub job: String,
    #[n(1)]
    pub user: String,
    #[n(2)]
    pub grants: Vec<Grant>,
    #[n(3)]
    pub time_ms: u64,
}

impl HostCall for RunQuery {
    const SERVICE: &'static str = "query";
    type Answer = String;
}

/// Asks a topic's [`keeper`] how far its files are.
#[derive(Encode, Decode)]
pub struct GetQueryFiles(#[n(0)] pub String);

impl HostCall for GetQueryFiles {
    const SERVICE: &'static str = "query-files";
    type Answer = Vec<QueryFiles>;
}

/// The columns or the text index of a topic.
#[derive(Default, Debug, Encode, Decode, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct QueryFiles {
    /// `columns` or `index`.
    #[n(0)]
    pub kind: String,
    /// The node that keeps them.
    #[n(1)]
    pub node: String,
    #[n(2)]
    pub parts: u64,
    #[n(3)]
    pub bytes: u64,
    /// How many offsets the files cover.
    #[n(4)]
    pub covered: u64,
    /// How many offsets a query reads from the log instead.
    #[n(5)]
    pub behind: u64,
    /// Why the last part could not be made.
    #[n(6)]
    pub problem: Option<String>,
}

/// The files that a topic's settings ask for.
pub fn wanted_kinds(topic: &TopicRecord) -> impl Iterator<Item = Kind> {
    let is_on =
        |wanted| topic.config.iter().any(|(key, value)| key == wanted && value.trim().eq_ignore_ascii_case("true"));
    [(Kind::Columns, QUERY_COLUMNS), (Kind::Index, QUERY_INDEX)]
        .into_iter()
        .filter(move |(_, key)| is_on(*key))
        .map(|(kind, _)| kind)
}

/// The node that keeps these files: one with a replica of the first partition, by rendezvous hashing.
///
/// A node that is drained or down for a short time stays the keeper, because another would have to build everything again.
#[must_use]
pub fn keeper(metadata: &Metadata, topic: &TopicRecord) -> Option<NodeId> {
    wanted_kinds(topic).next()?;
    let first = metadata.partitions.get(topic.partitions.first()?)?;
    let stays = |node: &NodeId| {
        metadata
            .nodes
            .get(node)
            .is_some_and(|it| matches!(it.lifecycle, NodeLifecycle::Active | NodeLifecycle::Draining))
    };
    first.replicas.iter().map(|replica| replica.node).filter(stays).max_by_key(|node| hash64(&[first.group.0, node.0]))
}

/// The system tables, each with the operation that lists it. A table's name is also the field of the output that holds the rows.
pub const SYSTEM_TABLES: [(&str, &str); 8] = [
    ("apps", "app.list"),
    ("groups", "group.lag"),
    ("jobs", "job.list"),
    ("keys", "kv.list"),
    ("nodes", "node.list"),
    ("topics", "topic.list"),
    ("vms", "vm.list"),
    ("volumes", "volume.list"),
];

pub fn system_table_names() -> impl Iterator<Item = &'static str> {
    SYSTEM_TABLES.into_iter().map(|(table, _)| table)
}
