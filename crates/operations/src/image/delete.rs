//! `image.delete`: removes the name of an image.

use base::ErrorCode;
use metadata::{Command, ImageChange};
use ports::Ports;
use rpc::human::{self, count};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The image.
    #[schemars(length(min = 1, max = 255))]
    name: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// The VMs for which its file is still kept.
    vms: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("image.delete", "Delete an image", (Method::Delete, "/v1/images/{name}"), run)
        .docs("VMs that use the image are not affected. Nodes remove its file once no name and no VM refers to it.")
        .examples(&[Example { command: "muster image delete shop", says: "no new VM can use the image shop" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(text)
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Output, OpError> {
    let before = latest(&call).await?;
    let change = ImageChange::Delete { name: name.clone() };
    let (_, after) = command(&call, Command::ChangeImages { change }).await.map_err(|error| match error.code {
        ErrorCode::NotFound => super::not_found(&before, &name),
        _ => error,
    })?;
    let vms = before.images.get(&name).map(|record| super::users(&call, &after, &record.image)).unwrap_or_default();
    Ok(Output { name, vms })
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.name);
    match output.vms.len() {
        0 => format!("image {name} is deleted"),
        vms => format!("image {name} is deleted; its file is kept for {}", count(vms, "VM")),
    }
}
