//! `vm.list`: all virtual machines.

use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::VmView;
use crate::Ports;
use crate::common::{keys_after, page, read};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only VMs whose names come after this one: the `next` of the answer before.
    after: Option<String>,
    /// How many VMs to return at most.
    #[schemars(range(min = 1))]
    limit: Option<u32>,
    /// Answer from this node's copy of the state, without asking the leader.
    #[serde(default)]
    stale: bool,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    vms: Vec<VmView>,
    /// Pass this as `after` to get the next VMs; null at the end of the list.
    next: Option<String>,
}

pub(crate) const COLUMNS: &[Column] = &[
    Column::plain("VM", "/name"),
    Column::plain("PHASE", "/state"),
    Column::plain("NODE", "/node"),
    Column::plain("EPOCH", "/epoch"),
    Column::plain("INCARNATION", "/incarnation"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("HEALTH", "/health"),
    Column::plain("EXIT", "/exit_code"),
    Column::plain("REASON", "/reason"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("vm.list", "List the virtual machines", (Method::Get, "/v1/vms"), run)
        .docs("Shows each VM's phase as its node reported it last, or Unknown while that node is unreachable.")
        .examples(&[Example { command: "muster vm list", says: "every VM with its phase and node" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("vms", "name")
        .aliases(&["ls"])
        .table("/vms", COLUMNS, "no VMs; create one with `muster vm create NAME`")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = read(&call, input.stale).await?;
    let hosts = metadata.vms.values().filter_map(compute::VmRecord::reporting_node).collect();
    let silent = super::SilentNodes::among(&call, hosts).await;
    let owners = metadata.vm_owners();
    let visible =
        metadata.vm_names.range(keys_after(input.after)).filter(|(name, _)| call.principal.sees(owners.of(name)));
    let vms = visible.filter_map(|(_, id)| metadata.vms.get(id));
    let size =
        |vm: &VmView| 1_024 + vm.reason.len() + vm.exit_reason.as_ref().map_or(0, String::len) + vm.placement.len();
    let views = vms.map(|vm| super::view(&call, &metadata, vm, &silent));
    let (vms, next) = page(views, input.limit, size, |last| last.name.clone());
    Ok(Output { vms, next })
}
