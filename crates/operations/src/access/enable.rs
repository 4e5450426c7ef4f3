//! `access.enable`: switches logins on.

use auth::{AccessMode, Grant, Role, TokenHash};
use base::ErrorCode;
use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::report::{self, Survey, survey_all};
use crate::common::{latest, random};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Keep admitting clients without a login, and name them in `status`.
    #[serde(default)]
    trial: bool,
    /// The name of the first administrator.
    #[serde(default = "admin")]
    admin: String,
}

fn admin() -> String {
    "admin".into()
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    mode: AccessMode,
    /// The administrator who was created; null if there already was one.
    pub user: Option<String>,
    /// That user's password. It is shown only once.
    pub password: Option<String>,
    /// Of the cluster's certificate authority, for `muster login`.
    pub fingerprint: String,
    #[serde(flatten)]
    survey: Survey,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("access.enable", "Switch logins on", (Method::Post, "/v1/access/enable"), run)
        .docs(
            "Creates the first administrator and shows the password once. Kafka, the API and the schema registry \
             then require a login, and TLS from other hosts. Connected clients without a login are listed and cut \
             off; use `--trial` to migrate them first. On a node's host, root and the group `muster` always get in.",
        )
        .examples(&[
            Example { command: "muster access enable --trial", says: "allow logins without requiring them" },
            Example { command: "muster access enable", says: "require them" },
        ])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["trial"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    auth::check_name(&input.admin).map_err(|reason| OpError::field("admin", format!("is refused: {reason}")))?;
    let before = latest(&call).await?;
    let has_admin = before.access.users.values().any(|user| user.grants.contains(&Grant::everywhere(Role::Admin)));
    if !has_admin && before.access.users.contains_key(&input.admin) {
        let message = format!("the user {} exists, but is not an administrator", input.admin);
        let hint = format!("run `muster user grant {} admin`, or choose another name with `--admin`", input.admin);
        return Err(OpError::new(ErrorCode::AlreadyExists, message).hint(hint));
    }
    let fingerprint = crate::authority::ensure_authority(&call).await?.to_string();
    // Before the change, which disconnects them.
    let clients_without_login = survey_all(&call, &before, 0).await.clients_without_login;
    let (record, password) = crate::access::credentials::new_password(&call, None)?;
    let (user, password) = if has_admin { (None, None) } else { (Some(input.admin), password) };
    let mode = if input.trial { AccessMode::Trial } else { AccessMode::Enforced };
    let (decoy_seed, admin) = (TokenHash(random(&call)?), user.clone().map(|user| (user, record)));
    let after = super::change_secret(&call, AccessChange::SetMode { mode, decoy_seed, admin }).await?;
    let survey = Survey { clients_without_login, ..survey_all(&call, &after, after.applied).await };
    Ok(Output { mode, user, password, fingerprint, survey })
}

fn text(output: Output) -> String {
    let mut text = report::text(output.mode, &output.survey);
    if let Some(password) = &output.password {
        let user = human::optional(output.user, "");
        let password = human::one_line(password);
        let fingerprint = human::one_line(&output.fingerprint);
        text += &format!("\n\nadministrator  {user}\npassword       {password}\nfingerprint    {fingerprint}\n\n");
        text += "Save the password: it is shown only once. To add people: `muster user invite NAME --role operator`";
    }
    text
}
