//! Makes an image of a guest that runs on this node.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use compute::{ImageConfig, ImageKind, ImageRef, Template, VmRecord};
use engine::{Request, Target};
use metadata::{Command, ImageChange};
use ports::SaveVm;
use vmm::Vmm;
use workers::{Failure, Result, Services};

use super::Imports;

impl Imports {
    pub fn serve_templates(&self, services: &Services, vmm: Arc<Vmm>) {
        let imports = self.clone();
        services.answer(move |SaveVm { guest, template }| {
            let imports = imports.clone();
            let vmm = vmm.clone();
            async move {
                let turn = imports.saving.lock().await;
                imports.handle.request_within(REQUEST_DEADLINE_DEFAULT, Target::Here, Request::Barrier).await?;
                let vm =
                    imports.handle.metadata().vm_of_guest(guest).ok().filter(|vm| vm.unsavable().is_none()).cloned();
                let vm = vm.ok_or_else(|| {
                    Failure::new(ErrorCode::FailedPrecondition, "it was stopped or changed meanwhile")
                })?;
                let image = match template {
                    Some(name) => imports.save(&vmm, &vm, name, false).await?,
                    None => imports.suspend(&vmm, &vm).await?,
                };
                drop(turn);
                Ok(imports.images.replicate(&image).await.err().map(|reason| reason.to_string()))
            }
        });
    }

    async fn save(&self, vmm: &Vmm, vm: &VmRecord, name: String, stays_halted: bool) -> Result<ImageRef> {
        let scratch = self.store.on_disk(images::Store::scratch).await?;
        let version = self.handle.metadata().cluster_version;
        let mut template = vmm.save(vm.id, &vm.spec, scratch.file(), stays_halted, version).await?;
        let has_rules = vm.spec.options.as_ref().is_some_and(|options| options.network.egress.is_some());
        template.had_egress_rules = (has_rules && version >= base::ClusterVersion::V5).then_some(true);
        // A guest that was restarted meanwhile may have had other settings.
        self.handle
            .metadata()
            .vm_of_guest(vm.start_id())
            .map_err(|refusal| Failure::new(ErrorCode::FailedPrecondition, refusal.message))?;
        let bytes = scratch.file().metadata()?.len();
        let config = defaults_of_clones(vm, template, stays_halted);
        let store = self.store.on_disk(move |store| {
            Ok(ImageRef { digest: store.insert(scratch, None)?, kind: ImageKind::Template, bytes, config })
        });
        self.images.add(name, format!("VM {}", vm.name), None, store).await
    }

    async fn suspend(&self, vmm: &Vmm, vm: &VmRecord) -> Result<ImageRef> {
        let name = format!("{}{}{}", vm.name, compute::suspension::NAME_INFIX, vm.id);
        let commit = |command| {
            self.handle.request_within(
                REQUEST_DEADLINE_DEFAULT,
                Target::Leader(GroupId::META),
                Request::Command(command),
            )
        };
        let suspended = async {
            let image = self.save(vmm, vm, name.clone(), true).await?;
            // A guest that has moved since it was saved has run on, and one that has not must stay.
            let _turn = vmm.prevent_moves(vm.id).await;
            if self.handle.metadata().vms.get(&vm.id).is_some_and(|now| now.last_migration() != vm.last_migration()) {
                return Err(Failure::new(
                    ErrorCode::FailedPrecondition,
                    format!("VM {} was moved while it was being saved", vm.name),
                ));
            }
            commit(Command::SuspendVm { guest: vm.start_id(), image: name.clone() }).await?;
            Ok(image)
        };
        let outcome = suspended.await;
        if outcome.is_err() {
            // Without the name, a suspension that is still on its way is refused. Only then may the programs continue.
            let delete = Command::ChangeImages { change: ImageChange::Delete { name } };
            while commit(delete.clone()).await.is_err_and(|error| error.code.is_outage()) {
                tokio::time::sleep(super::PROGRESS_EVERY).await;
            }
            if self.handle.metadata().vms.get(&vm.id).is_some_and(|vm| vm.suspended().is_none()) {
                vmm.release(vm.id).await;
            }
        }
        outcome
    }
}

/// Clones get the original's user and directory, and its image's variables. Its own variables are not for all who see images.
fn defaults_of_clones(vm: &VmRecord, template: Template, keeps_health_check: bool) -> ImageConfig {
    let image = vm.spec.imported_image().map(|image| image.config.clone()).unwrap_or_default();
    let program = vm.spec.options.as_ref().map(|options| options.program.clone()).unwrap_or_default();
    ImageConfig {
        entrypoint: Vec::new(),
        command: Vec::new(),
        env: image.env,
        user: program.user.unwrap_or(image.user),
        workdir: program.workdir.unwrap_or(image.workdir),
        stop_signal: program.stop_signal.unwrap_or(image.stop_signal),
        health: image.health.filter(|_| keeps_health_check),
        template: Some(Box::new(template)),
        volumes: None,
    }
}
