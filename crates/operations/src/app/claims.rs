//! The rights for what an app takes for itself in the whole cluster.

use compute::app::{AppRecord, AppSpec};
use compute::{Protocol, VmSpec};
use metadata::Metadata;
use rpc::{Call, OpError, Role, require};

use crate::Ports;

/// Checks the roles of `spec`, and the ports, routes and certificate that the app does not have yet.
pub(super) fn authorize(
    call: &Call<Ports>,
    metadata: &Metadata,
    app: Option<&AppRecord>,
    spec: &AppSpec,
) -> Result<(), OpError> {
    crate::vm::roles::require_all(call, &spec.vm)?;
    let held = || app.into_iter().flat_map(AppRecord::specs_in_use);
    if let Some(project) = &spec.project
        && !held().any(|old| old.project == spec.project && old.aliases == spec.aliases)
    {
        claim(call, &format!("{project}-"))?;
    }
    for port in spec.vm.published_ports() {
        if held().flat_map(|spec| spec.vm.published_ports()).any(|old| old.host == port.host) {
            continue;
        }
        let number = port.host.port();
        claim(call, &format!("port/{number}/"))?;
        if is_port_of_a_node(metadata, number) {
            return Err(OpError::field("publish", format!("is refused: a node itself listens on port {number}")));
        }
    }
    for route in spec.routes.iter().filter(|route| held().all(|spec| !spec.routes.contains(route))) {
        claim(call, &host_right(&route.host, &route.path))?;
    }
    if let Some(secret) = spec.tls_secret() {
        // A certificate serves all paths of its host, also those of other apps.
        for route in &spec.routes {
            if !held().any(|old| old.tls == spec.tls && old.routes.contains(route)) {
                claim(call, &host_right(&route.host, ""))?;
            }
        }
        if held().all(|spec| spec.tls_secret() != Some(secret)) {
            require(&call.principal, Role::Operator, secret)?;
        }
        // A secret that a manifest has yet to store is checked when the app is deployed.
        if metadata.secrets.get(secret).is_none_or(|record| !record.value.bytes.is_empty()) {
            super::certificates::own(call, metadata, spec, secret)?;
        }
    }
    Ok(())
}

/// A VM that has a port of the HTTP entrance gets the requests for all host names, and so needs the right to that port.
pub(crate) fn authorize_entrance_ports(
    call: &Call<Ports>,
    current: Option<&VmSpec>,
    spec: &VmSpec,
) -> Result<(), OpError> {
    let held = current.map_or(&[][..], VmSpec::published_ports);
    let new = spec
        .published_ports()
        .iter()
        .filter(|port| port.protocol == Protocol::Tcp && held.iter().all(|old| old.host != port.host));
    new.map(|port| port.host.port())
        .filter(|number| call.context.entrance_ports.contains(number))
        .try_for_each(|number| claim(call, &format!("port/{number}/")))
}

/// The host is reversed, so that a prefix covers a domain with all names below it.
fn host_right(host: &str, path: &str) -> String {
    let labels: Vec<_> = host.rsplit('.').collect();
    format!("host/{}.{path}/", labels.join("."))
}

fn claim(call: &Call<Ports>, name: &str) -> Result<(), OpError> {
    require(&call.principal, Role::Operator, name)
        .map_err(|error| error.hint(format!("ask an administrator for the role operator:{name}")))
}

fn is_port_of_a_node(metadata: &Metadata, port: u16) -> bool {
    let addresses = metadata.nodes.values().map(|node| &node.member.address);
    addresses
        .flat_map(|it| it.direct.iter().chain([&it.kafka, &it.api]))
        .any(|address| address.ends_with(&format!(":{port}")))
}
