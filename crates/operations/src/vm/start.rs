//! `vm.start`: starts a stopped or failed virtual machine.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::{ByName, VmView};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("vm.start", "Start a stopped or failed virtual machine", (Method::Post, "/v1/vms/{name}/start"), run)
        .docs("If the VM has no node, one is chosen first. Each start counts up the VM's incarnation.")
        .examples(&[Example { command: "muster vm start web", says: "start web again" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|vm: VmView| format!("vm {} will start (now {})", human::one_line(&vm.name), vm.state_text()))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<VmView, OpError> {
    let changed = super::change(&call, &input.name, Command::StartVm { name: input.name.clone() }).await?;
    changed.ok_or_else(|| crate::vm_lookup::missing(&call.context.core.metadata(), &input.name))
}
