//! Saved VMs. A template is an image that holds a running VM. A suspended VM is a stopped one whose next start is a clone of
//! itself.

use base::{StartId, Wall};

use crate::lifecycle::{self, Outcome};
use crate::{ImageKind, ImageRef, Template, VmOptions, VmPhase, VmRecord, VmSpec};

/// Part of the name that the image of a VM has until its suspension is committed.
pub const NAME_INFIX: &str = ".suspended-";

impl VmOptions {
    /// The template of which the VM is a clone.
    #[must_use]
    pub fn template(&self) -> Option<&Template> {
        self.image.as_ref()?.config.template.as_deref()
    }
}

impl VmRecord {
    /// The reason why the VM cannot be saved, if there is one.
    #[must_use]
    pub fn unsavable(&self) -> Option<&'static str> {
        let Some(options) = &self.spec.options else { return Some("it was created before cluster version 3") };
        let reasons = [
            (self.phase != VmPhase::Running, "it is not running"),
            (self.is_moving(), "it is moving to another node"),
            (self.spec.manager().is_some() || options.program.attached, "it belongs to an app, a job or `muster run`"),
            (self.spec.secrets().next().is_some(), "its memory holds secrets, which are never written to a disk"),
            (self.spec.tie(|_| false).is_some(), "it has a volume or a kept root disk, which could change meanwhile"),
            (options.disks.folders.is_some(), "it has folders; put their files into its image"),
            (options.image.as_ref().is_some_and(|image| image.kind == ImageKind::System), "it is a whole system"),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    /// The saved state with which its next start continues.
    #[must_use]
    pub fn suspended(&self) -> Option<&ImageRef> {
        self.service.as_ref()?.suspended.as_deref()
    }

    /// The settings for its host. A resumed guest has its files and its program already.
    #[must_use]
    pub fn start_spec(&self) -> VmSpec {
        let mut spec = self.spec.clone();
        if let (Some(saved), Some(options)) = (self.suspended(), &mut spec.options) {
            options.image = Some(saved.clone());
            options.program.entrypoint = None;
            options.program.command.clear();
            options.program.files.clear();
        }
        spec
    }
}

/// Stops the guest that was saved as `image`.
pub fn suspend(vm: &mut VmRecord, guest: StartId, image: ImageRef, now: Wall) -> Outcome {
    if vm.start_id() != guest || vm.unsavable().is_some() {
        return lifecycle::refused(vm, "was stopped or changed while it was being saved");
    }
    vm.service.get_or_insert_default().suspended = Some(Box::new(image));
    lifecycle::stop(vm, now)
}

/// Makes the VM's next start a boot.
pub fn discard(vm: &mut VmRecord) {
    if let Some(service) = &mut vm.service {
        service.suspended = None;
    }
}
