//! Users in a manifest: their roles, never their credentials.

use auth::Grant;
use metadata::{AccessChange, Command, Metadata, UserChange};
use ports::Ports;
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access;
use crate::access::credentials::require_manager;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, typed};

pub(crate) const KIND: Kind =
    Kind { list: "users", noun: "user", schema: rpc::schema_of::<Entry>, present, absent, export };

#[derive(Deserialize, JsonSchema)]
struct Entry {
    #[schemars(length(min = 1, max = 128))]
    name: String,
    #[serde(default)]
    role: Vec<String>,
}

fn describe(name: &str, grants: &[Grant]) -> Value {
    let mut roles = access::roles(grants);
    roles.sort();
    concise(json!({ "name": name, "role": roles }))
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let managed = metadata.access.users.values().filter(|user| require_manager(call, metadata, &user.name).is_ok());
    managed.map(|user| describe(&user.name, &user.grants)).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let Entry { name, role } = typed(entry)?;
    require_manager(planner.call, &planner.state, &name)?;
    let grants = access::grants(planner.call, &role)?;
    let after = describe(&name, &grants);
    let Some(held) = planner.state.access.users.get(&name).map(|user| user.grants.clone()) else {
        change.compare(&Value::Null, &after);
        change.step("user.create", after);
        change.note = Some(format!("to log in, it needs `muster user password {name}` or an invitation"));
        return rehearse(planner, AccessChange::CreateUser { name, grants, password: Default::default() });
    };
    change.compare(&describe(&name, &held), &after);
    // New roles first, so that a client whose role is replaced is never without one.
    let new = grants.iter().filter(|it| !held.contains(it)).map(|it| ("user.grant", it, UserChange::Grant(it.clone())));
    let old =
        held.iter().filter(|it| !grants.contains(it)).map(|it| ("user.revoke", it, UserChange::Revoke(it.clone())));
    for (operation, grant, user_change) in new.chain(old) {
        rehearse(planner, AccessChange::ChangeUser { name: name.clone(), change: user_change })?;
        change.step(operation, json!({ "name": name, "role": grant.to_string() }));
    }
    Ok(())
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require_manager(planner.call, &planner.state, &change.name)?;
    if planner.state.access.users.contains_key(&change.name) {
        rehearse(planner, AccessChange::DeleteUser { name: change.name.clone() })?;
        change.step("user.delete", json!({ "name": change.name }));
        change.note = Some("its credentials and ACLs go with it".into());
    }
    Ok(())
}

fn rehearse(planner: &mut Planner<'_>, change: AccessChange) -> Result<(), OpError> {
    planner.rehearse(Command::ChangeAccess { change })
}
