//! `lease.grant`: creates a lease.

use metadata::{Command, CommandResult};
use ports::{Ports, unexpected};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command_result;
use crate::kv::LIMITS;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// How many seconds the lease lasts after each renewal.
    #[schemars(range(min = 1, max = 604_800))]
    ttl_s: u32,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// The lease's id.
    pub lease: u64,
    /// How many seconds it lasts after each renewal.
    ttl_s: u32,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("lease.grant", "Create a lease", (Method::Post, "/v1/leases"), run)
        .docs(
            "Keys that are bound to a lease are deleted when it ends, either because it was revoked or because it was not \
             renewed in time. After a change of leader its time starts again, so a lease can last longer than its time to \
             live, but never shorter. Count the time from when you sent the request.",
        )
        .examples(&[Example { command: "muster lease grant 30", says: "it ends 30 s after its last renewal" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .limits(LIMITS)
        .positional(&["ttl_s"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let ttl_ms = u64::from(input.ttl_s) * 1_000;
    let grant = match call.principal.may_everywhere(Role::Operator) {
        true => Command::GrantLease { ttl_ms },
        false => Command::GrantOwnedLease { ttl_ms, owner: call.principal.name.clone() },
    };
    match command_result(&call, grant).await? {
        CommandResult::LeaseGranted { lease } => Ok(Output { lease: lease.0, ttl_s: input.ttl_s }),
        _ => Err(unexpected()),
    }
}

fn text(output: Output) -> String {
    let lease = output.lease;
    format!("lease {lease} is granted for {} s; renew it with `muster lease keep {lease}`", output.ttl_s)
}
