//! A service's `ports`.

use std::ops::RangeInclusive;

use compute::PUBLISHED_PORTS_MAX;

use super::field::{Field, Result};
use super::keys;
use super::manifest::Entry;
use super::project::Project;

pub(super) fn translate(project: &mut Project<'_>, port: &Field<'_>, app: &mut Entry) -> Result<()> {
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
        return Ok(());
    };
    let host = range(host).filter(|host| host.len() == guest.len() || guest.len() == 1).ok_or_else(malformed)?;
    if guest.len() > PUBLISHED_PORTS_MAX {
        return Err(port.problem(format!(
            "has more than the {PUBLISHED_PORTS_MAX} ports that an app can publish; narrow the range"
        )));
    }
    let address = match parts.next().unwrap_or_default() {
        "" => "0.0.0.0".to_owned(),
        bare if bare.contains(':') && !bare.starts_with('[') => format!("[{bare}]"),
        address => address.to_owned(),
    };
    for (host, guest) in host.zip(guest) {
        app.push("publish", port, format!("{address}:{host}:{guest}{protocol}"));
    }
    Ok(())
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}
