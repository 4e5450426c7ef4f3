//! `lease.keep`: renews a lease for as long as the caller listens.

use base::limits::API_CONNECTIONS_MAX;
use base::{LeaseId, Millis, Mono};
use futures::StreamExt;
use ports::Ports;
use rpc::{Call, Example, Guard, Limits, Method, OpError, Operation, Permission, READ_ERRORS, Scope, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::renew;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The lease's id.
    lease: u64,
    /// Renew it once and return.
    #[serde(default)]
    once: bool,
}

/// One renewal.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Renewed {
    /// The lease's id.
    lease: u64,
    /// How long it lasts from when the renewal was sent.
    ttl_ms: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("lease.keep", "Keep renewing a lease", (Method::Post, "/v1/leases/{lease}/keep"), run)
        .docs(
            "Renews the lease three times per time to live until the caller disconnects, and returns one item for each \
             renewal. Only a leader that a majority has just confirmed renews leases. If the lease has ended, the call fails \
             with `not_found`: whatever you held through it, such as a lock, is no longer yours.",
        )
        .examples(&[
            Example { command: "muster lease keep 7", says: "renew it until interrupted" },
            Example { command: "muster lease keep 7 --once", says: "renew it once" },
        ])
        .permission(Permission::Operate)
        .guard(Guard::Handler)
        .scope(Scope::Leader)
        .idempotency(rpc::Idempotency::Idempotent)
        .errors(READ_ERRORS)
        // Those who renew once find room beside as many as may listen.
        .limits(Limits { concurrent: API_CONNECTIONS_MAX as u32, ..Limits::default() })
        .single("once")
        .positional(&["lease"])
        .text(|item: Renewed| format!("lease {} is renewed for {} ms", item.lease, item.ttl_ms))
}

struct Keeping {
    call: Call<Ports>,
    input: Input,
    /// When to renew next, and when it is too late for that.
    next: Mono,
    ends: Option<Mono>,
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Renewed>, OpError> {
    rights::lease(&call, LeaseId(input.lease)).await?;
    let next = call.clock.now().mono;
    let mut keeping = Keeping { call, input, next, ends: None };
    let first = keeping.renewed().await?;
    let more = futures::stream::try_unfold(keeping, |mut keeping| async move {
        if keeping.input.once {
            return Ok(None);
        }
        Ok(Some((keeping.renewed().await?, keeping)))
    });
    Ok(futures::stream::iter([Ok(first)]).chain(more).boxed())
}

impl Keeping {
    /// Waits until the next renewal is due, and does it.
    async fn renewed(&mut self) -> Result<Renewed, OpError> {
        self.call.clock.sleep_until(self.next).await;
        let sent = self.call.clock.now().mono;
        let deadline = self.ends.unwrap_or(self.call.deadline);
        let ttl_ms = renew(&self.call, LeaseId(self.input.lease), deadline).await?;
        self.next = sent.plus(Millis(ttl_ms / 3));
        self.ends = Some(sent.plus(Millis(ttl_ms)));
        Ok(Renewed { lease: self.input.lease, ttl_ms })
    }
}
