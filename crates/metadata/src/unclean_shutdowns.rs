//! Records that a guest ended without writing out its disks. The mark is on the volumes, which outlive the VM.

use compute::{UncleanShutdown, VmDesired, VmPhase, VmRecord, VmReportEvent};

use crate::Metadata;
use crate::apply::Context;
use crate::volumes::mounts;

impl Metadata {
    /// Marks or clears the writable volumes of a VM after an accepted report. `vm` is the record from before the report.
    pub(crate) fn track_shutdown(&mut self, context: Context, vm: &VmRecord, event: &VmReportEvent) {
        let mounted: Vec<u64> = mounts(&vm.spec).filter(|mount| !mount.read_only).map(|mount| mount.id).collect();
        let starts = matches!(vm.phase, VmPhase::Starting | VmPhase::Restarting | VmPhase::Booting);
        match event {
            VmReportEvent::Exited { reason } if reason == compute::UNCLEAN_SHUTDOWN => {
                let ended = VmRecord { reason: reason.clone(), service: None, ..vm.clone() };
                self.publish_vm_event(context, &ended, "unclean_shutdown", vm.phase.as_str());
                // The VM of `muster run` may end just before its client deletes it.
                let is_attached = vm.spec.options.as_ref().is_some_and(|options| options.program.attached);
                let is_deleted = vm.desired == VmDesired::Deleted || is_attached;
                let mark = UncleanShutdown { deleted_vm: is_deleted.then(|| vm.name.clone()) };
                // A guest that started before cluster version 4 has no list.
                let written = vm.service.as_ref().and_then(|service| service.written_volumes.as_ref());
                self.mark_volumes(written.unwrap_or(&mounted), Some(&mark));
            }
            VmReportEvent::Started | VmReportEvent::Ready if starts => {
                if *event == VmReportEvent::Ready {
                    self.mark_volumes(&mounted, None);
                }
                if let Some(service) = self.vms.get_mut(&vm.id).and_then(|vm| vm.service.as_mut()) {
                    service.written_volumes = Some(mounted);
                }
            }
            _ => {}
        }
    }

    fn mark_volumes(&mut self, ids: &[u64], mark: Option<&UncleanShutdown>) {
        for id in ids {
            if let Some(name) = self
                .volumes
                .values()
                .find(|volume| volume.id == *id && volume.succeeded.is_some())
                .map(|volume| volume.name.clone())
            {
                self.volumes[&name].unclean = mark.cloned();
            }
        }
    }

    /// The volumes that the last VM of this name did not write out when it was deleted.
    #[must_use]
    pub fn volumes_left_unclean(&self, vm: &str) -> Vec<String> {
        let is_by_vm = |mark: &UncleanShutdown| mark.deleted_vm.as_deref() == Some(vm);
        let marked = self.volumes.values().filter(|volume| volume.unclean.as_ref().is_some_and(is_by_vm));
        marked.map(|volume| volume.name.clone()).collect()
    }

    /// Keeps a new VM from being blamed for the end of an earlier VM of its name.
    pub(crate) fn disown_unclean_volumes(&mut self, vm: &str) {
        for name in self.volumes_left_unclean(vm) {
            self.volumes[&name].unclean = Some(UncleanShutdown { deleted_vm: None });
        }
    }
}
