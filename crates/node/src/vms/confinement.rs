//! Which limits are in force for the VMs on this host.

use ports::{Confinement, GetConfinement, HostLimit};
use vmm::Restriction;

use crate::vms::host::VmHost;

pub(super) fn serve(host: &VmHost<'_>) {
    let vmm = host.vmm.clone();
    host.services.answer(move |GetConfinement { vm }| {
        let vmm = vmm.clone();
        async move { Ok(tokio::task::spawn_blocking(move || vmm.confinement(vm)).await.ok().flatten().map(describe)) }
    });
}

fn describe(confinement: vmm::Confinement) -> Confinement {
    let limits = confinement.restrictions.into_iter().map(|Restriction { name, in_force, detail }| {
        (name, HostLimit { in_force, detail: if in_force { detail } else { format!("not in force: {detail}") } })
    });
    let paused = confinement.paused.then(|| "its lease has expired; it continues if its node renews it".to_owned());
    Confinement { paused, limits: limits.collect() }
}
