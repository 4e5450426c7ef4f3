//! `beam.inspect` and `beam.state`: one process, without and with the application's data.

use beam::{Inspection, ProcessState, Target};
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder::Attached;
use super::{ProcessInput, text};

#[derive(Serialize, Deserialize, JsonSchema)]
struct WithState {
    #[serde(flatten)]
    inspection: Inspection,
    #[serde(flatten)]
    data: ProcessState,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Show an Erlang process: links, monitors and stack";
    super::for_viewers(Operation::new("beam.inspect", summary, (Method::Get, "/v1/beam/process"), run))
        .docs("The application's data is shown only with `--state`, which requires the operator role.")
        .examples(&[
            Example { command: "muster beam inspect 0.123.0 --node shop@10.0.0.5", says: "by pid" },
            Example { command: "muster beam inspect Shop.Cart", says: "by registered name" },
        ])
        .positional(&["process"])
        .escaped_text(render)
}

pub(super) fn with_state() -> Operation<Ports> {
    let summary = "Show a process with its state, messages and dictionary";
    super::for_operators(Operation::new("beam.state", summary, (Method::Get, "/v1/beam/state"), run_with_state))
        .docs("These can contain personal data and secrets, so each call is audited.")
        .examples(&[Example { command: "muster beam inspect Shop.Cart --state", says: "what the cart contains" }])
        .idempotency(Idempotency::Read)
        .audited(ProcessInput::FIELDS)
        .words(&["beam", "inspect", "--state"])
        .positional(&["process"])
        .escaped_text(render_with_state)
}

async fn run(call: Call<Ports>, input: ProcessInput) -> Result<Inspection, OpError> {
    Attached::view(&call, input.cluster.as_deref()).await?.ask(BeamRequest::Inspect(input.target())).await
}

async fn run_with_state(call: Call<Ports>, input: ProcessInput) -> Result<WithState, OpError> {
    let attached = Attached::operate(&call, input.cluster.as_deref()).await?;
    let inspection: Inspection = attached.ask(BeamRequest::Inspect(input.target())).await?;
    call.resolved("node", &inspection.process.node);
    // By pid: the name may belong to another process by now.
    let same = Target { node: Some(inspection.process.node.clone()), process: inspection.process.pid.clone() };
    Ok(WithState { inspection, data: attached.ask(BeamRequest::State(same)).await? })
}

fn render(it: Inspection) -> String {
    let process = it.process;
    let facts = [
        ("status", format!("{} in {}", process.status, process.current_function)),
        ("label", process.label.unwrap_or_default()),
        ("initial call", process.initial_call),
        ("application", it.application.unwrap_or_default()),
        ("parent", it.parent.unwrap_or_default()),
        ("memory", rpc::human::size(process.memory_bytes)),
        ("binaries", process.binary_bytes.map(rpc::human::size).unwrap_or_default()),
        ("reductions", process.reductions.to_string()),
        ("queue", process.queue.to_string()),
        ("priority", it.priority),
        ("traps exits", if it.trap_exit { "yes" } else { "no" }.to_owned()),
    ];
    let facts = facts.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name:<14}{value}"));
    rpc::human::paragraphs([
        text::section(&text::process(process.name.as_deref(), &process.pid, &process.node), facts),
        text::section("Links", it.links),
        text::section("Monitors", it.monitors),
        text::section("Monitored by", it.monitored_by),
        text::section("Stack", it.stack),
    ])
}

fn render_with_state(WithState { inspection, data }: WithState) -> String {
    rpc::human::paragraphs([
        render(inspection),
        text::section("Dictionary", data.dictionary),
        text::section("Messages", data.messages),
        text::section("State", data.state),
        text::section("Notes", data.notes),
    ])
}
