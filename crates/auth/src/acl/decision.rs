//! Decides what a Kafka client may do, by its roles and the ACLs.

use std::net::IpAddr;

use minicbor::{Decode, Encode};

use super::AclOperation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write};
use super::AclPermission::{Allow, Deny};
use super::{Acl, AclOperation, Acls, ResourceType, WILDCARD};
use crate::{Grant, Role};

/// A client that has logged in, with all that a decision depends on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Subject {
    #[n(0)]
    pub user: String,
    #[n(1)]
    pub grants: Vec<Grant>,
    #[n(2)]
    pub host: IpAddr,
}

/// Why something is not allowed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    DeniedBy(Acl),
    /// No ACL allows it. This role would.
    Missing(Role),
    /// No ACL can allow it.
    AdminsOnly,
}

impl Subject {
    /// An admin of everything, to whom no ACL applies.
    #[must_use]
    pub fn is_super_user(&self) -> bool {
        self.grants.iter().any(|grant| grant.allows(Role::Admin, ""))
    }
}

impl Acl {
    /// Allowing an operation also allows describing what it applies to. Denying implies nothing.
    fn applies(&self, subject: &Subject, operation: AclOperation, resource_type: ResourceType) -> bool {
        let implied = matches!(
            (self.permission, self.operation, operation),
            (_, All, _) | (Allow, Read | Write | Delete | Alter, Describe) | (Allow, AlterConfigs, DescribeConfigs)
        );
        self.resource_type == resource_type
            && (implied || self.operation == operation)
            && self.host.is_none_or(|host| host == subject.host)
    }
}

impl Acls {
    /// Whether `subject` may do this to a resource. The prefixes of roles are compared with `scope`.
    ///
    /// # Errors
    /// The rule that denies it, or what is missing.
    pub fn decide(
        &self,
        subject: &Subject,
        operation: AclOperation,
        (resource_type, name): (ResourceType, &str),
        scope: &str,
    ) -> Result<(), Refusal> {
        if subject.is_super_user() {
            return Ok(());
        }
        let role = match (resource_type, operation) {
            (_, Read | Describe | DescribeConfigs) => Role::Viewer,
            (ResourceType::Cluster, _) if operation != IdempotentWrite => Role::Admin,
            _ => Role::Operator,
        };
        let mut allowed = subject.grants.iter().any(|grant| grant.allows(role, scope));
        for acl in self.covering(&subject.user, name).filter(|acl| acl.applies(subject, operation, resource_type)) {
            match acl.permission {
                Deny => return Err(Refusal::DeniedBy(acl.clone())),
                Allow => allowed = true,
            }
        }
        if allowed { Ok(()) } else { Err(Refusal::Missing(role)) }
    }

    /// Whether a role or an ACL allows `subject` to write to any topic at all (KIP-679).
    #[must_use]
    pub fn writes_somewhere(&self, subject: &Subject) -> bool {
        let mut acls = self.of_user(&subject.user).chain(self.of_user(WILDCARD));
        subject.grants.iter().any(|grant| grant.role >= Role::Operator)
            || acls.any(|acl| acl.permission == Allow && acl.applies(subject, Write, ResourceType::Topic))
    }
}
