//! `cluster.hold`: keeps the cluster version from rising.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};

use super::{Held, held};
use crate::common::latest;

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("cluster.hold", "Keep the cluster version from rising", (Method::Post, "/v1/cluster/hold"), run)
        .docs(
            "Normally the cluster version rises as soon as all nodes support a newer one, and from then on no node can go back to \
             an older release. Hold it before an upgrade to try the new release on all nodes first. `cluster release` ends \
             the hold.",
        )
        .examples(&[Example { command: "muster cluster hold", says: "keep the way back to the old release open" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Held, OpError> {
    let active = latest(&call).await?.cluster_version;
    held(&call, Command::HoldVersion { at: Some(active) }).await
}

fn text(held: Held) -> String {
    let version = held.held_at.unwrap_or(held.active);
    format!("the cluster version is held at {version}; release it with `muster cluster release`")
}
