//! What nodes say about their certificates, and the warnings that follow from it.

use std::collections::BTreeMap;

use auth::{Principal, Role};
use base::{ClusterVersion, NodeId, Wall};
use engine::RequestError;
use futures::future::join_all;
use metadata::Metadata;
use minicbor::{Decode, Encode};
use rpc::Call;
use tls::Description;
use tls::limits::CERTIFICATE_WARNING;

use crate::common::{fan_out_deadline, node_name};
use crate::{HostCall, Ports};

/// Asks a node which certificate it presents.
#[derive(Encode, Decode)]
pub struct GetCertificate;

impl HostCall for GetCertificate {
    const SERVICE: &'static str = "tls.certificate";
    const IS_QUESTION: bool = true;
    type Answer = CertificateReport;
}

/// A node's answer.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct CertificateReport {
    #[n(0)]
    pub certificate: Option<ServedCertificate>,
    /// What the operator has to fix.
    #[n(1)]
    pub problems: Vec<String>,
}

/// The certificate that clients get, unless they pin the cluster's authority.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct ServedCertificate {
    /// `None` if the cluster's authority issued it.
    #[n(0)]
    pub file: Option<String>,
    #[n(1)]
    pub fingerprint: String,
    #[n(2)]
    pub names: Vec<String>,
    #[n(3)]
    pub valid_from: Wall,
    #[n(4)]
    pub expires: Wall,
}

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

/// The next step in replacing the authority.
pub(crate) fn authority_remedy(metadata: &Metadata) -> &'static str {
    match metadata.authorities.len() {
        0 | 1 => "replace it with `muster tls rotate`",
        _ => "once clients trust the new one, run `muster tls rotate --finish`",
    }
}

/// Tools such as certbot renew when a third of the lifetime is left, so only the last quarter is a reason to warn.
pub(crate) fn expiry(valid_from: Wall, expires: Wall, now: Wall) -> Option<String> {
    if now < valid_from {
        return Some(format!("is not valid for another {}", rpc::human::duration(valid_from.0.abs_diff(now.0))));
    }
    let distance = expires.0.abs_diff(now.0);
    if expires <= now {
        return Some(format!("expired {} ago", rpc::human::duration(distance)));
    }
    let soon = distance <= CERTIFICATE_WARNING.0.min(expires.0.abs_diff(valid_from.0) / 4);
    soon.then(|| format!("expires in {}", rpc::human::duration(distance)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_comes_when_renewal_is_overdue() {
        let day = |number: i64| Wall(number * 86_400_000);
        let told = |lifetime, now| expiry(day(0), day(lifetime), day(now)).unwrap_or_default();
        assert_eq!([told(90, 61), told(365, 334), told(6, 4)], ["", "", ""]);
        assert!([told(90, 68), told(365, 335), told(6, 5)].iter().all(|text| text.starts_with("expires in")));
        assert!(told(90, 91).starts_with("expired"));
        assert!(told(90, -365).starts_with("is not valid for another"));
    }
}
