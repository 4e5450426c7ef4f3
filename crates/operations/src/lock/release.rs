//! `lock.release`: frees a lock, or leaves its queue.

use base::LeaseId;
use metadata::{Command, OnceKey};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{check_name, queue};
use crate::common::{Named, command_result, latest};
use crate::kv::LIMITS;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The lock's name.
    #[schemars(length(min = 1, max = 256))]
    name: String,
    /// The lease through which you hold the lock or wait for it.
    lease: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/locks/{name}/release");
    Operation::new("lock.release", "Free a lock, or stop waiting for it", route, run)
        .docs("Ends the lease. If it held the lock, the caller that has waited longest gets it.")
        .examples(&[Example { command: "muster lock release backup 7", says: "free the lock that lease 7 holds" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .names(&["name"])
        .limits(LIMITS)
        .positional(&["name", "lease"])
        .text(|output: Named| format!("lock {} is released", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Named, OpError> {
    check_name(&input.name)?;
    let lease = LeaseId(input.lease);
    let metadata = latest(&call).await?;
    if !queue(&metadata, &input.name).iter().any(|(standing, _)| *standing == lease) {
        // Not so any more because the first call under the same key has ended the lease.
        if call.once.as_ref().is_some_and(|once| metadata.once.records.contains_key(&OnceKey(once.next_command()))) {
            return Ok(Named { name: input.name });
        }
        let message = format!("lease {lease} neither holds lock {} nor waits for it", input.name);
        return Err(OpError::not_found(message).hint("see who does with `muster lock list`"));
    }
    rights::lease(&call, lease).await?;
    command_result(&call, Command::EndLease { lease, expired: false }).await?;
    Ok(Named { name: input.name })
}
