//! A service's `ports` and `expose`.

use std::ops::RangeInclusive;

use compute::PUBLISHED_PORTS_MAX;

use super::field::{Field, Result};
use super::keys;
use super::manifest::Entry;
use super::networks::{self, Exposure};
use super::project::Project;

pub(crate) fn translate(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let exposure = networks::exposure(project, service)?;
    let mut unpublished = Vec::new();
    for port in service.items_at("ports") {
        match publish(project, &port, &exposure, app) {
            Ok(guest) => unpublished.extend(guest.map(|guest| (guest, port))),
            Err(problem) => project.problems.push(problem),
        }
    }
    let mut exposed = Vec::new();
    for item in service.items_at("expose") {
        let text = item.text().unwrap_or_default();
        let (ports, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
        match range(ports) {
            Some(ports) => exposed.extend((protocol == "tcp").then(|| (*ports.start(), item))),
            None => project.note(&item, "is no port, and has no effect"),
        }
    }
    if let Some((port, origin)) = exposed.into_iter().chain(unpublished).find(|(port, _)| *port > 0)
        && project.cluster.is_at_version_5()
    {
        app.set("expected_port", &origin, port);
    }
    Ok(())
}

/// Returns the guest's port if it is a TCP port that only other services reach.
fn publish(project: &mut Project<'_>, port: &Field<'_>, exposure: &Exposure, app: &mut Entry) -> Result<Option<u16>> {
    let text = if port.is_map() {
        project.check_keys(port, &keys::PORT)?;
        let part = |key| port.text_at(key).map(Option::unwrap_or_default);
        format!("{}:{}:{}/{}", part("host_ip")?, part("published")?, part("target")?, part("protocol")?)
    } else {
        port.text()?
    };
    let malformed = || port.problem("must be [[ADDRESS:]PORTS:]PORTS[/udp], with ranges of the same length");
    let (rest, protocol) = match text.split_once('/').unwrap_or((&text, "")) {
        (rest, "" | "tcp") => (rest, ""),
        (rest, "udp") => (rest, "/udp"),
        _ => return Err(malformed()),
    };
    let mut parts = rest.rsplitn(3, ':');
    let guest = parts.next().and_then(range).ok_or_else(malformed)?;
    let Some(host) = parts.next().filter(|host| !matches!(*host, "" | "0")) else {
        project.note(port, "names no port of the host, so only other services reach it");
        return Ok(protocol.is_empty().then_some(*guest.start()));
    };
    let host = range(host).filter(|host| host.len() == guest.len() || guest.len() == 1).ok_or_else(malformed)?;
    if guest.len() > PUBLISHED_PORTS_MAX {
        return Err(port.problem(format!(
            "has more than the {PUBLISHED_PORTS_MAX} ports that an app can publish; narrow the range"
        )));
    }
    let address = match (parts.next().unwrap_or_default(), exposure) {
        (_, Exposure::Isolated) => {
            project.note(port, "is opened on 127.0.0.1 only, because Docker does not publish the ports of a service without an outward network");
            "127.0.0.1"
        }
        ("", Exposure::Address(default)) => default,
        (own, _) => own,
    };
    let address =
        if address.contains(':') && !address.starts_with('[') { format!("[{address}]") } else { address.to_owned() };
    for (host, guest) in host.zip(guest) {
        app.push("publish", port, format!("{address}:{host}:{guest}{protocol}"));
    }
    Ok(None)
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}
