//! `vm.delete`: deletes a virtual machine and its disk, but not its console.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ByName;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// True if it is gone already; false while its node is still removing its files.
    gone: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("vm.delete", "Delete a virtual machine and its disk", (Method::Delete, "/v1/vms/{name}"), run)
        .docs(
            "A VM that writes to a volume is stopped first, as by `vm stop`; any other is killed. \
             It is listed as Deleting until its node has removed its files. Its console, the \
             topic vm.NAME.console, can still be read until a new VM of the same name is created or `topic delete` removes \
             it.",
        )
        .examples(&[Example { command: "muster vm delete web", says: "delete web; its console can still be read" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(text)
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Output, OpError> {
    // The name of a VM can have a prefix that the name of its app or job lacks.
    if let Some((_, manager)) = crate::common::latest(&call).await?.vm(&input.name).and_then(|vm| vm.spec.manager()) {
        rpc::require(&call.principal, rpc::Role::Operator, manager)?;
    }
    let left = super::change(&call, &input.name, Command::DeleteVm { name: input.name.clone() }).await?;
    Ok(Output { name: input.name, gone: left.is_none() })
}

fn text(output: Output) -> String {
    let gone = if output.gone { "is deleted" } else { "will be deleted, with its root disk; volumes stay" };
    format!("vm {} {gone}", human::one_line(&output.name))
}
