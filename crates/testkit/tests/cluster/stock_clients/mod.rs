//! Stock Kafka clients and tools, while nodes are killed. `crates/testkit/clients/README.md` describes their programs.
//!
//! `make test WHAT=apache-kafka` runs the same tests against Apache Kafka, which shows that they expect what Kafka does.

mod brokers;
pub mod client;
mod codecs;
mod connect;
mod console;
mod everyday_tools;
mod migration;
mod pipeline;
mod quotas;
mod racks;
mod reassignment;
mod schema_rules;
mod share_groups;
mod streams;
mod tools;

use std::time::Duration;

/// Of each topic; the programs know it too.
const PARTITIONS: usize = 3;
/// Longer than the timeouts after which clients try again: 30 s for requests, 45 s for sessions.
const LIMIT: Duration = Duration::from_secs(120);
