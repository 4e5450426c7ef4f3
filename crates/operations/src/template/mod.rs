//! Templates: images that hold a running VM. Copies, backups and removal are those of other images.

mod create;
mod delete;
mod list;
pub(crate) mod save;

use compute::{ImageKind, VmSpec};
use metadata::{ImageRecord, Metadata};
use ports::Ports;
use rpc::{OpError, Operation};

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![create::operation(), delete::operation(), list::operation()]
}

pub(crate) fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a ImageRecord, OpError> {
    let record = metadata.images.get(name).filter(|record| record.image.kind == ImageKind::Template);
    record.ok_or_else(|| {
        OpError::not_found(format!("there is no template {name:?}")).hint("`muster template list` shows all templates")
    })
}

/// A clone has the hardware of its original.
pub(crate) fn check_clone(spec: &VmSpec) -> Result<(), OpError> {
    let Some(options) = &spec.options else { return Ok(()) };
    let Some(template) = options.template() else { return Ok(()) };
    let differences = [
        ("cpus", spec.cpus != template.cpus),
        ("memory_mib", spec.memory_mib != template.memory_mib),
        ("volume", !options.disks.volumes.is_empty()),
        ("folder", options.disks.folders.is_some()),
        ("keep_root", options.disks.keep_root),
        ("root_size", options.disks.root_bytes.is_some()),
    ];
    match differences.into_iter().find(|(_, differs)| *differs) {
        Some((field, _)) => {
            Err(OpError::field(field, "is not possible: a clone has the CPUs, memory and disks of its template"))
        }
        None => Ok(()),
    }
}
