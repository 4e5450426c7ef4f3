//! `volume.list`: all volumes.

use ports::Ports;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::VolumeView;
use crate::listing::ListInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    volumes: Vec<ListedVolume>,
    /// Pass this as `after` to get the next volumes; null at the end of the list.
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ListedVolume {
    #[serde(flatten)]
    volume: VolumeView,
    /// The space that it takes on one node, with its snapshots; null if the node does not tell.
    used_bytes: Option<u64>,
}

const COLUMNS: &[Column] = &[
    Column::plain("VOLUME", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("NODE", "/node"),
    Column { title: "SIZE", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column::bytes("USED", "/used_bytes"),
    Column::plain("SNAPSHOTS", "/snapshot_count"),
    Column::plain("VMS", "/vms"),
    Column::plain("REPLICAS", "/replicas"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("REASON", "/reason"),
];

pub(crate) fn operation() -> Operation<Ports> {
    let empty = "no volumes; create one with `muster volume create NAME`";
    Operation::new("volume.list", "List the volumes", (Method::Get, "/v1/volumes"), run)
        .docs("Shows each volume with its node, or the leader of its replicas, and the VMs that it is attached to. The space used includes its snapshots.")
        .examples(&[Example { command: "muster volume list", says: "every volume" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("volumes", "name")
        .aliases(&["ls"])
        .table("/volumes", COLUMNS, empty)
}

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let nodes: std::collections::BTreeSet<_> =
        metadata.volumes.values().flat_map(|volume| super::replicas::holders(&metadata, volume)).collect();
    let files = crate::usage::ask(&call, &metadata, Vec::from_iter(nodes), ports::GetFiles { with_journal: false });
    let reports = super::Reports::collect(&call, &metadata, metadata.volumes.values().collect());
    let (reports, files) = futures::join!(reports, files);
    let listed = |volume: VolumeView| {
        let record = &metadata.volumes[&volume.name];
        let used = super::replicas::holders(&metadata, record).filter_map(|node| files.get(&node)?.of_volume(record));
        ListedVolume { used_bytes: used.max(), volume }
    };
    let (volumes, next) = input.page(
        metadata.volumes.range(input.range()),
        |name| call.principal.sees(name),
        |_, volume| Some(listed(super::current_view(&call, &metadata, volume, &reports))),
    );
    Ok(Output { volumes, next })
}
