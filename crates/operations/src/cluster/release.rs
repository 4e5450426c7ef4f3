//! `cluster.release`: lets the cluster version rise again.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};

use super::{Held, held};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("cluster.release", "Let the cluster version rise again", (Method::Post, "/v1/cluster/release"), run)
        .docs(
            "Ends `cluster hold`. If all nodes support a newer cluster version, it is activated at once, which is \
             irreversible.",
        )
        .examples(&[Example { command: "muster cluster release", says: "activate what the new release brings" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Held, OpError> {
    held(&call, Command::HoldVersion { at: None }).await
}

fn text(held: Held) -> String {
    format!("the cluster version is {}, and rises once all nodes support a newer one", held.active)
}
