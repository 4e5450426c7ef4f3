//! `lease.list`: the leases.

use base::LeaseId;
use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::Serialize;

use crate::common::age_ms;
use crate::kv::LIMITS;
use crate::listing::ListInput;
use crate::rights;

/// Keys shown of one lease.
const KEYS_SHOWN_MAX: usize = 16;

#[derive(Serialize, JsonSchema)]
struct Output {
    leases: Vec<LeaseView>,
    /// Pass this as `after` to get the next leases; null at the end of the list.
    next: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct LeaseView {
    /// The lease's id.
    lease: u64,
    /// How long it lasts after each renewal.
    ttl_ms: u64,
    /// How long ago it was granted.
    age_ms: u64,
    /// How many keys are bound to it.
    key_count: usize,
    /// The first 16 of these keys.
    keys: Vec<String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("LEASE", "/lease"),
    Column::duration("TTL", "/ttl_ms"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("KEYS", "/key_count"),
    Column::plain("FIRST KEYS", "/keys"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("lease.list", "List the leases", (Method::Get, "/v1/leases"), run)
        .docs("Shows each lease with the keys that are bound to it. The remaining time is known to the leader only.")
        .examples(&[Example { command: "muster lease list", says: "all leases and their keys" }])
        .guard(Guard::Handler)
        .reads_state()
        .limits(LIMITS)
        .pages("leases", "lease")
        .aliases(&["ls"])
        .table("/leases", COLUMNS, "no leases")
}

async fn run(call: Call<Ports>, input: ListInput<u64>) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let view = |record: &metadata::LeaseRecord| LeaseView {
        lease: record.id.0,
        ttl_ms: record.ttl_ms,
        age_ms: age_ms(&call, record.granted),
        key_count: metadata.kv.keys_of(record.id).count(),
        keys: metadata.kv.keys_of(record.id).take(KEYS_SHOWN_MAX).cloned().collect(),
    };
    let (start, end) = input.range();
    let (leases, next) = input.page(
        metadata.kv.leases.range((start.map(LeaseId), end.map(LeaseId))).map(|(lease, record)| (&lease.0, record)),
        |lease| rights::may_lease(&call, &metadata, Role::Viewer, LeaseId(*lease)),
        |_, record| Some(view(record)),
    );
    Ok(Output { leases, next })
}
