//! `beam.status`: the nodes of an Erlang cluster and what is wrong with them, now or in the past.

use base::Wall;
use beam::{NodeSample, Sample, Status, Usage};
use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use metadata::limits::SAMPLE_INTERVAL_DEFAULT;
use metadata::samples_topic;
use ports::{BeamRequest, Ports, unexpected};
use rpc::human::{self, count};
use rpc::{Call, Example, Local, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder::{self, Attached};
use super::text;
use crate::common::moment;

/// How far a sample may be from the time that was asked for, beyond the interval. People give times in minutes.
const TOLERANCE_MS: u64 = 60_000;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// Show the past: `2h ago` or 2026-01-31T03:12:00Z; on the command line also local times such as 03:12.
    #[schemars(length(max = 100))]
    at: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    cluster: String,
    /// When the sample was taken, in milliseconds since 1970.
    time_ms: i64,
    /// With `at`: the same time as text, in the zone of `at`.
    recorded: Option<String>,
    /// Set if nothing was recorded around `at`: how much older the sample is.
    gap_ms: Option<u64>,
    #[serde(flatten)]
    status: Status,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Show the nodes of an Erlang cluster and their problems";
    super::for_viewers(Operation::new("beam.status", summary, (Method::Get, "/v1/beam/status"), run))
        .docs(
            "Shows who sees whom, memory, run queues and limits, and explains each problem. A node that does not answer \
             by the deadline is listed with the reason.",
        )
        .examples(&[
            Example { command: "muster beam status", says: "the only attached cluster, now" },
            Example { command: "muster beam status shop --at 03:12", says: "shop, last night" },
        ])
        .positional(&["cluster"])
        .local(&[("at", Local::Time)])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let now = call.clock.now().wall;
    let at = input.at.map(|at| parse(&at, now)).transpose()?;
    let attached = Attached::view(&call, input.cluster.as_deref()).await?;
    if let Some((at, zone)) = at {
        return recorded(&call, attached.name, at, zone).await;
    }
    let sample: Sample = attached.ask(BeamRequest::Sample).await?;
    Ok(Output { cluster: attached.name, time_ms: now.0, recorded: None, gap_ms: None, status: Status::of(&sample) })
}

fn parse(text: &str, now: Wall) -> Result<(Wall, Offset), OpError> {
    let at = moment("at", text, now)?;
    if at > now.0.saturating_add_unsigned(TOLERANCE_MS) {
        return Err(OpError::field("at", format!("is {text:?}, which is in the future")));
    }
    let zone = Pieces::parse(text).ok().and_then(|pieces| pieces.to_numeric_offset());
    Ok((Wall(at), zone.unwrap_or(Offset::UTC)))
}

/// Also of a cluster that has been detached.
async fn recorded(call: &Call<Ports>, cluster: String, at: Wall, zone: Offset) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let attachment = holder::find(call, &metadata, &cluster);
    let Some(group) = metadata.topics.get(&samples_topic(&cluster)).and_then(|topic| topic.partitions.first()) else {
        return Err(attachment.err().unwrap_or_else(unexpected));
    };
    let found = records::sample_at(&*call.context.core, *group, at, call.deadline).await?;
    let missing = || OpError::not_found(format!("there is no sample of {cluster} from that time"));
    let (time, sample) = found.ok_or_else(missing)?;
    let second = Timestamp::from_second(time.0 / 1_000).map_err(|_| missing())?;
    let recorded = second.display_with_offset(zone).to_string().replace('T', " ");
    let distance = time.0.abs_diff(at.0);
    if time > at && distance > TOLERANCE_MS {
        return Err(missing().hint(format!("the oldest one is from {recorded}")));
    }
    let interval = attachment.map_or(SAMPLE_INTERVAL_DEFAULT.0, |attachment| attachment.settings.interval_ms);
    let gap_ms = (distance > interval + TOLERANCE_MS).then_some(distance);
    Ok(Output { cluster, time_ms: time.0, recorded: Some(recorded), gap_ms, status: Status::of(&sample) })
}

fn render(Output { cluster, recorded, gap_ms, status, .. }: Output) -> String {
    let nodes = match (status.nodes.len(), status.silent.len()) {
        (up, 0) => count(up, "node"),
        (up, silent) => format!("{up} of {} up", count(up + silent, "node")),
    };
    let problems =
        if status.problems.is_empty() { "no problems".to_owned() } else { count(status.problems.len(), "problem") };
    let when = recorded.map(|time| format!(" at {time}")).unwrap_or_default();
    let gap = gap_ms.map(|gap| {
        format!("Nothing was recorded at the time you asked for. This sample is {} older.", human::duration(gap))
    });
    let silent = status.silent.iter().map(|silent| vec![silent.node.clone(), "no answer".to_owned()]);
    let mut rows: Vec<_> = status.nodes.iter().map(|node| row(node, &status)).chain(silent).collect();
    rows.sort();
    rpc::human::paragraphs([
        format!("{cluster}{when}: {nodes}, {problems}"),
        gap.unwrap_or_default(),
        human::table(&["NODE", "VERSION", "UP", "MEMORY", "PROCESSES", "PORTS", "ATOMS", "RUN QUEUE", "SEES"], &rows),
        text::section("Problems", status.problems.into_iter().map(|problem| format!("- {}", problem.reason))),
    ])
}

fn row(node: &NodeSample, status: &Status) -> Vec<String> {
    let usage = |Usage { used, limit }: &Usage| format!("{used} ({}%)", used.saturating_mul(100) / limit.max(&1));
    let elixir = node.elixir.as_ref().map(|version| format!(", Elixir {version}")).unwrap_or_default();
    vec![
        node.node.clone(),
        format!("OTP {}{elixir}", node.otp),
        human::duration(node.uptime_ms),
        rpc::human::size(node.memory.total_bytes),
        usage(&node.processes),
        usage(&node.ports),
        usage(&node.atoms),
        node.run_queue.to_string(),
        sees(node, status),
    ]
}

/// Names the shorter list: the nodes that it sees, or those that it does not.
fn sees(node: &NodeSample, status: &Status) -> String {
    let all = status.nodes.iter().map(|other| &other.node).chain(status.silent.iter().map(|other| &other.node));
    let missing: Vec<_> = all.filter(|other| **other != node.node && !node.sees.contains(other)).cloned().collect();
    match (node.sees.len(), missing.len()) {
        (0, _) => "none".to_owned(),
        (_, 0) => "all".to_owned(),
        (seen, unseen) if unseen <= seen => format!("all but {}", missing.join(", ")),
        _ => format!("only {}", node.sees.join(", ")),
    }
}
