//! `node.inspect`: one node, with its VMs and the contents of its disk.

use base::ErrorCode;
use ports::{DiskItem, GetFiles, GetLoad, Load, Ports, unexpected};
use rpc::human::{self, count, paragraphs};
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ByNode;
use super::list::{NodeView, views};
use crate::common::{ask_heard_among, find_node, is_large, statuses};
use crate::silent_nodes::SilentNodes;
use crate::{disk_contents, usage};

/// The text leaves out smaller items.
const ITEMS_SHOWN_MAX: usize = 15;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    #[serde(flatten)]
    node: NodeView,
    /// The VMs that are assigned to it.
    vms: Vec<VmUsage>,
    /// The contents of its disk, largest first; empty if it does not answer.
    disk: Vec<DiskItem>,
}

/// Figures are null while they are unknown.
#[derive(Serialize, Deserialize, JsonSchema)]
struct VmUsage {
    name: String,
    state: String,
    cpus: u32,
    /// 100 is one core of the host.
    cpu_percent: Option<f64>,
    memory_mib: u64,
    /// Resident memory on the host, with the hypervisor.
    memory_used_bytes: Option<u64>,
    /// Without its image and its volumes.
    disk_used_bytes: Option<u64>,
}

const LINES: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("state", "/state"),
    Column::plain("reason", "/reason"),
    Column::plain("lifecycle", "/lifecycle"),
    Column::plain("role", "/meta_role"),
    Column::plain("replicas", "/replicas"),
    Column::plain("api", "/api"),
    Column::plain("kafka", "/kafka"),
    Column::plain("peer", "/peer"),
    Column::plain("labels", "/labels"),
    Column::plain("version", "/version"),
    Column::plain("accelerator", "/accelerator"),
    Column::plain("why not kvm", "/without_kvm"),
];
const VMS: &[Column] = &[
    Column::plain("VM", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("CPUS", "/cpus"),
    Column { title: "CPU", pointer: "/cpu_percent", cell: Cell::Percent },
    Column { title: "MEMORY", pointer: "/memory_mib", cell: Cell::Mebibytes },
    Column::bytes("USED WITH QEMU", "/memory_used_bytes"),
    Column::bytes("DISK WITHOUT VOLUMES", "/disk_used_bytes"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.inspect", "Show a node: its load, its VMs, and what fills its disk", (Method::Get, "/v1/nodes/{node}"), run)
.docs("CPU, memory and disk are those of the whole host. A disk that fills steadily is shown with the time until it is full.")
.examples(&[Example { command: "muster node inspect node1", says: "everything about node1" }])
.guard(Guard::Handler).scope(Scope::EveryNode).errors(&[ErrorCode::NotFound]).positional(&["node"]).aliases(&["show", "describe"]).text(text)
}

async fn run(call: Call<Ports>, input: ByNode) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let id = find_node(&metadata, &input.node)?;
    // In a large cluster, this node knows from the voters what the others could tell.
    let is_witness = |node| node == id || node == call.context.core.me() || !is_large(&call);
    let witnesses = metadata.nodes.values().filter(|record| is_witness(record.member.node)).cloned().collect();
    let (asked, mut loads, mut files) = futures::join!(
        ask_heard_among(&call, witnesses),
        usage::ask(&call, &metadata, vec![id], GetLoad),
        usage::ask(&call, &metadata, vec![id], GetFiles { with_journal: true }),
    );
    let load = loads.remove(&id);
    let files = files.remove(&id);
    let mut disk = match (statuses(&asked).find(|status| status.node == id), &files, &load) {
        (Some(status), Some(files), Some(load)) => disk_contents(&metadata, status, files, load.now.disk_used_bytes),
        _ => Vec::new(),
    };
    disk.retain(|item| usage::disk::is_visible(&call, item));
    let silent = SilentNodes::from_answers(&asked);
    let vms =
        metadata.vms.values().filter(|vm| vm.is_on(id) && call.principal.sees(vm.owner_name())).map(|vm| VmUsage {
            name: vm.name.clone(),
            state: crate::vm::view(&call, &metadata, vm, &silent).state,
            cpus: vm.spec.cpus,
            cpu_percent: load.as_ref().and_then(|load| load.now.vm_cpu_percent(load.before.as_ref(), vm.id.0)),
            memory_mib: vm.spec.memory_mib,
            memory_used_bytes: load.as_ref().and_then(|load| Some(load.now.vms.get(&vm.id.0)?.memory_bytes)),
            disk_used_bytes: files.as_ref().and_then(|files| files.vms.get(&vm.id).copied()),
        });
    let node = views(&metadata, &asked).into_iter().find(|view| view.id == id.0).ok_or_else(unexpected)?;
    Ok(Output { node: NodeView { usage: load.as_ref().map(Load::usage), ..node }, vms: vms.collect(), disk })
}

fn text(Output { node, vms, disk }: Output) -> String {
    let mut parts = vec![human::record_of(LINES, &node)];
    if let Some(usage) = node.usage {
        let [used, total, of_vms, disk_used, free] = [
            usage.memory_used_bytes,
            usage.memory_total_bytes,
            usage.vms_memory_bytes,
            usage.disk_used_bytes,
            usage.disk_free_bytes,
        ]
        .map(human::size);
        let forecast =
            usage.disk_full_in_ms.map(|ms| format!(", full in about {}", human::duration(ms))).unwrap_or_default();
        let lines = [
            format!("cpu     {:.0}% of {}", usage.cpu_percent, count(node.cores as usize, "core")),
            format!("memory  {used} of {total}, of which VMs use {of_vms}"),
            format!("disk    {disk_used} used ({}%), {free} free{forecast}", usage.disk_percent),
        ];
        parts.push(lines.join("\n"));
    }
    if !vms.is_empty() {
        parts.push(human::table_of(VMS, &vms));
    }
    if !disk.is_empty() {
        let (shown, rest) = disk.split_at(disk.len().min(ITEMS_SHOWN_MAX));
        let mut rows: Vec<_> = shown.iter().map(|item| vec![item.title(), human::size(item.bytes)]).collect();
        if !rest.is_empty() {
            rows.push(vec![
                format!("{} more (see --json)", rest.len()),
                human::size(rest.iter().map(|item| item.bytes).sum()),
            ]);
        }
        parts.push(human::table(&["ON DISK", "SIZE"], &rows));
    }
    paragraphs(parts)
}
