//! Selects ACLs, to list or delete them.

use std::net::IpAddr;

use super::{Acl, AclOperation, AclPermission, PatternType, ResourceType};

/// How the name of a filter is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PatternFilter {
    /// ACLs with exactly this name, literal or prefixed.
    #[default]
    Any,
    /// ACLs that apply to the resource with this name.
    Match,
    Only(PatternType),
}

/// `None` matches everything.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AclFilter {
    pub user: Option<String>,
    pub resource_type: Option<ResourceType>,
    pub name: Option<String>,
    pub pattern: PatternFilter,
    pub operation: Option<AclOperation>,
    pub permission: Option<AclPermission>,
    pub host: Option<Option<IpAddr>>,
}

impl AclFilter {
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let same_name = || self.name.as_ref().is_none_or(|name| *name == acl.name);
        self.resource_type.is_none_or(|it| it == acl.resource_type)
            && self.operation.is_none_or(|it| it == acl.operation)
            && self.permission.is_none_or(|it| it == acl.permission)
            && self.host.is_none_or(|it| it == acl.host)
            && self.user.as_ref().is_none_or(|it| *it == acl.user)
            && match self.pattern {
                PatternFilter::Any => same_name(),
                PatternFilter::Match => self.name.as_ref().is_none_or(|name| acl.covers(name)),
                PatternFilter::Only(pattern_type) => pattern_type == acl.pattern_type && same_name(),
            }
    }
}
