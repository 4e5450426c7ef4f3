//! A service's networks: its further names, whom it may reach, and who may reach its ports.

use super::field::{Field, Result};
use super::keys;
use super::manifest::Entry;
use super::project::{Project, advice};

/// The option of a bridge that gives ports without an address this one.
const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";

/// Where Docker would open a service's ports.
pub(crate) enum Exposure {
    /// On this address, unless a port names its own.
    Address(String),
    /// Nowhere, because none of its networks leads outside.
    Isolated,
}

/// The declarations of the service's networks. Those that the file lacks are `None`.
fn attached<'a>(project: &Project<'a>, service: &Field<'_>) -> Result<Vec<Option<Field<'a>>>> {
    let mut names: Vec<_> = service.named_at("networks")?.into_iter().map(|(name, _)| name).collect();
    if names.is_empty() {
        names.push("default".to_owned());
    }
    Ok(names.iter().map(|name| project.root.get("networks")?.entry(name)).collect())
}

/// Those of them that lead outside.
fn outward<'a>(project: &Project<'a>, service: &Field<'_>) -> Result<Vec<Option<Field<'a>>>> {
    let mut outward = Vec::new();
    for network in attached(project, service)? {
        if !network.as_ref().map_or(Ok(false), |network| network.flag_at("internal", false))? {
            outward.push(network);
        }
    }
    Ok(outward)
}

pub(crate) fn exposure(project: &Project<'_>, service: &Field<'_>) -> Result<Exposure> {
    let outward = match service.text_at("network_mode")?.as_deref() {
        Some("none") => Vec::new(),
        // Docker's own bridge, whose options are not in the file.
        Some(_) => vec![None],
        None => outward(project, service)?,
    };
    if outward.is_empty() {
        return Ok(Exposure::Isolated);
    }
    let binding = outward.iter().flatten().find_map(|network| network.get("driver_opts")?.entry(HOST_BINDING));
    Ok(Exposure::Address(binding.map_or(Ok("0.0.0.0".to_owned()), |address| address.text())?))
}

pub(crate) fn translate(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    if let Some(mode) = service.get("network_mode") {
        match mode.text()?.as_str() {
            "bridge" => {}
            "none" => app.push("egress", &mode, "none"),
            _ => {
                return Err(mode.problem(
                    "is not possible: each replica has its own network; use `ports` and the names of services",
                ));
            }
        }
    }
    let declared = project.root.get("networks");
    for (name, attachment) in service.named_at("networks")? {
        if name != "default" && declared.as_ref().and_then(|all| all.entry(&name)).is_none() {
            let known: Vec<_> =
                declared.iter().flat_map(|all| all.entries().unwrap_or_default()).map(|(name, _)| name).collect();
            let advice = advice(&name, &known.join(" "));
            project.note(
                &attachment,
                &format!("names {name}, which is not under the file's `networks` and so restricts nothing; {advice}"),
            );
        }
        if attachment.is_map() {
            project.check_keys(&attachment, &keys::ATTACHMENT)?;
            for alias in attachment.texts_at("aliases")? {
                add_alias(project, &attachment, &alias, app);
            }
        }
    }
    let Some(declared) = declared else { return Ok(()) };
    project.note(&declared, "do not separate services: every VM of the cluster can reach them");
    for network in attached(project, service)?.into_iter().flatten() {
        project.note_keys(&network, &keys::NETWORK);
        let options = network.get("driver_opts").map(|options| options.entries().unwrap_or_default());
        for (_, option) in options.into_iter().flatten().filter(|(name, _)| name != HOST_BINDING) {
            project.note(&option, "is ignored");
        }
    }
    if service.get("network_mode").is_none() && outward(project, service)?.is_empty() {
        app.push("egress", &declared, "*.muster");
    }
    Ok(())
}

pub(crate) fn add_alias(project: &mut Project<'_>, origin: &Field<'_>, alias: &str, app: &mut Entry) {
    if alias.contains('.') {
        project.note(origin, "has a dot, so other services do not find it by that name");
    } else if !alias.is_empty() {
        app.push("alias", origin, alias.to_lowercase());
    }
}

pub(crate) fn extra_hosts(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let Some(hosts) = service.get("extra_hosts") else { return Ok(()) };
    let mut lines = Vec::new();
    for (name, field) in service.named_at("extra_hosts")? {
        if hosts.is_map() {
            for address in field.items() {
                lines.push(format!("{name}={}", address.text()?));
            }
        } else {
            lines.push(if name.contains('=') { name } else { name.replacen(':', "=", 1) });
        }
    }
    lines.sort();
    for line in lines {
        if line.ends_with("=host-gateway") {
            project.note(
                &hosts,
                "has `host-gateway`, which is left out: a replica may run on any node, so give the machine's address",
            );
        } else {
            project.require_version_5(&hosts)?;
            app.push("add_host", &hosts, line);
        }
    }
    Ok(())
}
