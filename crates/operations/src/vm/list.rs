//! `vm.list`: all virtual machines.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::VmView;
use crate::listing::ListInput;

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

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let hosts = metadata.vms.values().filter_map(compute::VmRecord::reporting_node).collect();
    let silent = crate::silent_nodes::SilentNodes::among(&call, hosts).await;
    let owners = metadata.vm_owners();
    let (vms, next) = input.page(
        metadata.vm_names.range(input.range()),
        |name| call.principal.sees(owners.of(name)),
        |_, id| Some(super::view(&call, &metadata, metadata.vms.get(id)?, &silent)),
    );
    Ok(Output { vms, next })
}
