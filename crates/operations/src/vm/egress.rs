//! Refuses egress rules that would open nothing, because all that they name is closed to every guest.

use std::net::Ipv4Addr;

use compute::{EgressHosts, EgressRule, is_closed_to_guests};
use metadata::Metadata;
use rpc::OpError;

/// VMs have their addresses from here on.
const VM_ADDRESS_FIRST: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);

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
