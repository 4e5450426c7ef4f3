//! `beam.top`: the largest or busiest processes of all nodes.

use std::time::Duration;

use beam::{Process, SortBy, Top, TopOptions};
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::holder::{Attached, time_left};
use super::text;

const LIMIT_DEFAULT: u32 = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// What to rank by.
    #[serde(default)]
    by: SortBy,
    /// How many processes to show; 20 by default.
    #[schemars(range(min = 1, max = beam::limits::TOP_MAX))]
    limit: Option<u32>,
    /// Only this Erlang node.
    node: Option<String>,
    /// When ranking by reductions, count them for this long instead of since each process started.
    #[schemars(range(min = 1))]
    window_ms: Option<u64>,
    /// Only processes whose registered name or label contains this.
    #[schemars(length(min = 1, max = 255))]
    name: Option<String>,
    /// Only processes of this application.
    #[schemars(length(min = 1, max = 255))]
    app: Option<String>,
    /// Only processes whose initial call contains this, such as `rabbit_reader` or `Shop.Cart.init`.
    #[schemars(length(min = 1, max = 255))]
    initial_call: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Rank the processes of all Erlang nodes";
    super::for_viewers(Operation::new("beam.top", summary, (Method::Get, "/v1/beam/top"), run))
        .docs("Each node sorts its own processes and sends only the top ones.")
        .examples(&[
            Example { command: "muster beam top", says: "the 20 with the most memory" },
            Example { command: "muster beam top --by binaries --app shop", says: "who holds on to large binaries" },
            Example { command: "muster beam top --by queue -n 5", says: "the 5 longest message queues" },
            Example { command: "muster beam top --by reductions --window-ms 1s", says: "what is busy right now" },
        ])
        .positional(&["cluster"])
        .short(&[("cluster", 'c'), ("limit", 'n')])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Top, OpError> {
    if input.window_ms.is_some() && input.by != SortBy::Reductions {
        return Err(OpError::field("window_ms", "requires `by` reductions"));
    }
    if input.window_ms >= Some(time_left(&call).0) {
        return Err(OpError::field("window_ms", "must end before the deadline").hint("allow more time with --deadline"));
    }
    let (limit, window) = (input.limit.unwrap_or(LIMIT_DEFAULT), input.window_ms.map(Duration::from_millis));
    let Input { node, by, name, app: application, initial_call, .. } = input;
    let attached = Attached::view(&call, input.cluster.as_deref()).await?;
    if name.is_some() || application.is_some() || initial_call.is_some() {
        attached.require_current_holder()?;
    }
    attached.ask(BeamRequest::Top(TopOptions { node, by, limit, window, name, application, initial_call })).await
}

fn render(top: Top) -> String {
    let row = |it: Process| {
        let name = it.name.or(it.label).unwrap_or(it.initial_call);
        let memory = human::size(it.memory_bytes);
        let binaries = human::optional(it.binary_bytes.map(human::size), "");
        vec![
            it.node,
            it.pid,
            name,
            memory,
            binaries,
            it.reductions.to_string(),
            it.queue.to_string(),
            it.current_function,
        ]
    };
    let rows: Vec<_> = top.processes.into_iter().map(row).collect();
    rpc::human::paragraphs([
        human::table(
            &["NODE", "PID", "NAME OR INITIAL CALL", "MEMORY", "BINARIES", "REDUCTIONS", "QUEUE", "CURRENT FUNCTION"],
            &rows,
        ),
        format!("{} of {} processes", rows.len(), top.total),
        text::silent(&top.silent),
    ])
}
