//! `tls.status`: all certificates, and when they expire.

use auth::Role;
use base::Wall;
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::{Call, Column, Example, Guard, Method, NoInput, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tls::{Description, Fingerprint};

use super::reports;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The `current` authority, and during a rotation the `next`.
    authorities: Vec<Certificate>,
    nodes: Vec<Certificate>,
    /// The client certificates of the users whom the caller administers.
    users: Vec<Certificate>,
    /// What needs attention, including nodes that did not answer.
    warnings: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Certificate {
    /// Whose it is.
    name: String,
    fingerprint: String,
    /// When it expires, in milliseconds since 1970.
    expires_ms: i64,
    /// Milliseconds until then; 0 once it has expired.
    expires_in_ms: i64,
    /// `cluster`, or the file that a node has read it from.
    source: String,
    /// The host names and addresses for which it is valid.
    hosts: Vec<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/tls");
    Operation::new("tls.status", "Show the certificates of the authority, nodes and users", route, run)
        .docs("Asks every node which certificate it presents. Works without a leader.")
        .examples(&[Example { command: "muster tls status", says: "with fingerprints and the time until they expire" }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let answers = reports::ask(&call, &metadata, metadata.nodes.keys().copied().collect()).await;
    let now = call.clock.now().wall;
    let row = |name: &str, fingerprint: String, expires: Wall| Certificate {
        name: name.to_owned(),
        fingerprint,
        expires_ms: expires.0,
        expires_in_ms: (expires.0 - now.0).max(0),
        source: "cluster".into(),
        hosts: Vec::new(),
    };
    let mut warnings = reports::expiring(&metadata, &answers, now);
    warnings.extend(reports::judge(&metadata, &answers, &call.principal, now));
    warnings.extend(exposure(&metadata));
    let mut output = Output { authorities: Vec::new(), nodes: Vec::new(), users: Vec::new(), warnings };
    for (name, authority) in ["current", "next"].into_iter().zip(&metadata.authorities) {
        let Description { fingerprint, expires, .. } =
            Description::of(&authority.certificate).map_err(crate::authority::internal)?;
        output.authorities.push(row(name, fingerprint.to_string(), expires));
    }
    for (node, answer) in answers {
        match answer {
            Ok(report) => output.nodes.extend(report.certificate.map(|served| {
                let row = row(&node_name(&metadata, node), served.fingerprint, served.expires);
                Certificate { source: served.file.unwrap_or(row.source), hosts: served.names, ..row }
            })),
            Err(error) => output.warnings.push(error.message),
        }
    }
    for user in metadata.access.users.values().filter(|user| call.principal.may(Role::Admin, &user.name)) {
        let rows =
            user.certificates.iter().map(|(hash, expires)| row(&user.name, Fingerprint(*hash).to_string(), *expires));
        output.users.extend(rows);
    }
    Ok(output)
}

fn exposure(metadata: &Metadata) -> Option<String> {
    let created = metadata.authorities.first()?.created;
    let departed = metadata.departed.values().find(|node| node.at >= created).map(|node| node.name.clone());
    let former = departed.or_else(|| Some(node_name(metadata, metadata.distrusted().next()?)))?;
    Some(format!("the former node {former} had the authority's key: unless its disk is safe, run `muster tls rotate`"))
}

fn text(output: Output) -> String {
    let table = |certificates: &[Certificate], title, more: &[Column]| {
        let first = [Column::plain(title, "/name"), Column::duration("EXPIRES IN", "/expires_in_ms")];
        human::table_of(&[&first, more].concat(), certificates)
    };
    let fingerprint = [Column::plain("FINGERPRINT", "/fingerprint")];
    let mut parts = Vec::new();
    if output.authorities.is_empty() {
        parts.push("no certificate authority: `muster access enable` creates one".to_owned());
    } else {
        parts.push(table(&output.authorities, "AUTHORITY", &fingerprint));
    }
    if !output.nodes.is_empty() {
        let columns = [Column::plain("SOURCE", "/source"), Column::plain("VALID FOR", "/hosts")];
        parts.push(table(&output.nodes, "NODE", &columns));
    }
    if !output.users.is_empty() {
        parts.push(table(&output.users, "USER", &fingerprint));
    }
    parts.extend(output.warnings.iter().map(|warning| format!("warning: {}", human::one_line(warning))));
    parts.join("\n\n")
}
