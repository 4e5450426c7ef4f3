//! One file per kind of request: from the decoded request to the answer.

pub(crate) mod admin;
pub(crate) mod alter_configs;
pub(crate) mod api_versions;
pub(crate) mod client_quotas;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_records;
pub(crate) mod delete_topics;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_producers;
pub(crate) mod describe_topic_partitions;
pub(crate) mod fetch;
pub(crate) mod groups;
pub(crate) mod init_producer_id;
mod internal_topics;
pub(crate) mod list_offsets;
pub(crate) mod list_offsets_v0;
pub(crate) mod metadata;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod share;
pub(crate) mod transactions;

use std::collections::HashSet;
use std::hash::Hash;

use itertools::Itertools;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use self::create_topics::Failure;

/// Each name once, in order: by repeating one, a short request could ask for a response of any size.
fn distinct<T: Eq + Hash + Clone>(names: Vec<T>) -> Vec<T> {
    names.into_iter().unique().collect()
}

/// The names that occur more than once.
fn repeated<T: Eq + Hash>(names: impl Iterator<Item = T>) -> HashSet<T> {
    names.duplicates().collect()
}

fn invalid_request(message: impl Into<String>) -> Failure {
    (ResponseError::InvalidRequest, message.into())
}

/// The error code, 0 for none, and the reason.
fn code_and_message(result: Result<(), Failure>) -> (i16, Option<StrBytes>) {
    result.map_or_else(|(error, message)| (error.code(), Some(message.into())), |()| (0, None))
}
