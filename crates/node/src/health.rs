//! This node's report on itself, from which the leader of `__meta` raises and clears alerts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{ErrorCode, Millis};
use compute::VmRecord;
use engine::{Reply, Request, RequestError, Target};
use futures::future::join_all;
use ports::limits::VOLUME_ALERT_CLEARED_PERCENT;
use ports::{GetCertificate, GetHealth, GetHostReports, HealthReport, HostReports, Hosts};
use runtime::Clock;
use workers::{Attachments, Services};

use crate::handle::NodeHandle;
use crate::mounts::{Storage, storage_of};

/// How long the core may take to answer.
const CORE_WITHIN: Millis = Millis(3_000);
/// A report that takes longer is left out, so that the others reach `status` in time.
const REPORT_WITHIN: Millis = Millis(1_000);
const GUEST_WITHIN: Duration = Duration::from_millis(500);
/// How many objects an alert about the disk names.
const LARGEST_ITEMS: usize = 3;

#[derive(Clone)]
pub(crate) struct Health {
    pub handle: NodeHandle,
    pub services: Services,
    pub attachments: Arc<Attachments>,
    pub vault: crate::vault::Vault,
    pub vmm: Arc<vmm::Vmm>,
}

impl Health {
    pub fn serve(self) {
        let health = self.clone();
        self.services.answer(move |GetHostReports| health.clone().all_reports());
        self.services.clone().answer(move |GetHealth| self.clone().report());
    }

    async fn all_reports(self) -> Result<HostReports, RequestError> {
        Ok(HostReports::collect(&self.services, self.handle.me(), Clock.now().mono.plus(REPORT_WITHIN)).await)
    }

    /// Fails if the core does not answer: such a node is of no more use than one that is down.
    async fn report(self) -> Result<HealthReport, RequestError> {
        let internal = |message: String| RequestError { code: ErrorCode::Internal, message, leader: None };
        let system_time = Some(Clock.system().wall);
        let deadline = Clock.now().mono.plus(CORE_WITHIN);
        let Reply::Status(status) = self.handle.request(Target::Here, deadline, Request::Status).await? else {
            return Err(internal("the node's core sent an unexpected answer".into()));
        };
        let served = <dyn Hosts>::call(&self.services, self.handle.me(), deadline, GetCertificate).await?;
        let load = <dyn Hosts>::call(&self.services, self.handle.me(), deadline, ports::GetLoad).await?;
        let mut report = HealthReport {
            disk_used_bytes: load.now.disk_used_bytes,
            disk_free_bytes: load.now.disk_free_bytes,
            disk_full_in_ms: load.disk_full_in_ms,
            disk_full: status.disk_full,
            certificate: served.certificate,
            system_time,
            damaged: status
                .groups
                .iter()
                .filter(|view| view.lost.is_some() || view.lost_in_wal.is_some())
                .map(|view| view.group)
                .collect(),
            volumes: status.volumes().map(|(view, status)| (view.group, status.clone())).collect(),
            beam_problems: self.attachments.problems(),
            tier: self.handle.tiers().map(|tiers| tiers.report()),
            expiring_secrets: operations::expiring_secrets(&self.handle.metadata(), &self.vault, Clock.now().wall),
            filled_volumes: Some(self.filled_volumes().await),
            missed_by_queues: Some(
                status.groups.iter().flat_map(|view| view.missed_by_queues.clone()).flatten().collect(),
            ),
            has_backups_on_own_disk: self.has_backups_on_own_disk().await.then_some(true),
            ..HealthReport::default()
        };
        let request = ports::GetFiles { with_journal: true };
        if report.is_filling()
            && let Ok(files) = <dyn Hosts>::call(&self.services, self.handle.me(), deadline, request).await
        {
            report.largest =
                operations::disk_contents(&self.handle.metadata(), &status, &files, report.disk_used_bytes);
            report.largest.truncate(LARGEST_ITEMS);
        }
        Ok(report)
    }

    async fn has_backups_on_own_disk(&self) -> bool {
        let state = self.handle.metadata();
        let Some(schedule) = state.backups.schedule.as_ref().filter(|it| it.node == Some(self.handle.me())) else {
            return false;
        };
        let Ok(backup::Location::Directory(path)) = backup::Location::parse(&schedule.store) else { return false };
        tokio::task::spawn_blocking(move || storage_of(&path) != Storage::Remote).await.unwrap_or(false)
    }

    async fn filled_volumes(&self) -> BTreeMap<String, u8> {
        let state = self.handle.metadata();
        let ask = |vm: VmRecord| async move {
            let mounts = &vm.spec.options.as_ref()?.disks.volumes;
            let guest = self.vmm.guest(vm.id).ok().filter(|_| mounts.iter().any(|mount| !mount.read_only))?;
            let used = tokio::time::timeout(GUEST_WITHIN, guest.volume_use()).await.ok()?;
            let filled = used.into_iter().filter(|(_, percent)| *percent >= VOLUME_ALERT_CLEARED_PERCENT);
            let name_of = |path: &str| Some(mounts.iter().find(|mount| mount.path == path)?.name.clone());
            Some(Vec::from_iter(filled.filter_map(|(path, percent)| Some((name_of(&path)?, percent.min(100))))))
        };
        let own = state.vms.values().filter(|vm| vm.assignment.is_some_and(|it| it.node == self.handle.me()));
        let asked = Vec::from_iter(own.filter(|vm| state.volumes_of(vm).next().is_some()).cloned().map(ask));
        join_all(asked).await.into_iter().flatten().flatten().collect()
    }
}
