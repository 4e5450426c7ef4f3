//! `acl.list`: the ACLs, or those that apply to a user or a resource.

use auth::acl::{Acl, AclFilter, PatternFilter, ResourceType, WILDCARD};
use ports::Ports;
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::AclList;
use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// Only those that apply to this user.
    user: Option<String>,
    /// Only those that apply to this topic.
    topic: Option<String>,
    /// Only those that apply to this consumer group.
    group: Option<String>,
    #[serde(flatten)]
    state: ReadInput,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("acl.list", "List the ACLs of Kafka clients", (Method::Get, "/v1/acls"), run)
        .docs("The filters include ACLs that apply through a prefix or `*`. Roles allow more: see `muster user list`.")
        .examples(&[Example { command: "muster acl list --topic orders", says: "the ACLs that apply to one topic" }])
        .reads_state()
        .aliases(&["ls"])
        .human(super::TABLE)
}

async fn run(call: Call<Ports>, Input { user, topic, group, state }: Input) -> Result<AclList, OpError> {
    let filter = |(resource_type, name): (_, Option<String>)| {
        let (resource_type, name) = (Some(resource_type), Some(name?));
        Some(AclFilter { resource_type, name, pattern: PatternFilter::Match, ..AclFilter::default() })
    };
    let filters: Vec<_> =
        [(ResourceType::Topic, topic), (ResourceType::Group, group)].into_iter().filter_map(filter).collect();
    let is_wanted = |acl: &&Acl| {
        user.as_deref().is_none_or(|user| acl.user == super::user_name(user) || acl.user == WILDCARD)
            && (filters.is_empty() || filters.iter().any(|filter| filter.matches(acl)))
    };
    Ok(AclList { acls: state.read(&call).await?.acls.iter().filter(is_wanted).cloned().collect() })
}
