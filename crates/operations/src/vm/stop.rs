//! `vm.stop`: powers off a virtual machine.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::{ByName, VmView};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("vm.stop", "Stop a virtual machine", (Method::Post, "/v1/vms/{name}/stop"), run)
        .docs("Asks the guest to power off. Its program is killed after the stop grace, 10 s by default; volumes and a kept root are then written out. The VM keeps its disk and stays stopped until it is started again.")
        .examples(&[Example { command: "muster vm stop web", says: "power off web" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|vm: VmView| format!("vm {} will stop (now {})", human::one_line(&vm.name), vm.state_text()))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<VmView, OpError> {
    let changed = super::change(&call, &input.name, Command::StopVm { name: input.name.clone() }).await?;
    changed.ok_or_else(|| crate::vm_lookup::missing(&call.context.core.metadata(), &input.name))
}
