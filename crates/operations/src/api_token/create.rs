//! `api-token.create`: creates a token for a program.

use metadata::TokenHolder;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The token's name. It appears as `token:NAME` in the audit trail.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// viewer, operator or admin; `ROLE:PREFIX` limits it to names with that prefix.
    #[schemars(length(min = 1))]
    role: Vec<String>,
    /// When it expires: a duration such as 12h, or a date such as 2030-12-31.
    #[serde(default = "lifetime")]
    expires: String,
}

fn lifetime() -> String {
    "90d".into()
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// It is shown only once: the cluster stores only its hash.
    token: String,
    roles: Vec<String>,
    /// When it expires, in milliseconds since 1970.
    expires_ms: i64,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/api-tokens");
    Operation::new("api-token.create", "Create a token for CI, Prometheus or a script", route, run)
        .docs(
            "It prints only the token, and only once. Programs send it as `Authorization: Bearer TOKEN`; the \
                 command line reads it from MUSTER_TOKEN.",
        )
        .examples(&[
            Example {
                command: "muster api-token create prometheus --role viewer --expires 365d",
                says: "for /metrics",
            },
            Example {
                command: "muster api-token create ci --role operator:test-",
                says: "for everything named test-...",
            },
        ])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .audited(&["role", "expires"])
        .text(|output: Output| human::one_line(&output.token))
}

async fn run(call: Call<Ports>, Input { name, role, expires }: Input) -> Result<Output, OpError> {
    let grants = access::grants(&call, &role)?;
    let expires = access::expiry::parse(&expires, call.clock.now().wall, auth::limits::API_TOKEN_LIFETIME_MAX)?;
    crate::access::credentials::require_acl_manager(
        &call,
        &*crate::common::latest(&call).await?,
        &format!("token:{name}"),
    )?;
    let roles = access::roles(&grants);
    let holder = TokenHolder::Service { name: name.clone(), grants, created_by: call.principal.name.clone() };
    Ok(Output { name, token: access::issue(&call, holder, expires).await?, roles, expires_ms: expires.0 })
}
