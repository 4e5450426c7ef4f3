//! `volume.inspect`: one volume, with its snapshots and files.

use compute::VolumeRecord;
use metadata::Metadata;
use ports::{GetFiles, Ports, VolumeFiles};
use rpc::{Call, Cell, Column, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replicas::{Reports, VolumeCopy, holders};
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
    /// The replicas of a replicated volume.
    #[serde(default)]
    copies: Vec<VolumeCopy>,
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
    /// Its file on its node; null if that does not answer, or if it is replicated.
    file: Option<String>,
    /// How much of the node's disk it takes; null also if the file is missing.
    used_mib: Option<u64>,
}

const LINES: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("state", "/state"),
    Column::plain("reason", "/reason"),
    Column::plain("node", "/node"),
    Column::plain("replicas", "/replicas"),
    Column { title: "size", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column { title: "used", pointer: "/used_mib", cell: Cell::Mebibytes },
    Column::plain("project", "/project"),
    Column::plain("attached to", "/vms"),
    Column::plain("file", "/file"),
    Column::duration("age", "/age_ms"),
];

const COPIES: &[Column] = &[
    Column::plain("REPLICA", "/node"),
    Column::plain("STATE", "/state"),
    Column::plain("LEADER", "/leader"),
    Column::plain("PERCENT", "/percent"),
    Column::bytes("FETCHED", "/fetched_bytes"),
    Column::plain("REPAIRED", "/repaired_blocks"),
    Column::plain("FOLDER", "/folder"),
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
    let reports = Reports::collect(&call, &metadata, vec![record]).await;
    let mut volume = super::current_view(&call, &metadata, record, &reports);
    let mut files = match record.replication {
        Some(_) => replicated_files(&call, &metadata, record).await.into_iter(),
        None => local_files(&call, record, &mut volume).await.into_iter(),
    };
    let stored = files.next().unwrap_or_default();
    let snapshots = record.snapshots.iter().map(|snapshot| Snapshot {
        name: snapshot.name.clone(),
        size_mib: snapshot.size_mib,
        age_ms: age_ms(&call, snapshot.created),
        stored: files.next().unwrap_or_default(),
    });
    Ok(Output { volume, stored, snapshots: snapshots.collect(), copies: reports.copies(&metadata, record) })
}

/// The volume's own file comes before those of its snapshots.
async fn local_files(call: &Call<Ports>, record: &VolumeRecord, volume: &mut VolumeView) -> Vec<Stored> {
    let ask = VolumeFiles { volume: record.id, snapshots: record.snapshots.iter().map(|it| it.id).collect() };
    let answer = call.context.hosts.call(record.node, fan_out_deadline(call), ask).await;
    match &answer {
        Err(error) if volume.reason.is_empty() => volume.reason.clone_from(&error.message),
        Ok(files) if volume.state == "ready" && files.first().is_some_and(|file| file.used_bytes.is_none()) => {
            volume.state = "missing".into();
            volume.reason = "its file is gone; put it back, or restore a snapshot".into();
        }
        _ => {}
    }
    answer
        .into_iter()
        .flatten()
        .map(|file| Stored { file: Some(file.path), used_mib: file.used_bytes.map(|bytes| bytes.div_ceil(1 << 20)) })
        .collect()
}

async fn replicated_files(call: &Call<Ports>, metadata: &Metadata, record: &VolumeRecord) -> Vec<Stored> {
    let nodes = Vec::from_iter(std::collections::BTreeSet::from_iter(holders(metadata, record)));
    let files = crate::usage::ask(call, metadata, nodes, GetFiles { with_journal: false }).await;
    let used_mib = |group| Some(files.values().filter_map(|it| it.replicas.get(&group)).max()?.div_ceil(1 << 20));
    record.groups().map(|group| Stored { file: None, used_mib: used_mib(group) }).collect()
}

fn text(output: Output) -> String {
    let mut parts = vec![human::record_of(LINES, &output)];
    parts.extend(output.copies.first().map(|_| human::table_of(COPIES, &output.copies)));
    parts.extend(output.snapshots.first().map(|_| human::table_of(SNAPSHOTS, &output.snapshots)));
    Vec::from_iter(parts.iter().map(|part| part.trim_end())).join("\n\n")
}
