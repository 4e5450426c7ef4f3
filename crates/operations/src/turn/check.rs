//! `node.can-restart`: whether the cluster can spare a node.

use base::ErrorCode;
use ports::Ports;
use rpc::{Call, Example, Method, OpError, Operation, Scope};

use super::{Clearance, Input, clear, text};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("node.can-restart", "Check that a node can restart safely", (Method::Get, "/v1/restart-turn"), run)
        .docs(
            "Succeeds if no other node has the turn to restart, and every Raft group keeps a majority of in-sync replicas \
             without this node. Groups with one or two voters cannot; they are listed. It reserves nothing: where several \
             nodes may restart at once, use `node take-turn`.",
        )
        .examples(&[Example { command: "muster node can-restart node2", says: "fails with the reason if it cannot" }])
        .scope(Scope::EveryNode)
        .errors(&[ErrorCode::NotFound, ErrorCode::FailedPrecondition])
        .positional(&["node"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Clearance, OpError> {
    let metadata = call.context.core.metadata();
    Ok(clear(&call, &metadata, input.node(&call, &metadata)?).await?.0)
}
