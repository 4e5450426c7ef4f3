//! What nodes say about their certificates, and the warnings that follow from it.

use std::collections::BTreeMap;

use alerts::{authority_remedy, expiry};
use auth::{Principal, Role};
use base::{ClusterVersion, NodeId, Wall};
use engine::RequestError;
use futures::future::join_all;
use metadata::Metadata;
use ports::{CertificateReport, GetCertificate, Ports, ServedCertificate, node_name};
use rpc::Call;
use tls::Description;

use crate::common::fan_out_deadline;

type Answer = (NodeId, Result<CertificateReport, RequestError>);

pub(super) async fn ask(call: &Call<Ports>, metadata: &Metadata, mut nodes: Vec<NodeId>) -> Vec<Answer> {
    // Nodes of earlier releases do not answer host calls.
    nodes.retain(|node| metadata.cluster_version >= ClusterVersion::V3 || *node == call.context.core.me());
    let deadline = fan_out_deadline(call);
    let one = |node| async move { (node, call.context.hosts.call(node, deadline, GetCertificate).await) };
    join_all(nodes.into_iter().map(one)).await
}

/// For `status`.
pub(crate) fn warnings(
    call: &Call<Ports>,
    metadata: &Metadata,
    reports: BTreeMap<NodeId, CertificateReport>,
) -> Vec<String> {
    let answers: Vec<_> = reports.into_iter().map(|(node, report)| (node, Ok(report))).collect();
    judge(metadata, &answers, &call.principal, call.clock.now().wall)
}

pub(super) fn judge(metadata: &Metadata, answers: &[Answer], reader: &Principal, now: Wall) -> Vec<String> {
    let mut warnings = Vec::new();
    if metadata.authorities.len() > 1 {
        warnings.push(format!("the certificate authority is being replaced: {}", authority_remedy(metadata)));
    }
    for (node, report) in answers {
        let (name, Ok(report)) = (node_name(metadata, *node), report) else { continue };
        warnings.extend(report.problems.iter().map(|problem| format!("{name}: {problem}")));
    }
    for user in metadata.access.users.values().filter(|user| reader.may(Role::Admin, &user.name)) {
        let last = user.certificates.iter().map(|(_, expires)| *expires).max().filter(|expires| now < *expires);
        if let Some(when) = last.and_then(|expires| expiry(Wall(0), expires, now)) {
            warnings.push(format!(
                "the client certificate of {0} {when}: `muster tls issue {0}` makes a new one",
                user.name
            ));
        }
    }
    warnings
}

/// For `tls status`. In `status`, these are alerts.
pub(super) fn expiring(metadata: &Metadata, answers: &[Answer], now: Wall) -> Vec<String> {
    let authority = metadata.authorities.first().and_then(|current| Description::of(&current.certificate).ok());
    let authority = authority.and_then(|it| expiry(it.valid_from, it.expires, now));
    let authority = authority.map(|when| format!("the certificate authority {when}: {}", authority_remedy(metadata)));
    let files = answers.iter().filter_map(|(node, report)| {
        let ServedCertificate { file, valid_from, expires, .. } = report.as_ref().ok()?.certificate.as_ref()?;
        let (name, file, when) = (node_name(metadata, *node), file.as_ref()?, expiry(*valid_from, *expires, now)?);
        Some(format!("{name}: the certificate in {file} {when}: replace the file; no restart is needed"))
    });
    authority.into_iter().chain(files).collect()
}
