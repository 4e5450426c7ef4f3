//! `user.create`: creates a user with a password.

use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Local, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access;
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The user.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// viewer, operator or admin; `ROLE:PREFIX` limits it to names with that prefix.
    #[serde(default)]
    role: Vec<String>,
    /// The password, of at least 8 bytes. Without it, one is generated.
    password: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    roles: Vec<String>,
    /// The generated password, shown only once; null if one was given.
    password: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.create", "Create a user with a password", (Method::Post, "/v1/users"), run)
        .docs(
            "The password works for Kafka, the API and the schema registry. Without a role, the user can only do \
             what ACLs allow in Kafka.",
        )
        .examples(&[Example {
            command: "muster user create billing --role operator:billing-",
            says: "for everything named billing-...",
        }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .audited(&["role"])
        .local(&[("password", Local::Secret)])
        .limits(super::hashing_limits())
        .text(text)
}

async fn run(call: Call<Ports>, Input { name, role, password }: Input) -> Result<Output, OpError> {
    let grants = access::grants(&call, &role)?;
    crate::access::credentials::require_manager(&call, &*latest(&call).await?, &name)?;
    let (roles, (record, password)) =
        (access::roles(&grants), crate::access::credentials::new_password(&call, password.as_deref())?);
    access::change_secret(&call, AccessChange::CreateUser { name: name.clone(), grants, password: record }).await?;
    Ok(Output { name, roles, password })
}

fn text(output: Output) -> String {
    format!(
        "the new user {}{}",
        crate::access::roles_text(&output.name, &output.roles),
        super::password_line(output.password)
    )
}
