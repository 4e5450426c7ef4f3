//! `token.list`: the join tokens, without their secrets.

use ports::Ports;
use rpc::{Call, Column, Example, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Serialize;

use crate::common::age_ms;
use crate::listing::ReadInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    tokens: Vec<TokenView>,
}

#[derive(Serialize, JsonSchema)]
struct TokenView {
    id: u64,
    /// `usable`, `used` or `expired`.
    state: String,
    uses_left: u32,
    /// How long until it expires; 0 if it has expired.
    expires_in_ms: u64,
    age_ms: u64,
}

const COLUMNS: &[Column] = &[
    Column::plain("ID", "/id"),
    Column::plain("STATE", "/state"),
    Column::plain("USES LEFT", "/uses_left"),
    Column::duration("EXPIRES IN", "/expires_in_ms"),
    Column::duration("AGE", "/age_ms"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("token.list", "List the join tokens", (Method::Get, "/v1/tokens"), run)
        .docs("Tokens themselves are not shown: the cluster stores only hashes of their secrets.")
        .examples(&[Example { command: "muster token list", says: "all tokens and how often they can still be used" }])
        .permission(Permission::Admin)
        .reads_state()
        .aliases(&["ls"])
        .table("/tokens", COLUMNS, "no tokens; create one with `muster token create`")
}

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let now = call.clock.now().wall;
    let tokens = metadata.tokens.values().map(|token| TokenView {
        id: token.id,
        state: match token.uses_left {
            0 => "used",
            _ if token.expires < now => "expired",
            _ => "usable",
        }
        .into(),
        uses_left: token.uses_left,
        expires_in_ms: u64::try_from(token.expires.0.saturating_sub(now.0)).unwrap_or(0),
        age_ms: age_ms(&call, token.created),
    });
    Ok(Output { tokens: tokens.collect() })
}
