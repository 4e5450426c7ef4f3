//! `kv.list`: keys in order.

use ports::Ports;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{KeyView, LIMITS, view};
use crate::limits::KV_LIST_MAX;
use crate::listing::{ListInput, ReadInput};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// Only keys that begin with this text.
    #[serde(default)]
    prefix: String,
    /// Only keys after this one: the `next` of the answer before.
    after: Option<String>,
    /// How many keys to return at most.
    #[serde(default = "limit")]
    #[schemars(range(min = 1, max = KV_LIST_MAX))]
    limit: u32,
    /// Leave out the values.
    #[serde(default)]
    keys_only: bool,
    #[serde(flatten)]
    state: ReadInput,
}

fn limit() -> u32 {
    1_000
}

#[derive(Serialize, JsonSchema)]
struct Output {
    keys: Vec<KeyView>,
    /// Whether there are more keys.
    more: bool,
    /// Pass this as `after` to get the next keys; null at the end of the list.
    next: Option<String>,
    /// The revision at which the keys were read. To miss no later change, watch from the revision after it.
    revision: u64,
}

const COLUMNS: &[Column] = &[
    Column::plain("KEY", "/key"),
    Column { title: "VALUE", pointer: "/value", cell: Cell::Excerpt },
    Column::plain("REVISION", "/revision"),
    Column::plain("VERSION", "/version"),
    Column::plain("LEASE", "/lease"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("kv.list", "List keys", (Method::Get, "/v1/kv"), run)
        .docs(
            "Keys are sorted by their bytes. The command reads the whole list; over HTTP an answer has up to `limit` keys and \
             up to 8 MiB, and `next` says where to continue. Each answer is a consistent snapshot, linearizable like that of \
             `kv get`. The table shortens long values; `kv get` and `--output json` show them whole.",
        )
        .examples(&[
            Example { command: "muster kv list", says: "all keys and their values" },
            Example { command: "muster kv list app/ --keys-only", says: "only keys that begin with app/, without values" },
        ])
        .guard(Guard::Handler)
        .reads_state()
        .limits(LIMITS)
        .positional(&["prefix"])
        .pages("keys", "key")
        .aliases(&["ls"])
        .table("/keys", COLUMNS, "no keys")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.state.read(&call).await?;
    let list = ListInput { after: input.after, limit: Some(input.limit), state: input.state };
    let (keys, next) = list.page(
        metadata.kv.range(&input.prefix, list.after.as_deref()),
        |key| rights::sees_key(&call, key),
        |key, record| Some(view(key, record, !input.keys_only)),
    );
    Ok(Output { keys, more: next.is_some(), next, revision: metadata.revision() })
}
