//! `event.list`: reads the cluster's events.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use futures::stream::iter;
use futures::{StreamExt, TryStreamExt};
use metadata::EVENTS_TOPIC;
use ports::Ports;
use records::RecordView;
use rpc::{Call, Example, Guard, Local, Method, OpError, Operation, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::{moment, time_text};
use crate::topic;
use crate::topic::consume::{ERRORS, read_range};
use crate::topic::position::ends;

const TAIL_DEFAULT: u32 = 50;
/// Records that are searched at once, going backwards.
const STEP: i64 = 1_024;
/// The fields that the text leaves out.
const INTERNAL: &[&str] =
    &["sequence", "meta_index", "epoch", "incarnation", "vm_id", "node", "endpoint", "phase", "raised_ms"];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only events that name this VM, topic, node or other object.
    name: Option<String>,
    /// Only events whose kind begins with this, such as `vm.` or `alert.raised`.
    kind: Option<String>,
    /// Only events since then: a time such as 2026-01-31T10:00:00Z, or an age such as 2h.
    since: Option<String>,
    /// Only the last so many events that match. By default 50, or all with `since`.
    #[schemars(range(max = 10_000))]
    tail: Option<u32>,
    /// Continue with new events.
    #[serde(default)]
    follow: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct EventView {
    /// Its offset in `muster.events`.
    offset: i64,
    /// Milliseconds since 1970.
    time_ms: i64,
    /// Its kind, such as `vm.running`.
    event: String,
    /// The object that it is about.
    subject: String,
    /// Its other fields.
    details: BTreeMap<String, Value>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("event.list", "Show what happened in the cluster", (Method::Get, "/v1/events"), run)
        .docs("Shows the topic `muster.events`, oldest event first. It keeps them for 30 days.")
        .examples(&[
            Example { command: "muster events -f", says: "the last 50 events, then new ones as they come" },
            Example { command: "muster events web --since 2h", says: "what happened to web" },
        ])
        .guard(Guard::Everything)
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .errors(ERRORS)
        .words(&["events"])
        .positional(&["name"])
        .local(&[("since", Local::Time)])
        .short(&[("follow", 'f'), ("tail", 'n')])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<EventView>, OpError> {
    if let Some(kind) = &input.kind
        && !metadata::EVENTS.iter().any(|(known, _)| known.starts_with(kind))
    {
        let error = OpError::field("kind", format!("is {kind:?}, with which no kind of event begins"));
        return Err(error.suggest(kind, metadata::EVENTS.iter().map(|(known, _)| *known)));
    }
    let since = input.since.as_deref().map(|text| moment("since", text, call.clock.now().wall)).transpose()?;
    let group = topic::find(&*topic::metadata_with(&call, EVENTS_TOPIC).await?, EVENTS_TOPIC)?.partitions[0];
    let ends = ends(&call, group, since.map(|since| since.max(0))).await?;
    let start = ends.begin.unwrap_or(ends.log_start_offset);
    let last = if input.follow { i64::MAX } else { ends.high_watermark };
    let call = Arc::new(call);
    let input = Arc::new(input);
    let read = |offsets| {
        let input = input.clone();
        let wanted = move |record| ready(Ok(decode(record).filter(|event| input.matches(event))));
        read_range(call.clone(), group, offsets).try_filter_map(wanted).boxed()
    };
    let Some(tail) = input.tail.or(since.is_none().then_some(TAIL_DEFAULT)) else { return Ok(read(start..last)) };
    let mut found = Vec::new();
    let mut end = ends.high_watermark;
    while found.len() < tail as usize && end > start {
        let earlier: Vec<_> = read(start.max(end - STEP)..end).try_collect().await?;
        found.splice(..0, earlier);
        end -= STEP;
    }
    let newest = found.split_off(found.len().saturating_sub(tail as usize));
    Ok(iter(newest).map(Ok).chain(read(ends.high_watermark..last)).boxed())
}

impl Input {
    fn matches(&self, event: &EventView) -> bool {
        self.kind.as_ref().is_none_or(|kind| event.event.starts_with(kind))
            && self
                .name
                .as_ref()
                .is_none_or(|name| event.subject == *name || event.details.values().any(|value| value == name))
    }
}

fn decode(record: RecordView) -> Option<EventView> {
    let mut details: BTreeMap<String, Value> =
        serde_json::from_slice(&record.encoding.decode("value", record.value?).ok()?).ok()?;
    Some(EventView {
        offset: record.offset,
        time_ms: details.remove("time_ms").and_then(|time| time.as_i64()).unwrap_or(record.timestamp_ms),
        event: details.remove("event")?.as_str()?.to_owned(),
        subject: record.key.unwrap_or_default(),
        details,
    })
}

fn text(event: EventView) -> String {
    let mut line = format!("{}  {:18}  {}", time_text(event.time_ms), event.event, event.subject);
    for (name, value) in &event.details {
        let value = human::text(value);
        if !INTERNAL.contains(&name.as_str()) && !value.is_empty() && value != event.subject {
            line += &format!("  {name}={value}");
        }
    }
    human::one_line(&line)
}
