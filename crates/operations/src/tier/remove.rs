//! `tier.remove`: stops using the store.

use metadata::Command;
use metadata::tiers::TierChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Leave the objects of deleted topics there, as for a store that is gone.
    #[serde(default)]
    force: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("tier.remove", "Stop using the store of tiered topics", (Method::Delete, "/v1/tier"), run)
        .docs("No topic may be tiered any more.")
        .examples(&[Example { command: "muster tier remove", says: "after the last tiered topic is deleted" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .text(|_: Output| "the cluster has no store for tiered topics now".to_owned())
}

async fn run(call: Call<Ports>, Input { force }: Input) -> Result<Output, OpError> {
    command(&call, Command::ChangeTiers { change: TierChange::Remove { force } }).await.map(|_| Output {})
}
