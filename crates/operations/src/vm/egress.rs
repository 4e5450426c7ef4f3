//! Refuses egress rules that would open nothing, and waits until a running guest has its new ones.

use std::net::Ipv4Addr;

use compute::{EgressHosts, EgressRule, VmPhase, VmRecord, is_closed_to_guests};
use metadata::Metadata;
use ports::{AwaitEgress, Ports, node_name};
use rpc::{Call, OpError};

use crate::common::fan_out_deadline;

/// VMs have their addresses from here on.
const VM_ADDRESS_FIRST: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);

/// Waits until the guest of an updated VM has its new rules, and otherwise returns a warning.
pub(super) async fn confirm(call: &Call<Ports>, before: &VmRecord) -> Option<String> {
    let metadata = call.context.core.metadata();
    let vm =
        metadata.vms.get(&before.id).filter(|vm| vm.phase == VmPhase::Running && vm.start_id() == before.start_id())?;
    let rules = |vm: &VmRecord| vm.spec.options.as_ref().and_then(|options| options.network.egress.clone());
    let node = vm.assignment.filter(|_| rules(vm) != rules(before))?.node;
    let request = AwaitEgress { vm: vm.id, revision: vm.revision() };
    let is_applied =
        call.context.hosts.call(node, fan_out_deadline(call), request).await.is_ok_and(|is_applied| is_applied);
    (!is_applied).then(|| {
        let node = node_name(&metadata, node);
        format!("{node} has not confirmed the new egress rules; the old ones hold until it answers again")
    })
}

/// Checks the rules that a VM does not have yet.
pub(super) fn check_new(metadata: &Metadata, before: &[String], after: &[String]) -> Result<(), OpError> {
    for text in after.iter().filter(|text| !before.contains(text)) {
        if let Some(why) = text.parse().ok().and_then(|rule| why_useless(metadata, &rule)) {
            return Err(OpError::field("egress", format!("is refused: `{text}` would have no effect, because {why}"))
                .hint("remove that rule; to reach a program in the VM from outside, use `--publish`"));
        }
    }
    Ok(())
}

fn why_useless(metadata: &Metadata, rule: &EgressRule) -> Option<&'static str> {
    let host = match &rule.hosts {
        EgressHosts::Addresses(range) if *range.start() >= VM_ADDRESS_FIRST => {
            return Some("other VMs can only be allowed by name, as NAME.muster");
        }
        EgressHosts::Addresses(range) if range.start() == range.end() || range.start().is_multicast() => {
            range.start().to_string()
        }
        EgressHosts::Name(name) => name.clone(),
        _ => return None,
    };
    if host == "localhost" || host.parse().is_ok_and(is_closed_to_guests) {
        return Some("no guest may reach that address");
    }
    let members = || metadata.nodes.values().map(|record| &record.member);
    let advertised = members().flat_map(|it| it.address.direct.iter().chain([&it.address.kafka, &it.address.api]));
    let listeners: Vec<(&str, &str)> = advertised.filter_map(|address| address.rsplit_once(':')).collect();
    let mut names = listeners.iter().map(|(name, _)| *name).chain(members().map(|member| member.name.as_str()));
    let is_musters = |port: u16| listeners.iter().any(|(_, used)| used.parse() == Ok(port));
    (names.any(|name| name.eq_ignore_ascii_case(&host)) && rule.ports.clone()?.all(is_musters))
        .then_some("no guest may reach muster's own ports on a node")
}
