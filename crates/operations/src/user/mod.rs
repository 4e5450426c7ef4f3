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

use auth::limits::{PASSWORD_BYTES_MAX, PASSWORD_BYTES_MIN};
use auth::scram::ScramRecord;
use auth::{Grant, Role};
use metadata::{AccessChange, Metadata, UserChange, UserRecord};
use rpc::{Call, Limits, OpError, Operation, human, require};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Ports;
use crate::access;
use crate::common::random;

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

/// Whoever sets a user's credentials can act as that user. So they must administer the name, and all that the user may do.
/// The user need not exist yet.
pub(crate) fn require_manager(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<(), OpError> {
    require(&call.principal, Role::Admin, name)?;
    crate::acl::require_manager(call, metadata, name)?;
    metadata.access.users.get(name).map_or(Ok(()), |user| access::require_admin_of(call, &user.grants))
}

/// The record of the given password, or of a generated one, which is then returned too.
pub(crate) fn new_password(call: &Call<Ports>, given: Option<&str>) -> Result<(ScramRecord, Option<String>), OpError> {
    let salt = random::<32>(call)?;
    let Some(password) = given.map(|given| given.trim_end_matches(['\r', '\n'])) else {
        let password = data_encoding::BASE32_NOPAD.encode(&random::<32>(call)?[..15]).to_lowercase();
        return Ok((ScramRecord::new(&password, &salt), Some(password)));
    };
    if !(PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(char::is_control) {
        let problem = format!("must be one line of {PASSWORD_BYTES_MIN} to {PASSWORD_BYTES_MAX} bytes");
        return Err(OpError::field("password", problem));
    }
    Ok((ScramRecord::new(password, &salt), None))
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

/// Of an output with `name` and `roles`.
pub(crate) fn roles_text(name: &str, roles: &[String]) -> String {
    let text = match roles {
        [] => format!("{name} has no role"),
        [role] => format!("{name} has the role {role}"),
        _ => format!("{name} has the roles {}", roles.join(", ")),
    };
    human::one_line(&text)
}

fn password_line(password: Option<String>) -> String {
    password.map(|password| format!("\npassword (shown only once): {password}")).unwrap_or_default()
}
