//! `beam.trace`: calls, messages, spawns and garbage collections, as they happen.

use std::time::Duration;

use beam::limits::{TRACE_DURATION_MAX, TRACE_EVENTS_MAX};
use beam::{Activity, TraceEvent, TraceKind, TraceOptions};
use futures::future::ready;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use ports::{Ports, TraceOnHolder, failure};
use rpc::{Call, Example, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::holder::{self, Attached};

const DURATION_DEFAULT: Duration = Duration::from_secs(15);
const COUNT_DEFAULT: u32 = 100;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// A module, a function or one arity of it: `cart`, `cart:add`, `Shop.Cart.add/2`.
    function: Option<String>,
    /// Show the messages that are sent.
    #[serde(default)]
    sends: bool,
    /// Show the messages that arrive.
    #[serde(default)]
    receives: bool,
    /// Show the processes that are spawned, and those that end.
    #[serde(default)]
    spawns: bool,
    /// Show garbage collections.
    #[serde(default)]
    gc: bool,
    /// Only this process: a pid or a registered name.
    process: Option<String>,
    /// Also show results and exceptions.
    #[serde(default)]
    returns: bool,
    /// Stop after this many seconds; 15 by default.
    #[schemars(range(min = 1, max = TRACE_DURATION_MAX.as_secs()))]
    duration_s: Option<u64>,
    /// Stop after this many events; 100 by default.
    #[schemars(range(min = 1, max = TRACE_EVENTS_MAX))]
    count: Option<u32>,
    /// Only this Erlang node.
    node: Option<String>,
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Trace calls, messages, spawns or garbage collections on all Erlang nodes";
    super::for_operators(Operation::streaming("beam.trace", summary, (Method::Post, "/v1/beam/trace"), run))
        .docs("A trace ends at its limit of time or events, when the caller disconnects, or when muster dies.")
        .examples(&[
            Example {
                command: "muster beam trace Shop.Cart.add/2 --returns -n 10",
                says: "five calls with their results",
            },
            Example {
                command: "muster beam trace --process Shop.Cart --sends --receives",
                says: "the messages of one process",
            },
        ])
        .audited(&["cluster", "node", "function", "process", "sends", "receives", "spawns", "gc"])
        .positional(&["function"])
        .short(&[("cluster", 'c'), ("count", 'n')])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<TraceEvent>, OpError> {
    let Input { function, process, returns, duration_s, count, node, cluster, sends, receives, spawns, gc } = input;
    let wanted =
        [(sends, Activity::Send), (receives, Activity::Receive), (spawns, Activity::Spawn), (gc, Activity::Gc)];
    let activities: std::collections::BTreeSet<_> =
        wanted.into_iter().filter_map(|(is_on, activity)| is_on.then_some(activity)).collect();
    if function.is_none() && (activities.is_empty() || returns) {
        return Err(OpError::field("function", "is required")
            .hint("name a function, or use only `sends`, `receives`, `spawns` or `gc`"));
    }
    let function = function.unwrap_or_default();
    let (duration, count) = (duration_s.map_or(DURATION_DEFAULT, Duration::from_secs), count.unwrap_or(COUNT_DEFAULT));
    let attached = Attached::operate(&call, cluster.as_deref()).await?;
    if !activities.is_empty() {
        attached.require_current_holder()?;
    }
    let (holder, ask) =
        attached.address(&TraceOptions { node, function, activities, process, returns, duration, count })?;
    let moved = attached.moved(ask.epoch).map(Err).into_stream();
    let answers = call.context.hosts.follow(holder, &TraceOnHolder(ask));
    let answers = answers.map(|answer| holder::decode::<Option<TraceEvent>>(answer.map_err(failure)?));
    let until_null = stream::select(answers, moved).try_take_while(|event| ready(Ok(event.is_some())));
    let mut events = until_null.try_filter_map(|event| ready(Ok(event))).boxed().fuse();
    // A trace that cannot start fails the call, not its stream.
    let first = events.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(events).boxed())
}

fn render(TraceEvent { node, kind, at_us, pid, text }: TraceEvent) -> String {
    match kind {
        TraceKind::Started => return format!("{node}: {text}"),
        TraceKind::Ended => return format!("{node}: trace ended: {text}"),
        _ => {}
    }
    let time = at_us.and_then(|at| Timestamp::from_microsecond(at.try_into().ok()?).ok());
    let time = time.map(|time| time.strftime("%H:%M:%S%.6fZ").to_string());
    format!("{}  {node}  {}  {}", time.unwrap_or_default(), pid.unwrap_or_default(), text.replace('\n', "\n    "))
}
