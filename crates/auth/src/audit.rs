//! Entries of the audit trail: who did what, from where, and how it ended.

mod queue;

pub use queue::AuditQueue;

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    /// The change was made.
    #[default]
    Ok,
    /// The caller had no valid login, or lacked the right.
    Refused,
    /// It was allowed, but ended with an error.
    Failed,
    /// It was allowed, and may or may not have taken effect: the caller left, or a deadline passed.
    Unknown,
}

/// One change or refusal. It holds names, never a secret, a value or the contents of a record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// Who asked. Null if the caller could not be identified.
    pub who: Option<String>,
    /// The caller's IP address, or `unix:UID` for the Unix socket.
    pub from: Option<String>,
    /// `rest`, `browser`, `kafka` or `schema-registry`.
    pub interface: String,
    /// An operation such as `vm.create`, or a Kafka request such as `CreateTopics`.
    pub action: String,
    /// The names of the objects that it is about.
    pub objects: Vec<String>,
    /// How it ended.
    pub outcome: AuditOutcome,
    /// Why it was refused, or the code of its error.
    pub reason: Option<String>,
}

impl AuditEntry {
    /// A change that was made.
    pub fn new(interface: &str, action: impl Into<String>, who: Option<&str>, from: Option<IpAddr>) -> AuditEntry {
        AuditEntry {
            who: who.map(str::to_owned),
            from: from.map(|address| address.to_canonical().to_string()),
            interface: interface.to_owned(),
            action: action.into(),
            ..AuditEntry::default()
        }
    }

    /// Adds the name of an object.
    #[must_use]
    pub fn object(mut self, name: impl Into<String>) -> AuditEntry {
        self.objects.push(name.into());
        self
    }

    /// The login was not accepted, or a right was missing: `reason` says which.
    #[must_use]
    pub fn refused(self, reason: impl Into<String>) -> AuditEntry {
        AuditEntry { outcome: AuditOutcome::Refused, reason: Some(reason.into()), ..self }
    }

    /// It ended with an error. Pass the code only, because messages may quote values.
    #[must_use]
    pub fn failed(self, code: impl Into<String>) -> AuditEntry {
        AuditEntry { outcome: AuditOutcome::Failed, reason: Some(code.into()), ..self }
    }

    /// It ended with an error after which the change may have been made nevertheless.
    #[must_use]
    pub fn unknown(self, code: impl Into<String>) -> AuditEntry {
        AuditEntry { outcome: AuditOutcome::Unknown, reason: Some(code.into()), ..self }
    }
}

/// A record of the topic `muster.audit`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// When the request ended, in milliseconds since 1970.
    pub time_ms: i64,
    /// The node that received it.
    pub node: String,
    #[serde(flatten)]
    pub entry: AuditEntry,
    /// How many such requests the record stands for.
    pub count: u64,
}

/// The partitions of the topic. Each has its own size limit, so that frequent entries cannot push out rare ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditPartition {
    Changes = 0,
    /// Also failures, and whatever callers without a login can cause.
    Refusals = 1,
    /// What programs do all the time: writing keys and records, holding locks, logging in.
    Data = 2,
}

impl AuditPartition {
    /// In the order of their numbers.
    pub const ALL: [AuditPartition; 3] = [AuditPartition::Changes, AuditPartition::Refusals, AuditPartition::Data];

    /// Where an entry belongs. `data`: whether its action is one of [`AuditPartition::Data`].
    #[must_use]
    pub fn of(entry: &AuditEntry, data: bool) -> AuditPartition {
        match entry.outcome {
            AuditOutcome::Refused | AuditOutcome::Failed => AuditPartition::Refusals,
            AuditOutcome::Unknown if entry.who.is_none() => AuditPartition::Refusals,
            _ if data => AuditPartition::Data,
            _ => AuditPartition::Changes,
        }
    }
}
