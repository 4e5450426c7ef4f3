//! Switching logins on and off, logging in, and what users and API tokens share.

pub(crate) mod credentials;
mod disable;
pub(crate) mod enable;
pub(crate) mod expiry;
mod login;
mod logout;
mod redeem;
pub(crate) mod report;
pub(crate) mod status;
pub(crate) mod whoami;

use std::sync::Arc;

use auth::{AccessMode, Grant, Role, TokenHash};
use base::Wall;
use metadata::{AccessChange, Command, Metadata, TokenHolder};
use ports::Ports;
use rpc::{Call, OpError, Operation, human, require};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, random};

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        disable::operation(),
        enable::operation(),
        login::operation(),
        logout::operation(),
        redeem::operation(),
        status::operation(),
        whoami::operation(),
    ]
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// Send it as `Authorization: Bearer TOKEN`. It is shown only once.
    pub token: String,
    /// Whom it stands for.
    pub user: String,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: i64,
}

pub(crate) async fn change(call: &Call<Ports>, change: AccessChange) -> Result<Arc<Metadata>, OpError> {
    Ok(command(call, Command::ChangeAccess { change }).await?.1)
}

/// The same for a change with a new secret. A retry through another node has another secret, so it must not be answered with
/// the result of the first attempt.
pub(crate) async fn change_secret(call: &Call<Ports>, change: AccessChange) -> Result<Arc<Metadata>, OpError> {
    Ok(crate::common::command_again(call, call.deadline, Command::ChangeAccess { change }).await?.1)
}

/// Creates a token and returns its secret.
pub(crate) async fn issue(call: &Call<Ports>, holder: TokenHolder, expires: Wall) -> Result<String, OpError> {
    let token = auth::token_text(&random(call)?);
    change_secret(call, AccessChange::CreateToken { hash: TokenHash::of(&token), holder, expires }).await?;
    Ok(token)
}

pub(crate) async fn issue_login(call: &Call<Ports>, holder: TokenHolder, expires: Wall) -> Result<Login, OpError> {
    let user = holder.user().unwrap_or_default().to_owned();
    Ok(Login { token: issue(call, holder, expires).await?, user, expires_ms: expires.0 })
}

/// The roles in the input field `role`. The caller must be an administrator of all that they cover.
pub(crate) fn grants(call: &Call<Ports>, roles: &[String]) -> Result<Vec<Grant>, OpError> {
    let grants: Result<Vec<Grant>, _> = roles.iter().map(|role| role.parse()).collect();
    let mut grants = grants.map_err(|reason| OpError::field("role", format!("is refused: {reason}")))?;
    grants.sort();
    grants.dedup();
    require_admin_of(call, &grants).map(|()| grants)
}

pub(crate) fn require_admin_of(call: &Call<Ports>, grants: &[Grant]) -> Result<(), OpError> {
    grants.iter().try_for_each(|grant| require(&call.principal, Role::Admin, &grant.prefix))
}

pub(crate) fn roles(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}

pub(crate) fn require_enabled(metadata: &Metadata) -> Result<(), OpError> {
    if metadata.access.mode == AccessMode::Off {
        return Err(OpError::failed_precondition("logins are off in this cluster")
            .hint("switch them on with `muster access enable`, or gradually with `--trial`"));
    }
    Ok(())
}

/// Only the token, for `$(muster ...)`.
fn token_text(login: Login) -> String {
    human::one_line(&login.token)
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
