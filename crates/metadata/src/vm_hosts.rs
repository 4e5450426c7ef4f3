//! The tables as placement sees them.

use std::collections::BTreeMap;

use base::{NodeId, VmId};
use compute::{Demand, Host, VmRecord, VmSpec};

use crate::{Metadata, NodeLifecycle, ZONE_LABEL};

impl Metadata {
    /// Every node with what is assigned or moving to it, apart from the VM `without`.
    pub fn vm_hosts(&self, without: Option<VmId>, reachable: impl Fn(NodeId) -> bool) -> Vec<Host> {
        self.hosts_with(|vm| Some(vm.id) != without, reachable)
    }

    /// Every node with those of its VMs that `counts` accepts.
    pub(crate) fn hosts_with(
        &self,
        counts: impl Fn(&VmRecord) -> bool,
        reachable: impl Fn(NodeId) -> bool,
    ) -> Vec<Host> {
        let mut hosts = BTreeMap::new();
        for (node, record) in &self.nodes {
            let member = &record.member;
            let host = Host {
                node: *node,
                name: member.name.clone(),
                closed: (record.lifecycle != NodeLifecycle::Active).then(|| record.lifecycle.as_str().to_owned()),
                reachable: reachable(*node),
                hypervisors: member.capabilities.hypervisors.clone(),
                emulates: member.capabilities.accelerator == "tcg",
                memory_mib: member.capabilities.memory_mib,
                labels: member.labels.clone(),
                zone: member.labels.get(ZONE_LABEL).cloned(),
                ..Host::default()
            };
            hosts.insert(*node, host);
        }
        for vm in self.vms.values().filter(|vm| counts(vm)) {
            for node in vm.assignment.map(|assignment| assignment.node).into_iter().chain(vm.moving_to()) {
                hosts.entry(node).and_modify(|host| host.add(&vm.name, &vm.spec));
            }
        }
        hosts.into_values().collect()
    }

    /// What `vm` needs of a node if it has these settings.
    #[must_use]
    pub fn vm_demand<'a>(&self, vm: &VmRecord, spec: &'a VmSpec) -> Demand<'a> {
        let root = vm.assignment.filter(|_| vm.spec.keeps_root() && spec.keeps_root());
        let image = spec.options.as_ref().and_then(|options| options.image.as_ref()).filter(|_| vm.incarnation.0 > 0);
        Demand {
            spec,
            root_on: root.map(|assignment| assignment.node),
            volumes: self.volume_demand(spec),
            avoid: vm.service.as_ref().and_then(|service| service.lost_on),
            failed_on: vm.failed_starts().iter().map(|start| start.node).collect(),
            image_on: image.into_iter().flat_map(|image| self.image_holders(&image.digest)).collect(),
        }
    }
}
