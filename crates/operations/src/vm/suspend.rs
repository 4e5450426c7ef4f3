//! `vm.suspend` and `vm.resume`: stop a virtual machine with its memory saved, and continue it.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission, Typed};

use super::{ByName, VmView};
use crate::common::latest;
use crate::template::save::{Progress, save, text};

pub(super) fn suspend() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/suspend");
    Operation::streaming("vm.suspend", "Save a virtual machine's memory, and stop it", route, run_suspend)
        .docs("Its memory and root disk are kept on two nodes, and its connections end. `vm stop` discards what was saved. \
               VMs with secrets, volumes or a kept root, and whole systems, cannot be suspended.")
        .examples(&[Example { command: "muster vm suspend notebook", says: "until `muster vm resume notebook`" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(text)
}

pub(super) fn resume() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/resume");
    Operation::new("vm.resume", "Continue a suspended virtual machine", route, run_resume)
        .docs("Its programs go on where they were, with the clock set right.")
        .examples(&[Example { command: "muster vm resume notebook --wait", says: "and wait until it runs" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .follow_up(FollowUp { flag: "wait", operation: "vm.wait", help: "Wait until it runs" })
        .text(|vm: VmView| format!("vm {} continues", vm.name))
}

async fn run_suspend(call: Call<Ports>, input: ByName) -> Result<Typed<Progress>, OpError> {
    let metadata = latest(&call).await?;
    save(call, &metadata, crate::vm_lookup::find(&metadata, &input.name)?, None)
}

async fn run_resume(call: Call<Ports>, ByName { name }: ByName) -> Result<VmView, OpError> {
    let metadata = latest(&call).await?;
    let vm = crate::vm_lookup::find(&metadata, &name)?;
    if vm.suspended().is_none() && vm.phase != compute::VmPhase::Running {
        return Err(OpError::failed_precondition(format!("VM {name} is not suspended"))
            .hint(format!("`muster vm start {name}` boots it")));
    }
    super::change(&call, &name, Command::StartVm { name: name.clone() })
        .await?
        .ok_or_else(|| crate::vm_lookup::missing(&metadata, &name))
}
