//! The VMs of apps, and which of them get traffic.

use base::limits::VMS_MAX;
use base::{NodeId, StartId, VmId};
use compute::app::{AppRecord, AppSpec, Replica};
use compute::limits::APP_CONSOLES_KEPT;
use compute::{VmDesired, VmPhase, VmRecord};

use crate::apply::{Applied, Context, Refusal, not_found};
use crate::{Metadata, NodeLifecycle, console_topic};

/// A port of a replica that gets traffic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Endpoint {
    pub node: NodeId,
    pub guest: StartId,
    pub port: u16,
    /// It is waiting for its connections to end, so none should be kept open for later.
    pub is_retired: bool,
}

impl Metadata {
    pub fn app_replicas<'a>(&'a self, app: &'a AppRecord) -> impl Iterator<Item = (&'a Replica, &'a VmRecord)> {
        app.replicas.iter().filter_map(|(id, replica)| Some((replica, self.vms.get(id)?)))
    }

    /// The app to which a VM belongs, and its place there.
    #[must_use]
    pub fn app_of(&self, vm: VmId) -> Option<(&AppRecord, &Replica)> {
        let app = self.apps.get(self.vms.get(&vm)?.spec.app()?)?;
        Some((app, app.replicas.get(&vm)?))
    }

    /// The replicas that get traffic, and for whose revision `port` finds a port.
    pub fn endpoints(&self, app: &AppRecord, port: impl Fn(&AppSpec) -> Option<u16>) -> Vec<Endpoint> {
        let serving =
            self.app_replicas(app).filter(|(replica, vm)| replica.is_ready(vm) || self.is_last_resort(app, vm));
        serving
            .filter_map(|(replica, vm)| {
                let port = port(app.spec_of(replica))?;
                Some(Endpoint { node: vm.assignment?.node, guest: vm.start_id(), port, is_retired: replica.retired })
            })
            .collect()
    }

    /// Whether the replica has just woken, and counts as ready although nobody has checked this port.
    #[must_use]
    pub fn may_open_soon(&self, endpoint: Endpoint, now: base::Wall) -> bool {
        let Some(((app, replica), vm)) = self.app_of(endpoint.guest.vm).zip(self.vms.get(&endpoint.guest.vm)) else {
            return false;
        };
        let spec = app.spec_of(replica);
        spec.sleep_after().is_some()
            && spec.checked_port() != Some(endpoint.port)
            && now.0.abs_diff(vm.created.0) < compute::app::scaling::WAKE_PATIENCE.0
    }

    /// Whether a retired replica still takes new connections until it is stopped, because no other one could.
    #[must_use]
    pub fn is_last_resort(&self, app: &AppRecord, vm: &VmRecord) -> bool {
        let was_ready = app.replicas.get(&vm.id).is_some_and(|it| it.retired && it.ready == Some(vm.start_id()));
        let runs = vm.desired == VmDesired::Running && vm.is_well();
        was_ready && runs && app.wanted() > 0 && !self.app_replicas(app).any(|(replica, vm)| replica.is_ready(vm))
    }

    /// Whether the VM is a replica that its app replaces, because its node hands over its work.
    #[must_use]
    pub fn is_displaced(&self, vm: &VmRecord) -> bool {
        let host = vm.assignment.and_then(|assignment| self.nodes.get(&assignment.node));
        let runs = vm.desired == VmDesired::Running && vm.phase != VmPhase::Failed;
        let can_move = vm.spec.app().is_some() && vm.tie().is_none() && vm.spec.node.is_none();
        runs && can_move
            && host.is_some_and(|host| matches!(host.lifecycle, NodeLifecycle::Draining | NodeLifecycle::Leaving))
    }

    /// Why the app cannot get another replica now.
    #[must_use]
    pub fn replica_obstacle(&self, app: &AppRecord) -> Option<String> {
        if self.vms.len() >= VMS_MAX {
            return Some(format!("the cluster has {VMS_MAX} VMs, its maximum"));
        }
        if let Some(other) = self.awaited_app(app) {
            let missing = if self.apps.contains_key(other) { "" } else { ", which does not exist" };
            return Some(format!("it waits for a successful roll-out of app {other}{missing}"));
        }
        self.check_references(&app.name, &app.spec().vm).err().map(|refusal| refusal.message)
    }

    pub(super) fn app_replica_mut(&mut self, app: &str, vm: VmId) -> Result<&mut Replica, Refusal> {
        self.app_mut(app)?.replicas.get_mut(&vm).ok_or_else(|| not_found(format!("VM {vm} is no replica of app {app}")))
    }

    pub(super) fn add_app_replica(&mut self, context: Context, app: &str) -> Applied {
        let spec = self.app_mut(app)?.replica_spec();
        let name = self.free_vm_name(app);
        let created = self.create_vm(context, &name, &spec)?;
        let vm = self.vm_names[&name];
        let app = self.app_mut(app)?;
        app.replicas.insert(vm, Replica { revision: app.target, ..Replica::default() });
        Ok(created)
    }

    /// Tells the app of a VM, if it has one, that the VM has changed or is gone.
    pub(crate) fn replica_changed(&mut self, context: Context, vm: &VmRecord) {
        let Some(name) = vm.spec.app() else { return };
        if !self.vms.contains_key(&vm.id)
            && let Some(app) = self.apps.get_mut(name)
        {
            app.replicas.remove(&vm.id);
            app.former.push(vm.name.clone());
        }
        self.app_changed(context, name);
    }

    /// Deletes the consoles of former replicas, except for the latest and the one that explains a failure.
    pub(super) fn trim_consoles(&mut self, context: Context, name: &str) {
        let Some(app) = self.apps.get_mut(name) else { return };
        let expired: Vec<String> = if app.deleting {
            std::mem::take(&mut app.former)
        } else {
            let failed = app.failure().and_then(|failure| failure.replica.clone());
            let older = ..app.former.len().saturating_sub(APP_CONSOLES_KEPT);
            app.former.extract_if(older, |vm| Some(&*vm) != failed.as_ref()).collect()
        };
        for vm in expired {
            // Refused only if a user has deleted the topic, or has given the name to a VM.
            let _ = self.delete_topic(context, &console_topic(&vm));
        }
    }
}
