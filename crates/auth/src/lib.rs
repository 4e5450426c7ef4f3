//! Identities and what they may do: roles, ACLs, SCRAM and tokens.
//!
//! The API and Kafka share all of it. Invariants: time and random bytes are handed in, and no `Debug` shows a secret.

pub mod acl;
mod anonymous;
mod audit;
pub mod limits;
mod principal;
mod role;
pub mod scram;
pub mod sso;
mod throttle;
mod token;

pub use anonymous::{AnonymousClient, AnonymousClients, AnonymousConnection};
mod sealed;

pub use audit::{AuditEntry, AuditOutcome, AuditPartition, AuditQueue, AuditRecord};
pub use principal::{AccessMode, CertificateProof, Identity, MissingRole, NameError, Principal, check_name};
pub use role::{Grant, GrantError, Role};
pub use sealed::Sealed;
pub use throttle::{Throttle, network_of};
pub use token::{TOKEN_PREFIX, TokenHash, token_text};
