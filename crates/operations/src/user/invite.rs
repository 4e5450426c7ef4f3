//! `user.invite`: one line with which a person logs in from their own machine.

use auth::scram::ScramRecord;
use base::NodeId;
use metadata::{AccessChange, Metadata, TokenHolder, UserChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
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
    /// When it expires: a duration such as 12h, or a date such as 2030-12-31.
    #[serde(default = "lifetime")]
    expires: String,
    /// HOST:PORT at which the user reaches the API, if not at the address that the node advertises.
    address: Option<String>,
}

const ONLY_HERE: &str = "this works only on this host, because the API listens on loopback. For other hosts, set api_listen, \
                         as with `sudo muster service configure --api-listen '[::]:7400'`, and invite again";

fn lifetime() -> String {
    "3d".into()
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// What the user runs.
    command: String,
    address: String,
    /// Of the cluster's certificate authority.
    fingerprint: String,
    /// The secret. It works once.
    invitation: String,
    /// When it expires, in milliseconds since 1970.
    expires_ms: i64,
    /// Why it does not work from other hosts, and what to do; null if it does.
    #[serde(default)]
    warning: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/users/{name}/invitation");
    Operation::new("user.invite", "Print one line with which a person logs in", route, run)
        .docs(
            "The line contains the API's address, the fingerprint of the cluster's certificate authority and a \
                 secret that works once. The user is created if needed, and `--role` adds roles; without any, the user \
                 can do nothing. A new invitation replaces the previous one. For other hosts to connect, the node needs \
                 an `--api-listen` address beyond loopback.",
        )
        .examples(&[Example {
            command: "muster user invite ann --role operator",
            says: "send her the line over a private channel",
        }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .audited(&["role"])
        .text(|output: Output| human::one_line(&output.command))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (name, grants) = (input.name, access::grants(&call, &input.role)?);
    let expires = access::expiry::parse(&input.expires, call.clock.now().wall, auth::limits::INVITATION_LIFETIME_MAX)?;
    let metadata = latest(&call).await?;
    crate::access::credentials::require_manager(&call, &metadata, &name)?;
    access::require_enabled(&metadata)?;
    let advertised = api_address(&metadata, call.context.core.me());
    let warning = (input.address.is_none() && crate::is_loopback(&advertised)).then(|| ONLY_HERE.to_owned());
    let address = input.address.unwrap_or(advertised);
    if address.is_empty() || !address.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]/".contains(c)) {
        return Err(OpError::field("address", "must be HOST:PORT, such as node1.example.org:7400"));
    }
    let fingerprint = crate::authority::ensure_authority(&call).await?.to_string();
    if metadata.access.users.contains_key(&name) {
        for change in grants.into_iter().map(UserChange::Grant) {
            access::change(&call, AccessChange::ChangeUser { name: name.clone(), change }).await?;
        }
    } else {
        let create = AccessChange::CreateUser { name: name.clone(), grants, password: ScramRecord::default() };
        access::change(&call, create).await?;
    }
    let invitation = access::issue(&call, TokenHolder::Invitation(name.clone()), expires).await?;
    // Shells expand the brackets of an IPv6 address.
    let quote = if address.contains('[') { "'" } else { "" };
    let command = format!("muster login {quote}{address}{quote} --fingerprint {fingerprint} --invitation {invitation}");
    Ok(Output { name, command, address, fingerprint, invitation, expires_ms: expires.0, warning })
}

/// This node's, unless only that of another can be reached from other hosts.
fn api_address(metadata: &Metadata, me: NodeId) -> String {
    let members = metadata.nodes.values().map(|node| &node.member);
    let on_loopback = |api: &str| api.parse::<std::net::SocketAddr>().is_ok_and(|api| api.ip().is_loopback());
    let best = members.min_by_key(|member| (on_loopback(&member.address.api), member.node != me));
    best.map(|member| member.address.api.clone()).unwrap_or_default()
}
