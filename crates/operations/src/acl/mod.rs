//! ACLs of Kafka clients.

mod add;
pub(crate) mod declared;
mod list;
mod remove;

use auth::acl::{Acl, AclOperation, AclPermission, CLUSTER_NAME, PatternType, ResourceType, WILDCARD, parse_host};
use ports::Ports;
use rpc::{Column, Human, OpError, Operation};
use schemars::JsonSchema;
use serde::de::IntoDeserializer;
use serde::{Deserialize, Serialize};

pub(crate) fn operations() -> [Operation<Ports>; 3] {
    [add::operation(), list::operation(), remove::operation()]
}

/// ACLs of one user: one for each resource and operation.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Rules {
    /// A user, `sso:NAME`, `token:NAME`, `vm:NAME`, `app:NAME`, or `*` for all users.
    #[schemars(length(min = 1, max = 256))]
    user: String,
    /// A topic, or `*` for all.
    topic: Option<String>,
    /// A consumer group, or `*` for all.
    group: Option<String>,
    /// A transactional id, or `*` for all.
    transactional_id: Option<String>,
    /// The cluster itself.
    #[serde(default)]
    cluster: bool,
    /// The names are prefixes.
    #[serde(default)]
    prefixed: bool,
    /// read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write or all.
    #[serde(default)]
    #[schemars(length(max = 16))]
    operation: Vec<String>,
    /// Deny instead of allow. A denial overrides roles and other ACLs.
    #[serde(default)]
    deny: bool,
    /// Only for clients at this IP address.
    host: Option<String>,
}

const RULE_FIELDS: &[&str] =
    &["user", "topic", "group", "transactional_id", "cluster", "prefixed", "operation", "deny", "host"];

impl Rules {
    fn acls(&self) -> Result<Vec<Acl>, OpError> {
        let host = parse_host(self.host.as_deref().unwrap_or(WILDCARD))
            .map_err(|error| OpError::field("host", error.to_string()))?;
        let permission = if self.deny { AclPermission::Deny } else { AclPermission::Allow };
        let named = [
            (ResourceType::Topic, self.topic.as_deref()),
            (ResourceType::Group, self.group.as_deref()),
            (ResourceType::TransactionalId, self.transactional_id.as_deref()),
            (ResourceType::Cluster, self.cluster.then_some(CLUSTER_NAME)),
        ];
        let (operations, mut acls) = (self.operations()?, Vec::new());
        for (resource_type, name) in named.into_iter().filter_map(|(resource_type, name)| Some((resource_type, name?)))
        {
            let prefixed = self.prefixed && resource_type != ResourceType::Cluster;
            let pattern_type = if prefixed { PatternType::Prefixed } else { PatternType::Literal };
            for &operation in &operations {
                let user = user_name(&self.user).to_owned();
                let acl = Acl { user, resource_type, name: name.to_owned(), pattern_type, operation, permission, host };
                acl.check().map_err(|error| OpError::invalid_argument(error.to_string()))?;
                acls.push(acl);
            }
        }
        if acls.is_empty() {
            return Err(OpError::invalid_argument("an ACL needs a resource")
                .hint("give --topic, --group, --transactional-id or --cluster"));
        }
        Ok(acls)
    }

    fn operations(&self) -> Result<std::collections::BTreeSet<AclOperation>, OpError> {
        if self.operation.is_empty() {
            return Err(OpError::field("operation", "is required: for example read, write or all"));
        }
        let parse = |text: &str| {
            let parsed = AclOperation::deserialize(text.trim().to_lowercase().into_deserializer());
            parsed.map_err(|error: serde::de::value::Error| OpError::field("operation", format!("has an {error}")))
        };
        self.operation.iter().flat_map(|list| list.split(',')).map(parse).collect()
    }
}

/// Kafka's tools write `User:NAME`.
fn user_name(given: &str) -> &str {
    given.strip_prefix("User:").unwrap_or(given)
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct AclList {
    acls: Vec<Acl>,
}

const TABLE: Human = Human::Table {
    rows: "/acls",
    columns: &[
        Column::plain("USER", "/user"),
        Column::plain("PERMISSION", "/permission"),
        Column::plain("OPERATION", "/operation"),
        Column::plain("RESOURCE", "/resource_type"),
        Column::plain("NAME", "/name"),
        Column::plain("PATTERN", "/pattern_type"),
        Column::plain("HOST", "/host"),
    ],
    empty: "no ACLs; add one with `muster acl add`",
};
