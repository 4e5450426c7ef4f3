//! Attached Erlang clusters. One member holds the connections to each, and the operations ask that one.

mod attach;
mod call;
mod chart;
mod detach;
mod holder;
mod inspect;
mod kill;
mod list;
mod load;
mod resources;
mod restart;
mod send;
mod status;
mod suspend;
pub(crate) mod text;
mod top;
mod trace;
pub(crate) mod tree;

use base::{ErrorCode, Millis};
use beam::Affected;
use ports::{BeamRequest, Ports};
use rpc::{Call, Guard, Idempotency, Limits, OpError, Operation, Permission, READ_ERRORS, Scope};
use schemars::JsonSchema;
use serde::Deserialize;

use self::holder::Attached;

/// Shorter than that of other operations, because one silent Erlang node uses all of it.
const DEADLINE: Millis = Millis(10_000);

/// What a call to an Erlang cluster may fail with, besides [`READ_ERRORS`].
const ERRORS: &[ErrorCode] = &[
    ErrorCode::FailedPrecondition,
    ErrorCode::Corrupt,
    ErrorCode::TooLarge,
    ErrorCode::StaleEpoch,
    ErrorCode::UnsupportedVersion,
];

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        attach::operation(),
        call::operation(),
        detach::operation(),
        inspect::operation(),
        inspect::with_state(),
        kill::operation(),
        list::operation(),
        chart::operation(),
        load::operation(),
        resources::tables(),
        resources::ports(),
        restart::operation(),
        send::operation(),
        status::operation(),
        suspend::suspend(),
        suspend::resume(),
        top::operation(),
        trace::operation(),
        tree::operation(),
    ]
}

/// What all operations on one attached cluster share. [`Attached`] checks the caller's prefix.
fn for_viewers(operation: Operation<Ports>) -> Operation<Ports> {
    let limits = Limits { deadline: DEADLINE, ..Limits::default() };
    let operation = operation.errors(READ_ERRORS).errors(ERRORS);
    operation.guard(Guard::Handler).scope(Scope::Owner).limits(limits).short(&[("cluster", 'c')])
}

/// The same for those that change something, or show an application's data.
fn for_operators(operation: Operation<Ports>) -> Operation<Ports> {
    for_viewers(operation).permission(Permission::Operate).idempotency(Idempotency::Keyed).always_audited()
}

#[derive(Deserialize, JsonSchema)]
struct ProcessInput {
    /// A pid (0.123.0, or as Erlang or Elixir print it), a registered name, or {global,NAME}. NAME@HOST/ may precede it.
    process: String,
    /// The Erlang node of the process. Needed if several nodes have such a process.
    node: Option<String>,
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
}

impl ProcessInput {
    const FIELDS: &[&str] = &["cluster", "node", "process"];

    fn target(&self) -> beam::Target {
        beam::Target { node: self.node.clone(), process: self.process.clone() }
    }
}

/// Does something to the process that `input` names.
async fn act(call: &Call<Ports>, input: &ProcessInput, request: BeamRequest) -> Result<Affected, OpError> {
    let affected: Affected = Attached::operate(call, input.cluster.as_deref()).await?.ask(request).await?;
    call.resolved("node", &affected.node);
    Ok(affected)
}
