//! `tls.rotate`: replaces the authority, in two steps so that no client has to be interrupted.

use metadata::{AuthorityChange, Command};
use ports::{Ports, unexpected};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tls::Fingerprint;

use crate::common::command;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Switch the nodes to the new authority, and stop trusting the old one.
    #[serde(default)]
    finish: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// Of the new authority.
    fingerprint: String,
    /// Whether the old authority is gone.
    finished: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("tls.rotate", "Replace the cluster's certificate authority", (Method::Post, "/v1/tls/authority"), run)
        .docs(
            "The first step creates a new authority beside the old one; clients notice nothing. Then give them the output of \
             `tls export`, and new client certificates. After --finish, clients that only know the old authority cannot connect.",
        )
        .examples(&[
            Example { command: "muster tls rotate", says: "create the new authority" },
            Example { command: "muster tls rotate --finish", says: "switch to it" },
        ])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["finish"])
        .text(text)
}

async fn run(call: Call<Ports>, Input { finish }: Input) -> Result<Output, OpError> {
    let change = if finish {
        AuthorityChange::Finish
    } else {
        AuthorityChange::Prepare(crate::authority::generate(&call).await?)
    };
    let (_, metadata) = command(&call, Command::ChangeAuthority { change }).await?;
    let newest = metadata.authorities.last().ok_or_else(unexpected)?;
    Ok(Output { fingerprint: Fingerprint::of(&newest.certificate).to_string(), finished: finish })
}

fn text(output: Output) -> String {
    let fingerprint = human::one_line(&output.fingerprint);
    if output.finished {
        return format!("the cluster's only authority is now {fingerprint}");
    }
    format!(
        "created the authority {fingerprint}\nThe nodes still use the old one. Next:\n  \
         1. Give clients the output of `muster tls export`, and new certificates if they have any.\n     \
         Logins of the command line are updated the next time they are used.\n  \
         2. Run `muster tls rotate --finish`."
    )
}
