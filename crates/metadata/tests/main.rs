//! The integration tests of `metadata`, in one program, which is linked once.

mod access;
mod applied;
mod apply;
mod assignment;
mod backups;
mod beam;
mod cluster_settings;
mod encodings;
mod encodings_of_workloads;
#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;
mod growth;
mod guests;
mod images;
mod kv;
mod migrations;
mod once;
mod recovered;
mod rollouts;
mod sso;
mod story;
mod topic_settings;
