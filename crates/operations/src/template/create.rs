//! `template.create`: saves a running VM.

use base::ErrorCode;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::save::{Progress, save, text};
use crate::common::{latest, not_valid};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Its name among the images. A template of that name is replaced.
    #[schemars(length(min = 1, max = 255))]
    name: String,
    /// The running VM to save.
    #[schemars(length(min = 1, max = 63))]
    from: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/templates");
    Operation::streaming("template.create", "Save a running VM, so that clones of it start without booting", route, run)
        .docs("The VM pauses while its memory and root disk are copied. It must have no secrets, volumes or kept root, and must \
               not be a whole system. Clones run on nodes with the same QEMU and the same model of processor.")
        .examples(&[Example { command: "muster template create python --from warm", says: "then `muster run --template python`" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .names(&["name", "from"])
        .positional(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, Input { name, from }: Input) -> Result<Typed<Progress>, OpError> {
    metadata::valid_image_name(&name).map_err(|reason| not_valid("name", reason))?;
    let metadata = latest(&call).await?;
    if metadata.images.contains_key(&name) && super::find(&metadata, &name).is_err() {
        return Err(OpError::new(
            ErrorCode::AlreadyExists,
            format!("an image is called {name}, and templates share their names"),
        ));
    }
    let vm = crate::vm_lookup::find(&metadata, &from)?;
    crate::rights::require_vm_roles(&call, &vm.spec)?;
    save(call, &metadata, vm, Some(name))
}
