//! `kv.get`: reads a key.

use ports::Ports;
use rpc::{Call, Example, Guard, Method, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{KeyView, LIMITS, bytes_in, check_key, missing, value_text, view};
use crate::listing::ReadInput;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The key.
    #[schemars(length(min = 1, max = 1024))]
    key: String,
    #[serde(flatten)]
    state: ReadInput,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("kv.get", "Show the value of a key", (Method::Get, "/v1/kv/{key}"), run)
        .docs(
            "Linearizable: sees every change that was acknowledged before the call, through any node. With `stale` the node \
             answers at once from its own copy, which may lack recent changes. Values that are not text, or that contain \
             control characters, are returned in base64. When its output goes to a file or a pipe, the command writes exactly \
             the bytes that were stored, without a newline at the end.",
        )
        .examples(&[
            Example { command: "muster kv get app/color", says: "print the value only" },
            Example { command: "muster kv get app/color -o json", says: "with its revisions and lease" },
        ])
        .guard(Guard::Handler)
        .reads_state()
        .limits(LIMITS)
        .positional(&["key"])
        .text(value_text)
        .bytes(bytes_in)
}

async fn run(call: Call<Ports>, input: Input) -> Result<KeyView, OpError> {
    rights::key(&call, Role::Viewer, &input.key)?;
    check_key(&input.key)?;
    let metadata = input.state.read(&call).await?;
    let record = metadata.kv.key(&input.key).ok_or_else(|| missing(&input.key))?;
    Ok(view(&input.key, record, true))
}
