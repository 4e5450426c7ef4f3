//! ACLs in a manifest. An entry has the fields of `acl.add`, and says nothing about the user's other ACLs.

use std::collections::BTreeMap;

use auth::acl::{Acl, AclOperation, AclPermission, PatternType, ResourceType};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Rules;
use super::add::{check_effective, must_exist};
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, typed};

pub(crate) const KIND: Kind =
    Kind { list: "acls", noun: "acl", schema: rpc::schema_of::<Entry>, present, absent, export };

#[derive(Deserialize, JsonSchema)]
struct Entry {
    #[serde(flatten)]
    rules: Rules,
}

/// The operations of ACLs that are otherwise the same.
fn grouped<'a>(acls: impl Iterator<Item = &'a Acl>) -> BTreeMap<Acl, Vec<String>> {
    let mut groups: BTreeMap<Acl, Vec<String>> = BTreeMap::new();
    for acl in acls {
        groups.entry(Acl { operation: AclOperation::All, ..acl.clone() }).or_default().push(acl.operation.to_string());
    }
    groups
}

fn describe(acl: &Acl, operations: &[String]) -> Value {
    let name_if = |wanted| (acl.resource_type == wanted).then_some(&acl.name);
    concise(json!({
        "user": acl.user, "operation": operations, "host": acl.host,
        "topic": name_if(ResourceType::Topic), "group": name_if(ResourceType::Group),
        "transactional_id": name_if(ResourceType::TransactionalId), "cluster": acl.resource_type == ResourceType::Cluster,
        "prefixed": acl.pattern_type == PatternType::Prefixed, "deny": acl.permission == AclPermission::Deny,
    }))
}

/// Only for those who can apply them again.
fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let groups = grouped(metadata.acls.iter().filter(|_| call.principal.may_everywhere(Role::Admin)));
    groups.iter().map(|(acl, operations)| describe(acl, operations)).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let (existing, acls) = split(planner, entry)?;
    planner.acls.extend(existing.into_iter().chain(acls.clone()));
    for acl in &acls {
        check_effective(acl)?;
        if must_exist(&acl.user) {
            crate::user::find(&planner.state, &acl.user).map_err(|error| error.hint("declare it under `users`"))?;
        }
    }
    let added = add_steps(change, "acl.add", &acls);
    change.compare(&Value::Null, &added);
    planner.rehearse(Command::CreateAcls { acls })
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let (acls, _) = split(planner, entry)?;
    if let Some(acl) = acls.iter().find(|acl| planner.acls.contains(acl)) {
        return Err(OpError::invalid_argument(format!("another entry declares `{acl}` as present")));
    }
    let removed = add_steps(change, "acl.remove", &acls);
    change.compare(&removed, &Value::Null);
    planner.rehearse(Command::DeleteAcls { acls })
}

/// The entry's ACLs: those that exist, and the others.
fn split(planner: &Planner<'_>, entry: &Value) -> Result<(Vec<Acl>, Vec<Acl>), OpError> {
    require(&planner.call.principal, Role::Admin, "")?;
    let exists = |acl: &Acl| planner.state.acls.of_user(&acl.user).any(|known| known == acl);
    Ok(typed::<Entry>(entry)?.rules.acls()?.into_iter().partition(exists))
}

/// One step for each resource. Returns them as fields, such as `topic shop-*: allow read, write`.
fn add_steps(change: &mut Change, operation: &'static str, acls: &[Acl]) -> Value {
    let mut fields = json!({});
    for (acl, operations) in grouped(acls.iter()) {
        change.step(operation, describe(&acl, &operations));
        let rest = if acl.pattern_type == PatternType::Prefixed { "*" } else { "" };
        let host = acl.host.map(|host| format!(" from {host}")).unwrap_or_default();
        fields[format!("{} {}{rest}", acl.resource_type, acl.name)] =
            format!("{} {}{host}", acl.permission, operations.join(", ")).into();
    }
    fields
}
