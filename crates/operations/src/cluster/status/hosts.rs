//! What `status` needs of each host, beside the status of its core.

use std::collections::BTreeMap;

use base::{ClusterVersion, NodeId};
use futures::future::join_all;
use metadata::Metadata;
use ports::{AccessReport, CertificateReport, GetHostReports, HealthReport, HostReports, Load, Ports};
use rpc::Call;

use crate::common::{NodeAnswer, fan_out_deadline, statuses};

/// The reports of all hosts, by kind.
#[derive(Default)]
pub(super) struct Reports {
    pub access: BTreeMap<NodeId, AccessReport>,
    pub certificates: BTreeMap<NodeId, CertificateReport>,
    pub health: BTreeMap<NodeId, HealthReport>,
    pub loads: BTreeMap<NodeId, Load>,
}

/// Asks the nodes whose cores have just answered.
pub(super) async fn ask(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> Reports {
    let hosts = &*call.context.hosts;
    let deadline = fan_out_deadline(call);
    // The first release does not answer host calls.
    let able: Vec<_> = statuses(asked)
        .filter(|status| status.versions.max >= ClusterVersion::V3 || status.node == call.context.core.me())
        .map(|status| status.node)
        .collect();
    let one = |node| async move {
        match metadata.is_large() {
            true => (node, hosts.call(node, deadline, GetHostReports).await.unwrap_or_default()),
            false => (node, HostReports::collect(hosts, node, deadline).await),
        }
    };
    let mut all = Reports::default();
    for (node, reports) in join_all(able.into_iter().map(one)).await {
        all.access.extend(reports.access.map(|report| (node, report)));
        all.certificates.extend(reports.certificate.map(|report| (node, report)));
        all.health.extend(reports.health.map(|report| (node, report)));
        all.loads.extend(reports.load.map(|load| (node, load)));
    }
    all
}
