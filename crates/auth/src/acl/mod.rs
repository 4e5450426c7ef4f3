//! Access control lists for Kafka clients, with the semantics of Apache Kafka (KIP-11, KIP-290).
//!
//! The discriminants of the enums are the codes of Kafka's protocol.

mod decision;
mod filter;
mod table;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::decision::{Refusal, Subject};
pub use self::filter::{AclFilter, PatternFilter};
pub use self::table::Acls;
use crate::limits::ACL_NAME_BYTES_MAX;

/// As a user or a literal name: all of them.
pub const WILDCARD: &str = "*";
/// The name of the only resource of the type `cluster`.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// Why values do not make an ACL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AclError {
    #[error("code {code} is none of {}", .known.join(", "))]
    UnknownCode { code: i8, known: &'static [&'static str] },
    #[error("a {of} name has 1 to {ACL_NAME_BYTES_MAX} bytes, and no control characters")]
    Name { of: &'static str },
    #[error("the name of the cluster resource must be {CLUSTER_NAME}")]
    ClusterName,
    #[error("the host of an ACL is one IP address or *, not a name or a network")]
    Host,
}

macro_rules! coded_enum {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:tt $text:tt,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
        #[cbor(index_only)]
        pub enum $name { $(#[n($code)] #[serde(rename = $text)] $variant = $code,)* }

        impl TryFrom<i8> for $name {
            type Error = AclError;

            fn try_from(code: i8) -> Result<$name, AclError> {
                match code {
                    $($code => Ok($name::$variant),)*
                    _ => Err(AclError::UnknownCode { code, known: &[$($text),*] }),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $($name::$variant => $text,)* })
            }
        }
    };
}

coded_enum! {
    /// What an ACL is about.
    ResourceType { Topic = 2 "topic", Group = 3 "group", Cluster = 4 "cluster", TransactionalId = 5 "transactional-id", }
}

coded_enum! {
    /// Whether an ACL has a whole name, or the beginning of names.
    PatternType { Literal = 3 "literal", Prefixed = 4 "prefixed", }
}

coded_enum! {
    /// Whether an ACL allows or denies.
    AclPermission { Deny = 2 "deny", Allow = 3 "allow", }
}

coded_enum! {
    /// What is done to a resource.
    AclOperation {
        All = 2 "all",
        Read = 3 "read",
        Write = 4 "write",
        Create = 5 "create",
        Delete = 6 "delete",
        Alter = 7 "alter",
        Describe = 8 "describe",
        ClusterAction = 9 "cluster-action",
        DescribeConfigs = 10 "describe-configs",
        AlterConfigs = 11 "alter-configs",
        IdempotentWrite = 12 "idempotent-write",
    }
}

impl ResourceType {
    /// What can be done to resources of this type.
    #[must_use]
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe],
        }
    }
}

/// One rule.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Acl {
    /// The user, or `*` for everybody who has logged in.
    #[n(0)]
    pub user: String,
    #[n(1)]
    pub resource_type: ResourceType,
    /// The name or prefix. The literal name `*` stands for all.
    #[n(2)]
    pub name: String,
    #[n(3)]
    pub pattern_type: PatternType,
    #[n(4)]
    pub operation: AclOperation,
    #[n(5)]
    pub permission: AclPermission,
    /// The client's address. Null for any.
    #[n(6)]
    pub host: Option<IpAddr>,
}

impl Acl {
    /// Whether it can be stored.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self) -> Result<(), AclError> {
        for (of, name) in [("user", &self.user), ("resource", &self.name)] {
            if name.is_empty() || name.len() > ACL_NAME_BYTES_MAX || name.contains(char::is_control) {
                return Err(AclError::Name { of });
            }
        }
        if self.resource_type == ResourceType::Cluster && self.name != CLUSTER_NAME {
            return Err(AclError::ClusterName);
        }
        Ok(())
    }

    #[must_use]
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { user, resource_type, name, pattern_type, operation, permission, host } = self;
        let prefix = if *pattern_type == PatternType::Prefixed { " prefix" } else { "" };
        write!(f, "{permission} {user} {operation} on {resource_type}{prefix} {name}")?;
        host.map_or(Ok(()), |host| write!(f, " from {host}"))
    }
}

/// Parses the host of an ACL; `None` is any.
///
/// # Errors
/// If it is neither an address nor `*`. Such an ACL would silently never match.
pub fn parse_host(text: &str) -> Result<Option<IpAddr>, AclError> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(Some(address.to_canonical())),
        Err(_) if text == WILDCARD => Ok(None),
        Err(_) => Err(AclError::Host),
    }
}
