//! `vm.rollback`: gives a virtual machine the image and settings that it had before an update.

use base::{ClusterVersion, ErrorCode};
use compute::VmSpec;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Role, require};

use super::ByName;
use super::update::{Output, WAIT, replace_spec, text};
use crate::common::latest;

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/rollback");
    Operation::new("vm.rollback", "Undo the update of a virtual machine", route, run)
        .docs(
            "Restores the image and settings that the VM had before its last update, skipping updates that did not work. \
             Data on volumes and the values of secrets stay as they are.",
        )
        .examples(&[Example { command: "muster vm rollback web --wait", says: "go back to the version that worked" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .follow_up(WAIT)
        .text(|output| text(output, "is rolled back"))
}

async fn run(call: Call<Ports>, ByName { name }: ByName) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let vm = crate::vm_lookup::find(&metadata, &name)?;
    if let Some(reason) = metadata.too_early(ClusterVersion::V4) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let Some(previous) = vm.previous_spec() else {
        return Err(OpError::failed_precondition(format!("VM {name} has no earlier settings"))
            .hint(format!("change it with `muster vm update {name}`")));
    };
    authorize(&call, &vm.spec, previous)?;
    if vm.spec.keeps_root() && !previous.keeps_root() {
        let message = format!("VM {name} is unchanged, because its earlier settings would delete its kept root disk");
        return Err(OpError::failed_precondition(message)
            .hint(format!("change it with `muster vm update {name}`; `--unset keep-root` discards that disk")));
    }
    replace_spec(&call, &metadata, vm, previous.clone()).await
}

/// Requires the roles that an update would need for each volume, secret and image that the VM regains.
pub(crate) fn authorize(call: &Call<Ports>, current: &VmSpec, previous: &VmSpec) -> Result<(), OpError> {
    let mounts = |spec: &VmSpec| spec.options.as_ref().map(|options| options.disks.volumes.clone()).unwrap_or_default();
    for mount in mounts(previous).iter().filter(|mount| !mounts(current).contains(mount)) {
        require(&call.principal, Role::Operator, &mount.name)?;
    }
    for secret in previous.secrets().filter(|secret| current.secrets().all(|kept| kept != *secret)) {
        require(&call.principal, Role::Operator, secret)?;
    }
    for folder in previous.folders().iter().filter(|folder| !current.folders().contains(folder)) {
        rpc::require(&call.principal, rpc::Role::Viewer, &folder.name)?;
    }
    if previous.imported_image().is_some_and(|image| current.imported_image() != Some(image)) {
        require(&call.principal, Role::Viewer, &previous.image)?;
    }
    Ok(())
}
