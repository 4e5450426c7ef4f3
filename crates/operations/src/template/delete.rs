//! `template.delete`: removes the name of a template.

use metadata::{Command, ImageChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::{Named, command, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The template.
    #[schemars(length(min = 1, max = 255))]
    name: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/templates/{name}");
    Operation::new("template.delete", "Delete a template", route, run)
        .docs("Its file stays for as long as VMs, apps or jobs use it.")
        .examples(&[Example { command: "muster template delete python", says: "nothing new can use it" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(|template: Named| format!("template {} is deleted", template.name))
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Named, OpError> {
    super::find(&*latest(&call).await?, &name)?;
    command(&call, Command::ChangeImages { change: ImageChange::Delete { name: name.clone() } }).await?;
    Ok(Named { name })
}
