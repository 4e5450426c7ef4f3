//! `acl.add`: allows or denies operations to a Kafka client.

use auth::acl::{Acl, AclOperation, PatternType, WILDCARD};
use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::{AclList, Rules};
use crate::common::{command, latest};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("acl.add", "Allow or deny operations to a Kafka client", (Method::Post, "/v1/acls"), run)
        .docs(
            "Adds one ACL for each resource and operation. ACLs apply to Kafka clients that have logged in, in addition to \
             their roles, and take effect on open connections. They do not apply to the API, or to admins of everything.",
        )
        .examples(&[
            Example { command: "muster acl add billing --operation read --topic orders --group billing", says: "a consumer" },
            Example { command: "muster acl add shop --operation write,create --topic shop- --prefixed", says: "a producer" },
        ])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .audited(super::RULE_FIELDS)
        .positional(&["user"])
        .aliases(&["create"])
        .human(super::TABLE)
}

async fn run(call: Call<Ports>, rules: Rules) -> Result<AclList, OpError> {
    let (acls, user) = (rules.acls()?, super::user_name(&rules.user));
    acls.iter().try_for_each(check_effective)?;
    if must_exist(user) {
        crate::user::find(&*latest(&call).await?, user)?;
    }
    command(&call, Command::CreateAcls { acls: acls.clone() }).await?;
    Ok(AclList { acls })
}

pub(super) fn must_exist(user: &str) -> bool {
    user != WILDCARD && !["sso:", "token:", "vm:", "app:", "job:"].iter().any(|kind| user.starts_with(kind))
}

/// Kafka accepts ACLs that never match. A denial of that kind would go unnoticed.
pub(super) fn check_effective(Acl { resource_type, operation, name, pattern_type, .. }: &Acl) -> Result<(), OpError> {
    if *operation != AclOperation::All && !resource_type.operations().contains(operation) {
        let known: Vec<String> = resource_type.operations().iter().map(ToString::to_string).collect();
        return Err(OpError::invalid_argument(format!("a {resource_type} has no operation {operation}"))
            .hint(format!("it has {}", known.join(", "))));
    }
    if name.contains(WILDCARD) && (name != WILDCARD || *pattern_type == PatternType::Prefixed) {
        let hint = "use `*` alone for all names, or give the beginning of the names and --prefixed";
        return Err(OpError::invalid_argument(format!("the `*` in {name:?} would not act as a wildcard")).hint(hint));
    }
    Ok(())
}
