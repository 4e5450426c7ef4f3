//! `volume.inspect`: one volume, with its snapshots and files.

use ports::{Ports, VolumeFiles};
use rpc::{Call, Cell, Column, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ByName, VolumeView};
use crate::common::{age_ms, fan_out_deadline, latest};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    #[serde(flatten)]
    pub volume: VolumeView,
    #[serde(flatten)]
    stored: Stored,
    /// The oldest first.
    snapshots: Vec<Snapshot>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Snapshot {
    name: String,
    size_mib: u64,
    age_ms: u64,
    #[serde(flatten)]
    stored: Stored,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Stored {
    /// Its file on its node; null if that does not answer.
    file: Option<String>,
    /// How much of the node's disk it takes; null also if the file is missing.
    used_mib: Option<u64>,
}

const LINES: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("state", "/state"),
    Column::plain("reason", "/reason"),
    Column::plain("node", "/node"),
    Column { title: "size", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column { title: "used", pointer: "/used_mib", cell: Cell::Mebibytes },
    Column::plain("project", "/project"),
    Column::plain("attached to", "/vms"),
    Column::plain("file", "/file"),
    Column::duration("age", "/age_ms"),
];

const SNAPSHOTS: &[Column] = &[
    Column::plain("SNAPSHOT", "/name"),
    Column { title: "USED", pointer: "/used_mib", cell: Cell::Mebibytes },
    Column::duration("AGE", "/age_ms"),
    Column::plain("FILE", "/file"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("volume.inspect", "Show a volume and its snapshots", (Method::Get, "/v1/volumes/{name}"), run)
        .docs("Also asks the volume's node where the files are and how much space they take.")
        .examples(&[Example { command: "muster volume inspect data", says: "show everything about data" }])
        .positional_names(&["name"])
        .reads_state()
        .aliases(&["show", "describe"])
        .text(text)
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let record = super::find(&metadata, &input.name)?;
    let silent = super::SilentNodes::among(&call, [record.node].into()).await;
    let mut volume = super::current_view(&call, &metadata, record, &silent);
    let ask = VolumeFiles { volume: record.id, snapshots: record.snapshots.iter().map(|it| it.id).collect() };
    let answer = call.context.hosts.call(record.node, fan_out_deadline(&call), ask).await;
    match &answer {
        Err(error) if volume.reason.is_empty() => volume.reason.clone_from(&error.message),
        Ok(files) if volume.state == "ready" && files.first().is_some_and(|file| file.used_bytes.is_none()) => {
            volume.state = "missing".into();
            volume.reason = "its file is gone; put it back, or restore a snapshot".into();
        }
        _ => {}
    }
    let mut files = answer
        .into_iter()
        .flatten()
        .map(|file| Stored { file: Some(file.path), used_mib: file.used_bytes.map(|bytes| bytes.div_ceil(1 << 20)) });
    let stored = files.next().unwrap_or_default();
    let snapshots = record.snapshots.iter().map(|snapshot| Snapshot {
        name: snapshot.name.clone(),
        size_mib: snapshot.size_mib,
        age_ms: age_ms(&call, snapshot.created),
        stored: files.next().unwrap_or_default(),
    });
    Ok(Output { volume, stored, snapshots: snapshots.collect() })
}

fn text(output: Output) -> String {
    let record = human::record_of(LINES, &output);
    let table = if output.snapshots.is_empty() { String::new() } else { human::table_of(SNAPSHOTS, &output.snapshots) };
    format!("{}\n\n{table}", record.trim_end()).trim_end().to_owned()
}
