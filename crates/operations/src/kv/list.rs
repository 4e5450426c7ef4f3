//! `kv.list`: keys in order.

use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{KeyView, LIMITS, view};
use crate::Ports;
use crate::common::{page, read};
use crate::limits::KV_LIST_MAX;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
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
    /// Answer from this node's own copy, which may be behind, without asking the leader.
    #[serde(default)]
    stale: bool,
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
    let metadata = read(&call, input.stale).await?;
    let range =
        metadata.kv.range(&input.prefix, input.after.as_deref()).filter(|(key, _)| rights::sees_key(&call, key));
    let keys = range.map(|(key, record)| view(key, record, !input.keys_only));
    let (keys, next) = page(keys, Some(input.limit), KeyView::size, |last| last.key.clone());
    Ok(Output { keys, more: next.is_some(), next, revision: metadata.revision() })
}
