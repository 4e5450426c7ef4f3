//! The rights for what an app takes for itself in the whole cluster.

use compute::app::{AppRecord, AppSpec};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, Role, require};

use crate::rights::claim;

/// Checks the roles of `spec`, and the ports, routes and certificate that the app does not have yet.
pub(super) fn authorize(
    call: &Call<Ports>,
    metadata: &Metadata,
    app: Option<&AppRecord>,
    spec: &AppSpec,
) -> Result<(), OpError> {
    crate::rights::require_vm_roles(call, &spec.vm)?;
    let held = || app.into_iter().flat_map(AppRecord::specs_in_use);
    if let Some(project) = &spec.project
        && !held().any(|old| old.project == spec.project && old.aliases == spec.aliases)
    {
        claim(call, &format!("{project}-"))?;
    }
    // The leader reads these topics for the app, and commits offsets for the group.
    if let Some(scaling) = &spec.scaling
        && !held().flat_map(|old| &old.scaling).any(|old| old.group == scaling.group && old.topics == scaling.topics)
    {
        scaling.topics.iter().try_for_each(|topic| crate::rights::topic(call, Role::Viewer, topic))?;
        scaling.group.iter().try_for_each(|group| claim(call, group))?;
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

/// The host is reversed, so that a prefix covers a domain with all names below it.
fn host_right(host: &str, path: &str) -> String {
    let labels: Vec<_> = host.rsplit('.').collect();
    format!("host/{}.{path}/", labels.join("."))
}

fn is_port_of_a_node(metadata: &Metadata, port: u16) -> bool {
    let addresses = metadata.nodes.values().map(|node| &node.member.address);
    addresses
        .flat_map(|it| it.direct.iter().chain([&it.kafka, &it.api]))
        .any(|address| address.ends_with(&format!(":{port}")))
}
