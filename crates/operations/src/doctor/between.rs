//! What shows only when the answers of all nodes are put together.

use std::net::{IpAddr, SocketAddr};

use base::Mesh;
use base::limits::NODE_UNREACHABLE_AFTER;
use ports::{Finding, Link};
use rpc::human::{self, count};

use super::Examined;
use crate::common::some_names;
use crate::limits::PEER_ROUND_TRIP_WARNING;
use crate::survey::{Silence, Surveyed};

type Node = Surveyed<Examined>;

/// Node by node: its state, how the others reach it, and what it found itself.
pub(super) fn findings(nodes: &[Node]) -> Vec<Finding> {
    let mut clocks: Vec<(i64, &str)> =
        nodes.iter().filter_map(|node| Some((node.answer.as_ref().ok()?.clock_lead_ms, name(node)))).collect();
    clocks.sort_unstable();
    // The median, so that a wrong clock is blamed even if it is that of the node that was asked.
    let reference = clocks.get(clocks.len() / 2).filter(|_| clocks.len() > 1);
    let mut all = Vec::new();
    for node in nodes {
        let mut findings = state(node);
        findings.extend(peers(node, nodes).into_iter().chain(tcp(node, nodes)).chain(kafka(node, nodes)));
        findings.extend(translated(node, nodes));
        if let Ok(Examined { clock_lead_ms, examination }) = &node.answer {
            let other = reference.filter(|(_, other)| *other != name(node));
            findings.extend(other.map(|(lead, other)| Finding::of_clock_skew(clock_lead_ms - lead, other)));
            findings.extend(examination.findings.iter().cloned());
        }
        all.extend(findings.into_iter().map(|finding| Finding { node: Some(name(node).to_owned()), ..finding }));
    }
    all
}

fn name(node: &Node) -> &str {
    &node.record.member.name
}

fn state(node: &Node) -> Vec<Finding> {
    let check = "node";
    let mut findings = Vec::from_iter(node.status.as_ref().map(|status| match status {
        _ if status.disk_full => {
            Finding::error(check, "its disk is full, so it takes no writes", "free space there, or delete topics")
        }
        _ if status.ready => Finding::ok(check, "it is ready"),
        _ => Finding::error(
            check,
            format!("it is not ready: {}", status.reason),
            "start the nodes that are down, or wait if it has only just started; `muster status` shows what is missing",
        ),
    }));
    findings.extend(node.answer.as_ref().err().map(|silence| match silence {
        Silence::Unsupported => Finding::warning(
            check,
            format!("its host was not checked, because {silence}"),
            "upgrade it, or run a newer `muster doctor --local` on its host",
        ),
        Silence::Failed(reason) => Finding::error(
            check,
            if reason.contains("does not answer") { reason.clone() } else { format!("it does not answer: {reason}") },
            "start it, or run `muster doctor --local` on its host; if it is gone for good, use `muster node remove`",
        ),
    }));
    findings
}

fn link<'a>(from: &'a Node, to: &Node) -> Option<&'a Link> {
    from.answer.as_ref().ok()?.examination.links.iter().find(|link| link.to == to.record.member.node)
}

/// Why one node does not reach another.
#[derive(Clone, Debug, thiserror::Error)]
enum Unreached {
    #[error("{0}")]
    NoConnection(String),
    #[error("nothing was heard from it for {}", human::duration(*.0))]
    SilentForMs(u64),
    #[error("nothing was heard from it")]
    NeverHeard,
}

/// The round trip, if `from` measures it, or what is wrong. None if `from` does not tell.
fn reach(from: &Node, to: &Node, mesh: Mesh) -> Option<Result<Option<u64>, Unreached>> {
    let status = from.status.as_ref().filter(|status| status.node != to.record.member.node)?;
    // In a large cluster it has not tried, and only repeats what the voters say.
    if from.answer.is_ok() && link(from, to).is_none() && mesh == Mesh::Sparse {
        return None;
    }
    let round_trip_us =
        link(from, to).map(|link| link.round_trip_us.clone().map_err(Unreached::NoConnection)).transpose();
    Some(round_trip_us.and_then(|round_trip_us| match status.peers.get(&to.record.member.node) {
        Some(ms) if *ms < NODE_UNREACHABLE_AFTER.0 => Ok(round_trip_us),
        Some(ms) => Err(Unreached::SilentForMs(*ms)),
        // A joiner has its connections before it has news.
        None if mesh == Mesh::Sparse && round_trip_us.is_some() => Ok(round_trip_us),
        None => Err(Unreached::NeverHeard),
    }))
}

fn peers(to: &Node, nodes: &[Node]) -> Option<Finding> {
    let (check, address) = ("peers", to.record.member.address.direct.join(", "));
    let views: Vec<_> =
        nodes.iter().filter_map(|from| Some((name(from), reach(from, to, Mesh::of(nodes.len()))?))).collect();
    let (cut, reasons): (Vec<&str>, Vec<&Unreached>) =
        views.iter().filter_map(|(from, reach)| Some((*from, reach.as_ref().err()?))).unzip();
    if let Some(reason) = reasons.first() {
        return Some(Finding::error(
            check,
            format!("it cannot be reached from {}: {reason}", some_names(&cut)),
            remedy_for_unreached(to, nodes, &address),
        ));
    }
    let slowest = views.iter().filter_map(|(from, reach)| Some((reach.clone().ok()??, *from))).max();
    let reached = format!("it is reached from {}", count(views.len(), "node"));
    match slowest {
        None => (!views.is_empty()).then(|| Finding::ok(check, reached)),
        Some((us, from)) if us / 1_000 >= PEER_ROUND_TRIP_WARNING.0 => Some(Finding::warning(
            check,
            format!("a round trip from {from} takes {}", human::duration(us / 1_000)),
            "look for an overloaded host or link; if the sites are far apart, raise election_timeout_ms on all nodes",
        )),
        Some((us, _)) => Some(Finding::ok(check, format!("{reached}, within {:.1} ms", us as f64 / 1_000.0))),
    }
}

fn remedy_for_unreached(to: &Node, nodes: &[Node], address: &str) -> String {
    if nodes.iter().filter_map(|from| link(from, to)).any(|link| link.has_stranger == Some(true)) {
        return format!(
            "another node has its address {address}. Only if the doctor on its host says that its data is lost, \
             run `muster node remove {}`, and let that host join again; otherwise correct one of the addresses",
            name(to)
        );
    }
    format!(
        "if it runs, let UDP to and from {address} through the firewalls on both hosts and between them; if it has moved, see \
         `muster doctor` on its host"
    )
}

/// A node behind address translation may be reached over the connections that it opens, but never by another such node.
fn translated(to: &Node, nodes: &[Node]) -> Option<Finding> {
    let address = &to.record.member.address;
    let known = Vec::from_iter(address.direct.iter().filter_map(|text| text.parse::<SocketAddr>().ok()));
    let seen = nodes.iter().filter_map(|from| link(from, to)?.calls_from.as_ref()?.parse::<SocketAddr>().ok());
    let is_private = |at: &SocketAddr| matches!(at.ip(), IpAddr::V4(ip) if ip.is_private());
    // A host with a public address may call its neighbours from a private one.
    let seen = seen.filter(|seen| known.iter().all(|known| known.ip() != seen.ip() && is_private(known)));
    let (seen, known) = (seen.min_by_key(is_private).filter(|_| address.relay_url.is_none())?, known.first()?);
    let public = SocketAddr::new(seen.ip(), known.port());
    Some(Finding::warning(
        "peers",
        format!("it tells other nodes {known}, but its calls come from {}", seen.ip()),
        format!(
            "if its address is translated, set peer_advertise: `sudo muster service configure --now --peer-advertise {public}` \
             on its host"
        ),
    ))
}

fn tcp(to: &Node, nodes: &[Node]) -> Option<Finding> {
    to.status.as_ref()?;
    let (cut, reasons): (Vec<&str>, Vec<&String>) =
        nodes.iter().filter_map(|from| Some((name(from), link(from, to)?.tcp_error.as_ref()?))).unzip();
    let address = to.record.member.address.direct.join(", ");
    reasons.first().map(|reason| {
        Finding::warning(
            "peers",
            format!("replication from {} goes over UDP, which takes more CPU time: {reason}", some_names(&cut)),
            format!("let TCP to {address} through the firewalls, or set peer_tcp = false"),
        )
    })
}

/// Whether `HOST:PORT` can be reached from its own host only.
#[must_use]
pub fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:") || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

fn kafka(to: &Node, nodes: &[Node]) -> Option<Finding> {
    let (check, address) = ("ports", &to.record.member.address.kafka);
    if is_loopback(address) && nodes.iter().any(|node| !is_loopback(&node.record.member.address.kafka)) {
        return Some(Finding::warning(
            check,
            format!("Kafka clients are told {address}, which those on other hosts cannot reach"),
            "set kafka_listen, or kafka_advertise, to an address of its host, as on the other nodes",
        ));
    }
    to.status.as_ref()?;
    let (cut, reasons): (Vec<&str>, Vec<&String>) =
        nodes.iter().filter_map(|from| Some((name(from), link(from, to)?.kafka_error.as_ref()?))).unzip();
    reasons.first().map(|reason| {
        Finding::warning(
            check,
            format!("its address for Kafka clients, {address}, cannot be reached from {}: {reason}", some_names(&cut)),
            "check kafka_advertise and the firewall; ignore this if only clients may reach that address",
        )
    })
}

#[cfg(test)]
mod tests {
    use base::{NodeId, ReplicaId, Wall};
    use engine::NodeStatus;
    use metadata::{NodeLifecycle, NodeRecord};

    use super::*;
    use ports::{Examination, Severity};

    /// What is wrong with three healthy nodes after `fault`.
    fn check(fault: impl Fn(&mut Vec<Node>), expect: &[&str]) {
        check_among(3, fault, expect);
    }

    fn check_among(size: u64, fault: impl Fn(&mut Vec<Node>), expect: &[&str]) {
        let node = |id: u64| {
            let others = || (1..=size).filter(|other| *other != id).map(NodeId);
            let member = wire::Member { node: NodeId(id), name: format!("node{id}"), ..wire::Member::default() };
            let (meta_replica, lifecycle) = (ReplicaId(id), NodeLifecycle::Active);
            let peers = others().map(|other| (other, 10)).collect();
            let link = |to| Link {
                to,
                round_trip_us: Ok(300),
                kafka_error: None,
                tcp_error: None,
                has_stranger: None,
                calls_from: None,
            };
            let links = others().map(link).collect();
            Surveyed {
                record: NodeRecord { member, meta_replica, joined: Wall(0), lifecycle, successor: None },
                status: Some(NodeStatus { node: NodeId(id), ready: true, peers, ..NodeStatus::default() }),
                answer: Ok(Examined { clock_lead_ms: 0, examination: Examination { findings: Vec::new(), links } }),
            }
        };
        let mut nodes = (1..=size).map(node).collect();
        fault(&mut nodes);
        let problems = findings(&nodes).into_iter().filter(|finding| finding.severity != Severity::Ok);
        let told: Vec<_> = problems.map(|it| format!("{}: {}", it.node.unwrap(), it.message)).collect();
        assert_eq!(told, expect);
    }

    #[test]
    fn the_odd_clock_is_blamed_even_on_the_asking_node() {
        check(|_| {}, &[]);
        check(
            |nodes| nodes[1..].iter_mut().for_each(|node| node.answer.as_mut().unwrap().clock_lead_ms = -90_000),
            &["node1: the clock is 1m30s ahead of that of node3"],
        );
    }

    #[test]
    fn a_joiner_without_news_blames_no_firewall() {
        let joiner = |nodes: &mut Vec<Node>| {
            nodes[11].status.as_mut().unwrap().peers.clear();
            nodes[11].answer.as_mut().unwrap().examination.links.truncate(2);
        };
        check_among(12, joiner, &[]);
        let cut_off = |nodes: &mut Vec<Node>| {
            joiner(nodes);
            nodes[11].answer.as_mut().unwrap().examination.links[1].round_trip_us = Err("no answer".into());
        };
        check_among(12, cut_off, &["node2: it cannot be reached from node12: no answer"]);
    }

    #[test]
    fn slow_links_and_loopback_addresses_are_named() {
        check(
            |nodes| nodes[0].answer.as_mut().unwrap().examination.links[1].round_trip_us = Ok(400_000),
            &["node3: a round trip from node1 takes 400ms"],
        );
        check(
            |nodes| nodes[1].record.member.address.kafka = "127.0.0.1:9092".into(),
            &["node2: Kafka clients are told 127.0.0.1:9092, which those on other hosts cannot reach"],
        );
    }
}
