//! `kv.cas`: sets a key if it is as the caller expects (compare and set).

use base::ErrorCode;
use metadata::KeyExpect;
use ports::Ports;
use records::Encoding;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{LIMITS, Put, bytes_of, check_key, life, put, put_text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The key.
    #[schemars(length(min = 1, max = 1024))]
    key: String,
    /// The new value, up to 1 MiB. On the command line `-` reads it from standard input.
    value: String,
    /// Only if this is the revision of the key's last change; 0 if the key must not exist.
    revision: Option<u64>,
    /// Only if the key has this value. It and the new value may have 1 MiB together.
    expect: Option<String>,
    /// How `value` and `expect` are encoded.
    #[serde(default)]
    encoding: Encoding,
    /// Delete the key automatically after this many seconds.
    #[schemars(range(min = 1, max = 604_800))]
    ttl_s: Option<u32>,
    /// Delete the key when this lease ends.
    lease: Option<u64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("kv.cas", "Set a key if it is as expected (compare and set)", (Method::Post, "/v1/kv/{key}/cas"), run)
        .docs(
            "Pass either the revision or the value that the key must have now. If it has another one, nothing changes and the \
             call fails with `failed_precondition`, which names the current revision. If several callers expect the same, \
             exactly one of them succeeds.",
        )
        .examples(&[
            Example {
                command: "muster kv cas app/leader node1 --revision 0 --ttl-s 10",
                says: "create it, unless it exists",
            },
            Example { command: "muster kv cas app/count 8 --expect 7", says: "change it from 7 to 8" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .limits(LIMITS)
        .positional(&["key", "value"])
        .stdin("value")
        .text(put_text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Put, OpError> {
    check_key(&input.key)?;
    let value = bytes_of("value", input.value, input.encoding)?;
    let expect = match (input.revision, input.expect) {
        (Some(0), None) => KeyExpect::Absent,
        (Some(revision), None) => KeyExpect::Revision(revision),
        (None, Some(value)) => KeyExpect::Value(bytes_of("expect", value, input.encoding)?),
        _ => return Err(OpError::field("revision", "or `expect` is required, but not both")),
    };
    let life = life(input.ttl_s, input.lease)?;
    let hint = "read the key again (`muster kv get`) and retry with its current revision or value";
    put(&call, input.key, value, Some(expect), life)
        .await
        .map_err(|error| error.hint_if(ErrorCode::FailedPrecondition, hint))
}
