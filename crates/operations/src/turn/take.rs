//! `node.take-turn`: reserves the turn to restart.

use base::ErrorCode;
use metadata::{Command, KeyLife};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::{Clearance, Input, KEY, clear, text, unchanged};
use crate::common::{command_again, latest};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("node.take-turn", "Reserve the turn to restart a node", (Method::Post, "/v1/restart-turn"), run)
        .docs(
            "Checks the same as `node can-restart`. If it succeeds, no other node gets a turn until this one has restarted and \
             is ready, or until `node end-turn`. It does not restart the node; `muster service restart` does both.",
        )
        .examples(&[Example { command: "muster node take-turn", says: "before you reboot this host" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Clearance, OpError> {
    let metadata = latest(&call).await?;
    let (clearance, holder) = clear(&call, &metadata, input.node(&call, &metadata)?).await?;
    if metadata.nodes.len() > 1 {
        let (value, expect) = (serde_json::json!(holder).to_string().into(), Some(unchanged(&metadata)));
        let put = Command::PutKey { key: KEY.into(), value, expect, life: KeyLife::Lasting };
        command_again(&call, call.deadline, put).await.map_err(|error| match error.code {
            ErrorCode::FailedPrecondition => {
                OpError::new(error.code, "another node has just taken the turn to restart")
            }
            _ => error,
        })?;
    }
    Ok(clearance)
}
