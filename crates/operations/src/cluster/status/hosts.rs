//! What `status` needs of each host, beside the status of its core.

use std::collections::BTreeMap;

use base::{ClusterVersion, Mono, NodeId};
use futures::future::{join_all, join4};
use metadata::Metadata;
use minicbor::{Decode, Encode};
use rpc::Call;

use crate::common::{NodeAnswer, fan_out_deadline, statuses};
use crate::{
    AccessReport, CertificateReport, GetAccessReport, GetCertificate, GetHealth, GetLoad, HealthReport, HostCall,
    Hosts, Load, Ports,
};

/// Asks a node for all its reports at once. In a large cluster, relaying a question costs more than answering it.
#[derive(Encode, Decode)]
pub struct GetHostReports;

impl HostCall for GetHostReports {
    const SERVICE: &'static str = "status/reports";
    const IS_QUESTION: bool = true;
    type Answer = HostReports;
}

/// A report is missing if it came late, or the node's release does not have it.
#[derive(Default, Encode, Decode)]
pub struct HostReports {
    #[n(0)]
    access: Option<AccessReport>,
    #[n(1)]
    certificate: Option<CertificateReport>,
    #[n(2)]
    health: Option<HealthReport>,
    #[n(3)]
    load: Option<Load>,
}

impl HostReports {
    /// Asks for each report in a call of its own, as released nodes expect.
    pub async fn collect(hosts: &(dyn Hosts + 'static), node: NodeId, deadline: Mono) -> HostReports {
        let (access, certificate, health, load) = join4(
            hosts.call(node, deadline, GetAccessReport { applied: 0 }),
            hosts.call(node, deadline, GetCertificate),
            hosts.call(node, deadline, GetHealth),
            hosts.call(node, deadline, GetLoad),
        )
        .await;
        HostReports { access: access.ok(), certificate: certificate.ok(), health: health.ok(), load: load.ok() }
    }
}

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
