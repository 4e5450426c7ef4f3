//! Collects the clients and the CPU time of apps from all nodes, outside of Raft.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId, StartId};
use compute::VmRecord;
use compute::app::AppRecord;
use compute::app::scaling::Load;
use futures::future::join_all;
use metadata::Metadata;
use minicbor::{Decode, Encode};
use ports::{HostCall, Hosts};

use super::clients::Clients;
use crate::ports::Ports;
use crate::{Context, Result, Services};

const ANSWER_WITHIN: Millis = Millis(1_500);
/// A program that has just started uses more CPU time than its load needs.
const SETTLED_AFTER: Millis = Millis(15_000);

#[derive(Encode, Decode)]
struct GetAppLoad;

impl HostCall for GetAppLoad {
    const SERVICE: &'static str = "apps/load";
    const IS_QUESTION: bool = true;
    type Answer = Report;
}

#[derive(Default, Encode, Decode)]
struct Report {
    /// Counters and times of different processes cannot be compared.
    #[n(0)]
    incarnation: u64,
    #[n(1)]
    clients: BTreeMap<String, Clients>,
    #[n(2)]
    uptime_ms: u64,
    /// By the ids of the VMs.
    #[n(3)]
    cpu_ms: BTreeMap<u64, u64>,
}

pub(crate) fn serve(services: &Services, ports: &Ports) {
    let node = Arc::new((services.context.clone(), ports.clone()));
    services.answer_with(&node, |node, GetAppLoad| async move { report(&node.0, &node.1).await });
}

async fn report(context: &Context, ports: &Ports) -> Result<Report> {
    let metadata = context.metadata();
    let mut report = Report { incarnation: context.node.incarnation().0, ..Report::default() };
    let scales_here = |app: &AppRecord| {
        app.spec().replicas_max().is_some() && metadata.app_replicas(app).any(|(_, vm)| vm.is_on(context.me()))
    };
    if metadata.apps.values().any(scales_here) {
        let reading = ports.gauges.read().await?;
        report.uptime_ms = reading.uptime_ms;
        report.cpu_ms = reading.vms.into_iter().map(|(id, vm)| (id, vm.cpu_ms)).collect();
    }
    Ok(Report { clients: ports.clients.read(&metadata), ..report })
}

/// The last two reports of each node.
#[derive(Default)]
pub(super) struct Survey {
    latest: BTreeMap<NodeId, Report>,
    previous: BTreeMap<NodeId, Report>,
    ready_since: BTreeMap<StartId, Mono>,
}

impl Survey {
    /// Sleeping apps need no reports, because their clients' nodes wake them.
    pub async fn refresh(&mut self, services: &Services, metadata: &Metadata) {
        let context = &services.context;
        let awake: Vec<_> = metadata.apps.values().filter(|app| app.is_elastic() && !app.is_asleep()).collect();
        let nodes: Vec<_> =
            metadata.nodes.keys().copied().filter(|node| !awake.is_empty() && context.is_up(*node)).collect();
        let hosts: &dyn Hosts = services;
        let ask = |node| async move {
            Some((node, hosts.call(node, context.deadline(ANSWER_WITHIN), GetAppLoad).await.ok()?))
        };
        let reports = join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect();
        self.previous = std::mem::replace(&mut self.latest, reports);

        let ready =
            awake.iter().flat_map(|app| metadata.app_replicas(app)).filter(|(replica, vm)| replica.is_ready(vm));
        let since = |start| (start, self.ready_since.get(&start).copied().unwrap_or(context.now().mono));
        self.ready_since = ready.map(|(_, vm)| since(vm.start_id())).collect();
    }

    /// The load without that of records.
    pub fn load(&self, metadata: &Metadata, app: &AppRecord, now: Mono) -> Load {
        let clients = |report: &Report| report.clients.get(&app.name).copied().unwrap_or_default();
        let mut load =
            Load { requests: self.latest.values().map(|report| clients(report).present).sum(), ..Load::default() };
        for (node, record) in &metadata.nodes {
            match self.last_two(*node) {
                Some([earlier, later]) => load.was_used |= clients(earlier).arrived != clients(later).arrived,
                // A node that the cluster has given up must not keep all apps awake.
                None => load.is_partial |= record.lifecycle.holds_replicas() && !planted(Plant::SilentNodeCountsAsIdle),
            }
        }
        for (_, vm) in metadata.app_replicas(app) {
            let Some(since) = self.ready_since.get(&vm.start_id()) else { continue };
            load.has_ready_replica = true;
            if now.since(*since) >= SETTLED_AFTER && app.stable == Some(app.target) {
                load.cpu_percent += self.cpu_percent(vm).unwrap_or(0);
            }
        }
        load
    }

    fn last_two(&self, node: NodeId) -> Option<[&Report; 2]> {
        Some([self.previous.get(&node)?, self.latest.get(&node)?])
            .filter(|[earlier, later]| earlier.incarnation == later.incarnation)
    }

    /// In percent of what the VM can use.
    fn cpu_percent(&self, vm: &VmRecord) -> Option<u64> {
        let [earlier, later] = self.last_two(vm.assignment?.node)?;
        let used_ms = later.cpu_ms.get(&vm.id.0)?.checked_sub(*earlier.cpu_ms.get(&vm.id.0)?)?;
        let limit = vm.spec.options.as_ref()?.limits.cpu_percent.unwrap_or(u32::MAX).min(100 * vm.spec.cpus);
        let allowed_ms = later.uptime_ms.checked_sub(earlier.uptime_ms)? * u64::from(limit) / 100;
        Some((100 * used_ms).checked_div(allowed_ms)?.min(100))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_encoded_as_released_nodes_expect() {
        let clients = [("a".into(), Clients { present: 2, arrived: 3 })].into();
        let report = Report { incarnation: 1, clients, uptime_ms: 4, cpu_ms: [(5, 6)].into() };
        assert_eq!(wire::encode(&report)[..], [1, 0x84, 1, 0xa1, 0x61, b'a', 0x82, 2, 3, 4, 0xa1, 5, 6]);
    }
}
