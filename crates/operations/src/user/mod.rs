//! Users, their roles and passwords.

pub(crate) mod client_config;
mod client_settings;
mod create;
pub(crate) mod declared;
mod delete;
mod grant;
mod invite;
mod list;
mod logout;
mod password;
mod revoke;

use auth::Grant;
use metadata::{AccessChange, Metadata, UserChange, UserRecord};
use ports::Ports;
use rpc::{Call, Limits, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access;

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        client_config::operation(),
        create::operation(),
        delete::operation(),
        grant::operation(),
        invite::operation(),
        list::operation(),
        logout::operation(),
        password::operation(),
        revoke::operation(),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ByName {
    /// The user.
    #[schemars(length(min = 1, max = 128))]
    name: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ByRole {
    /// The user.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// viewer, operator or admin; `ROLE:PREFIX` limits it to names with that prefix.
    role: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Roles {
    name: String,
    /// Each as `ROLE` or `ROLE:PREFIX`.
    roles: Vec<String>,
}

/// Of operations that hash a password.
fn hashing_limits() -> Limits {
    Limits { per_second: 20, burst: 200, ..Limits::default() }
}

pub(crate) fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a UserRecord, OpError> {
    metadata
        .access
        .user(name)
        .map_err(|(code, message)| OpError::new(code, message).hint("see all users with `muster user list`"))
}

async fn change_role(
    call: &Call<Ports>,
    ByRole { name, role }: ByRole,
    change: fn(Grant) -> UserChange,
) -> Result<Roles, OpError> {
    let change = change(access::grants(call, &[role])?.remove(0));
    let metadata = access::change(call, AccessChange::ChangeUser { name: name.clone(), change }).await?;
    Ok(Roles { roles: access::roles(&find(&metadata, &name)?.grants), name })
}

fn password_line(password: Option<String>) -> String {
    password.map(|password| format!("\npassword (shown only once): {password}")).unwrap_or_default()
}
