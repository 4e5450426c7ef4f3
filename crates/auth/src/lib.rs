//! Identities and what they may do: roles, ACLs, SCRAM and tokens.

mod audit;

pub use audit::{AuditEntry, AuditOutcome};
mod sealed;

pub use sealed::Sealed;
