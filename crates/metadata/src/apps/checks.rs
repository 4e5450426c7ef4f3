//! What an app may claim, and what VMs may not take from it.

use base::ErrorCode;
use compute::app::{AppRecord, AppSpec};
use compute::limits::{APP_NAME_BYTES_MAX, APP_REPLICAS_MAX, APPS_MAX};
use compute::{PublishedPort, VmSpec};

use crate::apply::{Refusal, invalid, refuse};
use crate::vms::valid_spec;
use crate::volumes::mounts;
use crate::{Metadata, valid_vm_name};

pub(super) fn check_not_deleting(app: &AppRecord) -> Result<(), Refusal> {
    if app.deleting {
        let message = format!("app {0} is being deleted; `muster app wait {0} --gone` waits for that", app.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    Ok(())
}

pub(super) fn check_count(spec: &AppSpec, count: u32) -> Result<(), Refusal> {
    if let Some(most) = spec.replicas_max().filter(|most| count > *most) {
        return Err(invalid(format!("{count} replicas are more than its `--max-replicas {most}`; raise that too")));
    }
    let count = spec.replicas_max().unwrap_or(count);
    if count > APP_REPLICAS_MAX {
        return Err(invalid(format!("an app has at most {APP_REPLICAS_MAX} replicas")));
    }
    match spec.vm.writable_volume() {
        Some(mount) if count > 1 => Err(invalid(format!(
            "only one replica can write to volume {}: run one, or mount it with `:ro`",
            mount.name
        ))),
        _ => Ok(()),
    }
}

fn shared_port<'a>(spec: &'a VmSpec, other: &VmSpec) -> Option<&'a PublishedPort> {
    spec.published_ports().iter().find(|port| other.published_ports().iter().any(|taken| taken.conflicts_with(port)))
}

impl Metadata {
    pub(super) fn check_app(&self, name: &str, spec: &AppSpec, count: u32) -> Result<(), Refusal> {
        if name.len() > APP_NAME_BYTES_MAX || valid_vm_name(name).is_err() {
            return Err(invalid(format!(
                "the name of an app has 1 to {APP_NAME_BYTES_MAX} lower-case letters, digits and inner \"-\""
            )));
        }
        if self.vm_names.contains_key(name) {
            return refuse(
                ErrorCode::AlreadyExists,
                format!("a VM is called {name}, and apps share their names with VMs"),
            );
        }
        self.check_no_job(name)?;
        match self.apps.get(name) {
            Some(app) => check_not_deleting(app)?,
            None if self.apps.len() >= APPS_MAX => {
                return refuse(ErrorCode::FailedPrecondition, format!("the cluster has {APPS_MAX} apps, its maximum"));
            }
            None => {}
        }
        valid_spec(&spec.vm).map_err(invalid)?;
        check_count(spec, count)?;
        self.check_no_circle(name, spec)?;
        if let Some((vm, port)) = self.vms.values().find_map(|vm| Some((vm, shared_port(&spec.vm, &vm.spec)?))) {
            return refuse(
                ErrorCode::AlreadyExists,
                format!("port {} is published by VM {}", port.host.port(), vm.name),
            );
        }
        for (other, theirs) in self.app_specs().filter(|(other, _)| *other != name) {
            if let Some(route) =
                spec.routes.iter().find(|route| theirs.routes.iter().any(|it| it.conflicts_with(route)))
            {
                return refuse(ErrorCode::AlreadyExists, format!("{route} leads to app {other}"));
            }
        }
        self.check_secrets(spec.tls_secret().into_iter())?;
        self.check_references(name, &spec.vm)
    }

    /// An app keeps its ports and volumes even while it has no replica. `claimant` is the VM or app that wants `spec`.
    pub(crate) fn check_claims_of_apps(&self, claimant: &str, spec: &VmSpec) -> Result<(), Refusal> {
        let claimant = spec.app().unwrap_or(claimant);
        for (app, theirs) in self.app_specs().filter(|(app, _)| *app != claimant) {
            if let Some(port) = shared_port(spec, &theirs.vm) {
                return refuse(
                    ErrorCode::AlreadyExists,
                    format!("port {} is published by app {app}", port.host.port()),
                );
            }
            for mount in mounts(spec) {
                if mounts(&theirs.vm).any(|other| other.id == mount.id && !(other.read_only && mount.read_only)) {
                    let message = format!(
                        "volume {} is attached to app {app}, and can only be shared if all use `:ro`",
                        mount.name
                    );
                    return refuse(ErrorCode::FailedPrecondition, message);
                }
            }
        }
        Ok(())
    }

    /// Only its app or job stops, starts or changes a VM that belongs to one.
    pub(crate) fn check_no_replica(&self, vm: &str) -> Result<(), Refusal> {
        if let Some(of) = self.vm(vm).and_then(|vm| vm.spec.attempt()) {
            let message = format!("VM {vm} belongs to a job: use `muster job cancel {} {}`", of.job, of.run);
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        let Some(app) = self.vm(vm).and_then(|vm| vm.spec.app()) else { return Ok(()) };
        let message = format!("VM {vm} is a replica of app {app}: use `muster app deploy`, `scale` or `restart`");
        refuse(ErrorCode::FailedPrecondition, message)
    }

    /// All revisions in use, with the names of their apps.
    pub fn app_specs(&self) -> impl Iterator<Item = (&str, &AppSpec)> {
        self.apps.values().flat_map(|app| app.specs_in_use().map(|spec| (app.name.as_str(), spec)))
    }
}
