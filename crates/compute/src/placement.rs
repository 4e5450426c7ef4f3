//! Chooses a node for a VM: a pure function that also gives the reason for its choice.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::NodeId;
use base::limits::VM_CPUS_EMULATED_MAX;

use crate::{PublishedPort, VmSpec};

/// The start of a pending VM's reason while no node has a hypervisor.
pub const NO_HYPERVISOR: &str = "no node can run VMs";

/// How many refusals a placement names. The text is stored with the VM, on every node.
const REFUSALS_MAX: usize = 9;
/// A tenth of a node's memory is kept for muster and the system, within these bounds.
const RESERVE_MIB_MIN: u64 = 256;
const RESERVE_MIB_MAX: u64 = 4_096;

/// The memory that a guest of this size usually costs on top of its own: hypervisor, shim, page tables and translated
/// code.
#[must_use]
pub fn overhead_mib(memory_mib: u64, emulates: bool) -> u64 {
    memory_mib / 128 + if emulates { 160 } else { 64 }
}

/// A VM's requirements for its node.
#[derive(Clone, Debug)]
pub struct Demand<'a> {
    pub spec: &'a VmSpec,
    pub root_on: Option<NodeId>,
    pub volumes: VolumeDemand,
    /// Chosen only if no other node will do.
    pub avoid: Option<NodeId>,
    /// Nodes on which its start has just failed. They come last of all.
    pub failed_on: Vec<NodeId>,
    /// For a VM that moves: the nodes with its image. On any other it stays down until the image is copied.
    pub image_on: Vec<NodeId>,
}

/// The part of a [`Demand`] that follows from the VM's volumes.
#[derive(Clone, Debug, Default)]
pub struct VolumeDemand {
    /// Why no node will do now.
    pub obstacle: Option<String>,
    pub local_on: Option<NodeId>,
    /// A node for each replica. On any other, every read crosses the network.
    pub replicas_on: Vec<NodeId>,
}

/// A node as the planner sees it.
#[derive(Default, Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub node: NodeId,
    pub name: String,
    /// Why it takes no VMs at all, such as `draining`.
    pub closed: Option<String>,
    /// It was heard of recently.
    pub reachable: bool,
    /// Empty: no VM can run here.
    pub hypervisors: Vec<String>,
    /// Its hypervisor runs without KVM.
    pub emulates: bool,
    /// Why VMs run there without KVM, or not at all; the planner only knows this of its own node.
    pub without_kvm: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub zone: Option<String>,
    /// Physical memory, or the limit of the node's cgroup.
    pub memory_mib: u64,
    /// Memory assigned to VMs.
    pub used_mib: u64,
    /// Virtual CPUs assigned to VMs.
    pub used_cpus: u32,
    /// The sum of their [`overhead_mib`].
    pub overhead_mib: u64,
    /// Their published ports, each with the name of its VM.
    pub ports: Vec<(PublishedPort, String)>,
    /// How many of them are in each spread group.
    pub spread: BTreeMap<String, usize>,
}

/// The decision for one VM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placement {
    /// It goes to this node.
    On { node: NodeId, why: String },
    /// No node can run it now.
    Nowhere { reason: String },
}

/// The criteria for choosing a node, the most important first. The lowest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    start_failed: bool,
    avoided: bool,
    siblings_in_zone: usize,
    siblings_on_node: usize,
    volume_replicas: Reverse<usize>,
    lacks_image: bool,
    free_mib: Reverse<u64>,
    used_cpus: u32,
    node: NodeId,
}

/// Among the nodes that can run the VM, chooses the one with the fewest of its spread group (in the zone, then on the node),
/// then with replicas of its volumes, the image of a VM that moves, the most free memory, the fewest assigned CPUs, the lowest id.
/// Virtual CPUs are overcommitted, memory is not.
#[must_use]
pub fn place(demand: &Demand<'_>, hosts: &[Host]) -> Placement {
    if hosts.iter().all(|host| host.hypervisors.is_empty()) {
        let known = hosts.iter().find_map(|host| Some(format!("{}: {}", host.name, host.without_kvm.as_ref()?)));
        let reason = known.unwrap_or_else(|| "install qemu-system-x86 and busybox-static".to_owned());
        return Placement::Nowhere { reason: format!("{NO_HYPERVISOR}: {reason}") };
    }
    if let Some(reason) = demand.volumes.obstacle.clone() {
        return Placement::Nowhere { reason };
    }
    let mut refusals = Vec::new();
    let mut candidates = Vec::new();
    for host in hosts {
        match host.refusal(demand) {
            Some(reason) => refusals.push((host.name.as_str(), reason)),
            None => candidates.push(host),
        }
    }
    let refusals = summarize(&refusals);
    let spec = demand.spec;
    let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
    for host in hosts {
        if let Some(zone) = &host.zone {
            *zones.entry(zone).or_default() += host.siblings(spec);
        }
    }
    let rank = |host: &&Host| Rank {
        start_failed: demand.failed_on.contains(&host.node),
        avoided: demand.avoid == Some(host.node),
        siblings_in_zone: host.zone.as_deref().map_or(host.siblings(spec), |zone| zones[zone]),
        siblings_on_node: host.siblings(spec),
        volume_replicas: Reverse(demand.volumes.replicas_on.iter().filter(|node| **node == host.node).count()),
        lacks_image: !demand.image_on.contains(&host.node),
        free_mib: Reverse(host.free_mib(spec)),
        used_cpus: host.used_cpus,
        node: host.node,
    };
    let Some(host) = candidates.into_iter().min_by_key(rank) else {
        return Placement::Nowhere { reason: format!("no node can take it: {}", refusals.join("; ")) };
    };
    let others = if refusals.is_empty() { String::new() } else { format!("; not on {}", refusals.join(", ")) };
    let image = if demand.image_on.contains(&host.node) { "its image, " } else { "" };
    Placement::On { node: host.node, why: format!("{} has {image}{}{others}", host.name, host.offer(spec)) }
}

/// Many refusals are grouped by their reason. Rare reasons come first: they are those of the nodes that the VM is bound to.
fn summarize(refusals: &[(&str, String)]) -> Vec<String> {
    if refusals.len() <= REFUSALS_MAX {
        return refusals.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
    }
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, reason) in refusals {
        by_reason.entry(reason).or_default().push(node);
    }
    let mut groups = Vec::from_iter(by_reason);
    groups.sort_by_key(|(_, nodes)| nodes.len());
    let unnamed: usize = groups.iter().skip(REFUSALS_MAX).map(|(_, nodes)| nodes.len()).sum();
    let named = groups.iter().take(REFUSALS_MAX).map(|(reason, nodes)| match nodes.len() - 1 {
        0 => format!("{}: {reason}", nodes[0]),
        more => format!("{} and {more} more: {reason}", nodes[0]),
    });
    named.chain((unnamed > 0).then(|| format!("and {unnamed} more (see `muster vm explain`)"))).collect()
}

fn spread_group(spec: &VmSpec) -> Option<&String> {
    spec.options.as_ref()?.policy.spread.as_ref()
}

impl Host {
    /// Counts a VM as assigned to it.
    pub fn add(&mut self, name: &str, spec: &VmSpec) {
        self.used_mib = self.used_mib.saturating_add(spec.memory_mib);
        self.overhead_mib = self.overhead_mib.saturating_add(overhead_mib(spec.memory_mib, self.emulates));
        self.used_cpus += spec.cpus;
        let ports = spec.options.iter().flat_map(|options| &options.network.publish);
        self.ports.extend(ports.map(|port| (port.clone(), name.to_owned())));
        if let Some(group) = spread_group(spec) {
            *self.spread.entry(group.clone()).or_default() += 1;
        }
    }

    /// Memory that no VM gets.
    #[must_use]
    pub fn reserve_mib(&self) -> u64 {
        (self.memory_mib / 10).clamp(RESERVE_MIB_MIN, RESERVE_MIB_MAX)
    }

    /// The memory that is left for this VM. A VM without options is placed as by the release that created it, without
    /// reserve and overhead, so that it still fits when nodes are drained for an upgrade.
    #[must_use]
    pub fn free_mib(&self, spec: &VmSpec) -> u64 {
        let kept = if spec.options.is_some() { self.overhead_mib.saturating_add(self.reserve_mib()) } else { 0 };
        self.memory_mib.saturating_sub(self.used_mib).saturating_sub(kept)
    }

    /// The memory that this VM would take on the node.
    #[must_use]
    pub fn needed_mib(&self, spec: &VmSpec) -> u64 {
        let overhead = if spec.options.is_some() { overhead_mib(spec.memory_mib, self.emulates) } else { 0 };
        spec.memory_mib.saturating_add(overhead)
    }

    fn siblings(&self, spec: &VmSpec) -> usize {
        spread_group(spec).and_then(|group| self.spread.get(group)).copied().unwrap_or(0)
    }

    /// Describes the node's free memory and spread, for the reason of a placement.
    #[must_use]
    pub fn offer(&self, spec: &VmSpec) -> String {
        let spread = spread_group(spec).map(|group| format!(" and {} of spread group {group}", self.siblings(spec)));
        format!("{} MiB of {} MiB free{}", self.free_mib(spec), self.memory_mib, spread.unwrap_or_default())
    }

    /// The reason why the node cannot run this VM, if there is one.
    #[must_use]
    pub fn refusal(&self, demand: &Demand<'_>) -> Option<String> {
        let spec = demand.spec;
        for (only, reason) in [
            (spec.node, "the VM is restricted to another node"),
            (demand.volumes.local_on, "the VM's volumes are on another node"),
            (demand.root_on, "the VM's root disk is on another node"),
        ] {
            if only.is_some_and(|only| only != self.node) {
                return Some(reason.into());
            }
        }
        if self.closed.is_some() {
            return self.closed.clone();
        }
        if self.hypervisors.is_empty() {
            return self.without_kvm.clone().or_else(|| Some("cannot run VMs (`muster node list` shows why)".into()));
        }
        if !self.reachable {
            return Some("unreachable".into());
        }
        if self.emulates && spec.cpus > VM_CPUS_EMULATED_MAX {
            return Some(format!("at most {VM_CPUS_EMULATED_MAX} CPUs without KVM, {} needed", spec.cpus));
        }
        if let Some(options) = &spec.options {
            if options.policy.spread_required == Some(true) && self.siblings(spec) > 0 {
                return Some("has a replica of this app already".into());
            }
            let mut labels = options.policy.labels.iter();
            if let Some((key, value)) = labels.find(|(key, value)| self.labels.get(*key) != Some(value)) {
                return Some(format!("lacks the label {key}={value}"));
            }
            let wanted = |taken| options.network.publish.iter().any(|port| port.conflicts_with(taken));
            if let Some((port, vm)) = self.ports.iter().find(|(port, _)| wanted(port)) {
                return Some(format!("port {} is published by VM {vm}", port.host.port()));
            }
        }
        let free = self.free_mib(spec);
        let needed = self.needed_mib(spec);
        if free >= needed {
            return None;
        }
        let overhead = if needed > spec.memory_mib { " with its hypervisor" } else { "" };
        Some(format!("{free} MiB free, {needed} MiB needed{overhead}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(node: u64, memory_mib: u64, used_mib: u64) -> Host {
        Host {
            node: NodeId(node),
            name: format!("n{node}"),
            closed: None,
            reachable: true,
            hypervisors: vec!["qemu 7.2".into()],
            emulates: true,
            memory_mib,
            used_mib,
            ..Host::default()
        }
    }

    fn spec(memory_mib: u64) -> VmSpec {
        VmSpec { cpus: 1, memory_mib, image: "minimal".into(), node: None, options: None }
    }

    fn chosen(spec: &VmSpec, hosts: &[Host]) -> Result<u64, String> {
        match place(
            &Demand {
                spec,
                root_on: None,
                volumes: VolumeDemand::default(),
                avoid: None,
                failed_on: Vec::new(),
                image_on: Vec::new(),
            },
            hosts,
        ) {
            Placement::On { node, .. } => Ok(node.0),
            Placement::Nowhere { reason } => Err(reason),
        }
    }

    #[test]
    fn the_emptiest_node_wins_and_ties_go_to_the_lower_id() {
        assert_eq!(chosen(&spec(128), &[host(1, 1000, 500), host(2, 1000, 100)]), Ok(2));
        assert_eq!(chosen(&spec(128), &[host(2, 1000, 0), host(1, 1000, 0)]), Ok(1));
    }

    #[test]
    fn every_refusal_is_told() {
        let mut dead = host(2, 1000, 0);
        dead.reachable = false;
        let drained = Host { closed: Some("draining".into()), ..host(3, 1000, 0) };
        let reason = chosen(&spec(600), &[host(1, 1000, 500), dead, drained]).expect_err("nowhere to go");
        assert_eq!(reason, "no node can take it: n1: 500 MiB free, 600 MiB needed; n2: unreachable; n3: draining");
    }

    #[test]
    fn the_reason_does_not_grow_with_the_cluster() {
        let mut hosts: Vec<_> = (1..=512).map(|node| host(node, 1000, 500)).collect();
        hosts[300].reachable = false;
        let expected = "no node can take it: n301: unreachable; n1 and 510 more: 500 MiB free, 600 MiB needed";
        assert_eq!(chosen(&spec(600), &hosts), Err(expected.into()));
        let unequal: Vec<_> = (1..=512).map(|node| host(node, 1000, 400 + node)).collect();
        let reason = chosen(&spec(600), &unequal).expect_err("nowhere to go");
        assert!(reason.len() < 500 && reason.contains("; and 503 more"), "{reason}");
    }

    #[test]
    fn without_any_hypervisor_the_reason_says_what_to_install() {
        let bare = Host { hypervisors: Vec::new(), ..host(1, 1000, 0) };
        let reason = "no node can run VMs: install qemu-system-x86 and busybox-static";
        assert_eq!(chosen(&spec(128), std::slice::from_ref(&bare)), Err(reason.into()));
        let old = Host { without_kvm: Some("QEMU is too old".into()), ..bare.clone() };
        assert_eq!(chosen(&spec(128), &[bare, old.clone()]), Err("no node can run VMs: n1: QEMU is too old".into()));
        let full = Host { node: NodeId(2), name: "n2".into(), ..host(2, 100, 0) };
        let reason = "no node can take it: n1: QEMU is too old; n2: 100 MiB free, 128 MiB needed";
        assert_eq!(chosen(&spec(128), &[old, full]), Err(reason.into()));
    }

    #[test]
    fn more_cpus_than_an_emulator_has_need_a_node_with_kvm() {
        let spec = VmSpec { cpus: 256, ..spec(128) };
        let refused = chosen(&spec, &[host(1, 1000, 0)]).expect_err("it emulates");
        assert!(refused.ends_with("n1: at most 255 CPUs without KVM, 256 needed"), "{refused}");
        assert_eq!(chosen(&spec, &[host(1, 1000, 0), Host { emulates: false, ..host(2, 200, 0) }]), Ok(2));
    }

    #[test]
    fn a_pinned_vm_goes_nowhere_else() {
        let pinned = VmSpec { node: Some(NodeId(3)), ..spec(128) };
        assert!(chosen(&pinned, &[host(1, 1000, 0)]).is_err());
        assert_eq!(chosen(&pinned, &[host(1, 1000, 0), host(3, 200, 0)]), Ok(3));
    }
}
