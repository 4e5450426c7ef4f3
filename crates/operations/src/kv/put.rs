//! `kv.put`: sets a key.

use ports::Ports;
use records::Encoding;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{LIMITS, Put, bytes_of, check_key, life, put, put_text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The key: text of 1 to 1024 bytes. Use `/` to group keys for listing and watching.
    #[schemars(length(min = 1, max = 1024))]
    key: String,
    /// The value, up to 1 MiB. On the command line `-` reads it from standard input.
    value: String,
    /// How `value` is encoded.
    #[serde(default)]
    encoding: Encoding,
    /// Delete the key automatically after this many seconds.
    #[schemars(range(min = 1, max = 604_800))]
    ttl_s: Option<u32>,
    /// Delete the key when this lease ends.
    lease: Option<u64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("kv.put", "Set a key to a value", (Method::Put, "/v1/kv/{key}"), run)
        .docs(
            "Creates the key or replaces its value. When the call returns, a majority of the voters has the change on disk. \
             Without `ttl_s` or `lease` the key stays until it is deleted, even if it had one of them before. Every node keeps \
             all keys in memory, so use them for small things such as configuration, and topics for data. A retry can \
             overwrite what others have written since, unless it carries the Idempotency-Key of the first call.",
        )
        .examples(&[
            Example { command: "muster kv put app/color blue", says: "create or overwrite the key" },
            Example { command: "muster kv put app/seen now --ttl-s 30", says: "delete it after 30 s, unless it is set again" },
            Example { command: "muster kv put app/config -", says: "read the value from standard input" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .limits(LIMITS)
        .aliases(&["set"]).positional(&["key", "value"])
        .stdin("value")
        .text(put_text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Put, OpError> {
    check_key(&input.key)?;
    let value = bytes_of("value", input.value, input.encoding)?;
    let life = life(input.ttl_s, input.lease)?;
    put(&call, input.key, value, None, life).await
}
