//! `lock.list`: who holds which lock, and who waits.

use std::collections::BTreeSet;

use metadata::Metadata;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{PREFIX, owner_of, prefix_of, queue};
use crate::Ports;
use crate::common::{keys_after, page, read};
use crate::kv::LIMITS;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only locks whose names come after this one: the `next` of the answer before.
    after: Option<String>,
    /// How many locks to return at most.
    #[schemars(range(min = 1))]
    limit: Option<u32>,
    /// Answer from this node's own copy, which may be behind, without asking the leader.
    #[serde(default)]
    stale: bool,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    locks: Vec<LockView>,
    /// Pass this as `after` to get the next locks; null at the end of the list.
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct LockView {
    name: String,
    /// The lease through which it is held.
    lease: u64,
    /// The holder's fencing token.
    token: u64,
    /// What the holder gave as `owner`.
    owner: String,
    /// How many callers wait for it.
    waiting: usize,
    /// The leases through which they wait, in order. `lock release` removes one from the queue.
    waiting_leases: Vec<u64>,
}

const COLUMNS: &[Column] = &[
    Column::plain("LOCK", "/name"),
    Column::plain("LEASE", "/lease"),
    Column::plain("TOKEN", "/token"),
    Column { title: "OWNER", pointer: "/owner", cell: Cell::Excerpt },
    Column::plain("WAITING", "/waiting"),
    Column::plain("WAITING LEASES", "/waiting_leases"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("lock.list", "List the locks that are held", (Method::Get, "/v1/locks"), run)
        .docs("Shows who holds each lock and who waits for it. Locks that nobody holds are not listed.")
        .examples(&[Example { command: "muster lock list", says: "all held locks and their queues" }])
        .guard(Guard::Handler)
        .reads_state()
        .limits(LIMITS)
        .pages("locks", "name")
        .aliases(&["ls"])
        .table("/locks", COLUMNS, "no locks")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = read(&call, input.stale).await?;
    let name = |key: &str| Some(key.strip_prefix(PREFIX)?.rsplit_once('/')?.0.to_owned());
    let names: BTreeSet<String> = metadata.kv.range(PREFIX, None).filter_map(|(key, _)| name(key)).collect();
    let visible = names.range(keys_after(input.after)).filter(|name| call.principal.sees(name));
    let locks = visible.filter_map(|name| view(&metadata, name));
    let size = |lock: &LockView| 128 + lock.name.len() + lock.owner.len() + 8 * lock.waiting;
    let (locks, next) = page(locks, input.limit, size, |last| last.name.clone());
    Ok(Output { locks, next })
}

fn view(metadata: &Metadata, name: &str) -> Option<LockView> {
    let queue = queue(metadata, name);
    let ((lease, token), waiting) = queue.split_first()?;
    let prefix = prefix_of(name);
    let key = metadata.kv.keys_of(*lease).find(|key| key.starts_with(&prefix));
    let record = key.and_then(|key| metadata.kv.key(key));
    Some(LockView {
        name: name.to_owned(),
        lease: lease.0,
        token: *token,
        owner: record.map(|record| owner_of(&record.value)).unwrap_or_default(),
        waiting: waiting.len(),
        waiting_leases: waiting.iter().map(|(lease, _)| lease.0).collect(),
    })
}
