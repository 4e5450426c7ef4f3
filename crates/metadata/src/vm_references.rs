//! What a VM refers to in other tables.

use base::ErrorCode;
use compute::VmSpec;

use crate::apply::{Refusal, refuse};
use crate::{Metadata, no_lease};

impl Metadata {
    /// Checks the settings with which a VM is created or updated.
    pub(crate) fn check_references(&self, name: &str, spec: &VmSpec) -> Result<(), Refusal> {
        if let Some(node) = spec.node {
            self.find_node(node)?;
        }
        // Nodes remove a file as soon as nothing refers to it.
        if let Some(image) = spec.options.as_ref().and_then(|options| options.image.as_ref())
            && !self.needed_images().contains_key(image.digest.as_str())
        {
            let message = format!("the image {} was just deleted or replaced", spec.image);
            return refuse(ErrorCode::NotFound, message);
        }
        if let Some(folder) =
            spec.folders().iter().find(|it| !self.needed_images().contains_key(it.image.digest.as_str()))
        {
            return refuse(ErrorCode::NotFound, format!("the image {} was just deleted or replaced", folder.name));
        }
        if let Some(lease) = spec.owner().filter(|lease| !self.kv.leases.contains_key(lease)) {
            return refuse(ErrorCode::NotFound, no_lease(lease));
        }
        if self.vm(name).is_some_and(|vm| changes_image_of_kept_root(&vm.spec, spec)) {
            let message = format!(
                "VM {name} keeps its root disk, which fits no other image; add `--unset keep-root` to discard that disk"
            );
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        self.check_claims_of_apps(name, spec)?;
        self.check_secrets(spec.secrets())?;
        self.check_volumes(name, spec)
    }
}

fn changes_image_of_kept_root(old: &VmSpec, new: &VmSpec) -> bool {
    let [before, after] = [old, new].map(|spec| Some(&spec.options.as_ref()?.image.as_ref()?.digest));
    old.keeps_root() && new.keeps_root() && before != after
}
