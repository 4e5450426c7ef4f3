//! `lease.revoke`: ends a lease.

use base::LeaseId;
use metadata::{Command, CommandResult};
use ports::{Ports, unexpected};
use rpc::human::count;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command_result;
use crate::kv::LIMITS;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The lease's id.
    lease: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The lease's id.
    lease: u64,
    /// How many keys were deleted with it.
    deleted: u64,
    /// The revision of this change.
    revision: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("lease.revoke", "End a lease and delete its keys", (Method::Delete, "/v1/leases/{lease}"), run)
        .docs("Deletes all keys that are bound to the lease. A lock that is held through it becomes free.")
        .examples(&[Example { command: "muster lease revoke 7", says: "end lease 7 now" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .limits(LIMITS)
        .aliases(&["rm"])
        .positional(&["lease"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::lease(&call, LeaseId(input.lease)).await?;
    match command_result(&call, Command::EndLease { lease: LeaseId(input.lease), expired: false }).await? {
        CommandResult::KeysDeleted { revision, count } => Ok(Output { lease: input.lease, deleted: count, revision }),
        _ => Err(unexpected()),
    }
}

fn text(output: Output) -> String {
    let deleted = usize::try_from(output.deleted).unwrap_or(usize::MAX);
    format!("lease {} is revoked, {} deleted", output.lease, count(deleted, "key"))
}
