//! `vm.restart`: powers a virtual machine off and on.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission, human};

use super::{ByName, VmView};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new(
        "vm.restart",
        "Stop a virtual machine and start it again",
        (Method::Post, "/v1/vms/{name}/restart"),
        run,
    )
    .docs("The guest powers off as for `vm stop`. A VM that does not run is started; a suspended one boots afresh.")
    .examples(&[Example { command: "muster vm restart web --wait", says: "return when web runs again" }])
    .changes_state(Permission::Operate, Idempotency::Keyed)
    .positional_names(&["name"])
    .follow_up(FollowUp { flag: "wait", operation: "vm.wait", help: "Wait until it runs again" })
    .text(|vm: VmView| format!("vm {} will restart (now {})", human::one_line(&vm.name), vm.state_text()))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<VmView, OpError> {
    let changed = super::change(&call, &input.name, Command::RestartVm { name: input.name.clone() }).await?;
    changed.ok_or_else(|| crate::vm_lookup::missing(&call.context.core.metadata(), &input.name))
}
