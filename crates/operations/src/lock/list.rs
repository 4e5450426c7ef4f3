//! `lock.list`: who holds which lock, and who waits.

use std::collections::BTreeSet;

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::{owner_of, prefix_of, queue};
use crate::kv::LIMITS;
use crate::listing::ListInput;
use crate::rights::LOCK_PREFIX;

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

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let name = |key: &str| Some(key.strip_prefix(LOCK_PREFIX)?.rsplit_once('/')?.0.to_owned());
    let names: BTreeSet<String> = metadata.kv.range(LOCK_PREFIX, None).filter_map(|(key, _)| name(key)).collect();
    let (locks, next) = input.page(
        names.range(input.range()).map(|name| (name, ())),
        |name| call.principal.sees(name),
        |name, ()| view(&metadata, name),
    );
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
