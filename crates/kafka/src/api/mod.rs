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
pub(crate) mod transactions;

/// Each name once, in order: by repeating one, a short request could ask for a response of any size.
fn distinct<T: Ord + Clone>(mut names: Vec<T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}
