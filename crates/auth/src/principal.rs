//! Who is calling, through the API or as a Kafka client.

use base::{StartId, Wall};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::NAME_BYTES_MAX;
use crate::{Grant, Role, TokenHash};

/// Whether clients have to log in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "lowercase")]
pub enum AccessMode {
    #[default]
    #[n(0)]
    Off,
    #[n(1)]
    Trial,
    #[n(2)]
    Enforced,
}

/// A client certificate that the TLS handshake has verified. It may have been revoked in the cluster since.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateProof {
    /// From the cluster's authority, by its SHA-256.
    Issued([u8; 32]),
    /// From the operator's own authority, with its common name.
    External { user: String, expires: Wall },
}

/// What a caller has proved. A connection keeps this, and looks up its rights in the current state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Identity {
    /// The node itself, or a user of its host whom the Unix socket admits.
    Local,
    /// Nothing. Counts until logins are enforced.
    Anonymous,
    /// A user's password. The id tells the user from a later one of the same name.
    User { name: String, id: u64 },
    /// A client certificate, by its SHA-256.
    Certificate { user: String, fingerprint: [u8; 32] },
    /// A client certificate from the operator's own authority, which names this user.
    ExternalCertificate { user: String, id: u64, expires: Wall },
    /// A token of this cluster.
    Token(TokenHash),
    /// A token of the identity provider.
    External { issuer: String, name: String, groups: Vec<String>, expires: Wall },
    /// A guest, for which the node of its VM vouches.
    Guest(StartId),
}

impl Identity {
    /// How the caller logged in, in one word.
    #[must_use]
    pub fn method(&self) -> &'static str {
        match self {
            Identity::Local => "socket",
            Identity::Anonymous => "none",
            Identity::User { .. } => "password",
            Identity::Certificate { .. } | Identity::ExternalCertificate { .. } => "certificate",
            Identity::Token(_) => "token",
            Identity::External { .. } => "sso",
            Identity::Guest(_) => "vm",
        }
    }

    /// The start of the VM, if the caller is a guest.
    #[must_use]
    pub fn guest(&self) -> Option<StartId> {
        match self {
            Identity::Guest(start) => Some(*start),
            _ => None,
        }
    }
}

/// A caller with their rights at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Principal {
    /// In the audit trail, limits and ACLs: a user's name, `token:NAME`, `sso:NAME`, `vm:NAME`, `local` or `anonymous`.
    pub name: String,
    pub identity: Identity,
    pub grants: Vec<Grant>,
}

/// The caller's roles do not allow a call.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this requires the role {needed}, but {principal} has {held}")]
pub struct MissingRole {
    needed: String,
    principal: String,
    held: String,
}

impl Principal {
    pub const LOCAL: &str = "local";
    pub const ANONYMOUS: &str = "anonymous";

    /// The user of the node's host, who may do everything.
    #[must_use]
    pub fn local() -> Principal {
        Principal { name: Self::LOCAL.into(), identity: Identity::Local, grants: vec![Grant::everywhere(Role::Admin)] }
    }

    /// The caller of a public operation, who has no role.
    #[must_use]
    pub fn nobody() -> Principal {
        Principal { name: Self::ANONYMOUS.into(), identity: Identity::Anonymous, grants: Vec::new() }
    }

    /// Whether they have `role` for `name`, and therefore for all names that begin with it.
    #[must_use]
    pub fn may(&self, role: Role, name: &str) -> bool {
        self.grants.iter().any(|grant| grant.allows(role, name))
    }

    /// Whether they have `role` for everything.
    #[must_use]
    pub fn may_everywhere(&self, role: Role) -> bool {
        self.may(role, "")
    }

    /// Whether they have `role` for any name at all.
    #[must_use]
    pub fn may_somewhere(&self, role: Role) -> bool {
        self.grants.iter().any(|grant| grant.role >= role)
    }

    /// Demands `role` for `name`; for everything if that is empty.
    ///
    /// # Errors
    /// If the principal lacks it.
    pub fn require(&self, role: Role, name: &str) -> Result<(), MissingRole> {
        if self.may(role, name) {
            return Ok(());
        }
        Err(match name {
            "" => self.lacks(&format!("{role} for everything")),
            _ => self.lacks(&format!("{role} for {:?}", name.chars().take(256).collect::<String>())),
        })
    }

    /// The error for a call that takes the role `needed`.
    #[must_use]
    pub fn lacks(&self, needed: &str) -> MissingRole {
        let held: Vec<String> = self.grants.iter().map(Grant::to_string).collect();
        let held = if held.is_empty() { "no role".to_owned() } else { format!("only {}", held.join(", ")) };
        MissingRole { needed: needed.to_owned(), principal: self.name.clone(), held }
    }

    /// Whether lists show them `name`.
    #[must_use]
    pub fn sees(&self, name: &str) -> bool {
        self.may(Role::Viewer, name)
    }
}

/// Why a user or an API token cannot have a name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    #[error("a name has 1 to {NAME_BYTES_MAX} characters")]
    Length,
    #[error("the name {0:?} must begin with a letter or digit, and may also contain . _ - @ + = ,")]
    Characters(String),
    #[error("the name {0} is reserved: choose another")]
    Reserved(String),
}

/// Checks the name of a user or an API token. It has no colon, so no user can pose as `token:ci` or `sso:ann`.
///
/// # Errors
/// What is wrong with it.
pub fn check_name(name: &str) -> Result<(), NameError> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(NameError::Length);
    }
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-@+=,".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(allowed) {
        return Err(NameError::Characters(name.to_owned()));
    }
    if [Principal::LOCAL, Principal::ANONYMOUS].iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
        return Err(NameError::Reserved(name.to_owned()));
    }
    Ok(())
}
