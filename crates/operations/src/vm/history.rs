//! `vm.history`: what happened to a virtual machine, from the cluster's events.

use base::Millis;
use ports::Ports;
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{latest, time_text};
use crate::limits::{SEARCH_PREVIEW_BYTES_MAX, SEARCH_RECORDS_MAX, SEARCHES_MAX};
use crate::topic::scan::{Filter, Leaders, Match, Order, Query, scan};

const SEARCH_TIME: Millis = Millis(5_000);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM's name; the VM may be deleted already.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// How many changes to show at most; 100 by default.
    #[schemars(range(min = 1, max = SEARCH_RECORDS_MAX))]
    limit: Option<usize>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// Newest first.
    changes: Vec<Change>,
    /// Whether there may be earlier ones.
    more: bool,
}

/// An event of a VM.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Change {
    /// Its number among the cluster's events.
    sequence: u64,
    /// Milliseconds since 1970.
    time_ms: i64,
    /// Such as `vm.running` or `vm.unhealthy`.
    event: String,
    /// The VM's phase afterwards.
    phase: String,
    /// Its node; null while it had none.
    node_name: Option<String>,
    /// May be empty.
    reason: String,
    vm_id: u64,
}

/// An event of a live move.
#[derive(Deserialize)]
struct Move {
    sequence: u64,
    time_ms: i64,
    event: String,
    source: String,
    target: String,
    reason: Option<String>,
    vm_id: u64,
}

impl From<Move> for Change {
    fn from(Move { sequence, time_ms, event, source, target, reason, vm_id }: Move) -> Change {
        let reason = format!("from {source} to {target}{}", reason.map(|it| format!(": {it}")).unwrap_or_default());
        let node_name = Some(if event == "vm.moved" { target } else { source });
        Change { sequence, time_ms, event, phase: "Running".into(), node_name, reason, vm_id }
    }
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/history");
    Operation::new("vm.history", "Show what happened to a virtual machine", route, run)
        .docs(
            "Shows its moves and its changes of phase and health, newest first, as far as the topic `muster.events` still has them.",
        )
        .examples(&[Example {
            command: "muster vm history web",
            says: "when and why web was started, moved or stopped",
        }])
        .positional_names(&["name"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .errors(crate::topic::consume::ERRORS)
        .limits(Limits { concurrent: SEARCHES_MAX, ..Limits::default() })
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let vm = metadata.vm(&input.name);
    let leaders = Leaders::new(&call, &crate::topic::find(&metadata, metadata::EVENTS_TOPIC)?.partitions, SEARCH_TIME);
    let ends = leaders.ends(0, vm.map(|vm| vm.created.0)).await?;
    let query = Query {
        filter: Filter::new(Some(r#""event":"vm."#), Some(input.name.clone()))?,
        order: Order::Newest,
        limit: input.limit.unwrap_or(100),
        preview_bytes: SEARCH_PREVIEW_BYTES_MAX,
    };
    let offsets = ends.begin.unwrap_or(ends.log_start_offset)..ends.high_watermark;
    let mut page = scan(&leaders, &query, [(0, offsets)].into()).await;
    if let Some(error) = page.failed.remove(&0) {
        return Err(error);
    }
    let mut changes: Vec<_> = page.matches.into_iter().filter_map(decode).collect();
    // Earlier VMs may have had the same name.
    let id = vm.map(|vm| vm.id.0).or(changes.first().map(|newest| newest.vm_id));
    let id = id.ok_or_else(|| crate::vm_lookup::missing(&metadata, &input.name))?;
    changes.retain(|change| change.vm_id == id);
    // The end of a guest aborts its move, and is published first.
    for place in (1..changes.len()).rev() {
        if changes[place - 1].event == "vm.move_aborted" {
            changes[place - 1].phase = changes[place].phase.clone();
        }
    }
    Ok(Output { changes, more: page.remaining.values().any(|offsets| !offsets.is_empty()) })
}

fn decode(Match { record, .. }: Match) -> Option<Change> {
    let json = record.encoding.decode("value", record.value?).ok()?;
    serde_json::from_slice(&json).or_else(|_| serde_json::from_slice::<Move>(&json).map(Change::from)).ok()
}

fn text(output: Output) -> String {
    let row = |it: Change| vec![time_text(it.time_ms), it.event, it.node_name.unwrap_or_default(), it.reason];
    let rows: Vec<_> = output.changes.into_iter().map(row).collect();
    let more = if output.more { "\nthere may be earlier changes" } else { "" };
    human::table(&["TIME", "EVENT", "NODE", "REASON"], &rows) + more
}
