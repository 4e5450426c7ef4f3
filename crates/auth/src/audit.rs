//! Entries of the audit trail: who did what, from where, and how it ended.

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
    /// The caller's address. Null for the Unix socket.
    pub from: Option<IpAddr>,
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
            from: from.map(|address| address.to_canonical()),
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
