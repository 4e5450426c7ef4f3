//! Reads the host's counters, and measures the files in the data directory.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use base::{ErrorCode, GroupId, Millis, Mono, VmId};
use engine::{Reply, Request, Target};
use ports::{FileUsage, GetFiles, Reading, VmReading};
use runtime::{Clock, Registry};
use vmm::Vmm;
use workers::limits::STATE_ANSWER_WITHIN;
use workers::ports::ReplicaCounters;
use workers::{Failure, Result};

use crate::handle::NodeHandle;
use crate::host::proc_bytes;
use crate::image_store::ImageStore;
use crate::vms::host::VmHost;

#[derive(Clone)]
pub(super) struct HostGauges {
    handle: NodeHandle,
    registry: Registry,
    vmm: Arc<Vmm>,
    images: ImageStore,
    data_dir: PathBuf,
    history_interval: Option<Millis>,
    started: Mono,
    busy_ms_at_start: u64,
}

pub(super) fn serve(host: &VmHost<'_>, registry: &Registry, images: &ImageStore) -> HostGauges {
    let gauges = HostGauges {
        handle: host.handle.clone(),
        registry: registry.clone(),
        vmm: host.vmm.clone(),
        images: images.clone(),
        data_dir: host.config.data_dir.clone(),
        history_interval: host.config.history_interval,
        started: Clock.now().mono,
        busy_ms_at_start: host_busy_ms(),
    };
    let shared = gauges.clone();
    host.services.answer(move |request: GetFiles| {
        let gauges = shared.clone();
        async move { Ok(blocking(move || gauges.files(request)).await?) }
    });
    gauges
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::new(ErrorCode::Internal, error.to_string()))
}

#[async_trait]
impl workers::ports::Gauges for HostGauges {
    fn history_interval(&self) -> Option<Millis> {
        self.history_interval
    }

    async fn read_replicas(&self) -> Result<BTreeMap<GroupId, ReplicaCounters>> {
        let Reply::Status(status) =
            self.handle.request_within(STATE_ANSWER_WITHIN, Target::Here, Request::Status).await?
        else {
            return Err(Failure::new(ErrorCode::Internal, "the node's core sent an unexpected answer"));
        };
        let data_dir = self.data_dir.clone();
        let images = blocking(move || crate::disk::images::sizes(&data_dir)).await?;
        let counters = |view: &engine::GroupView| {
            let bytes = view.bytes.or(images.get(&view.group).copied()).unwrap_or(0);
            let (written_bytes, read_bytes) = match &view.volume {
                Some(volume) => (volume.written_bytes, 0),
                None => self.handle.reader(view.group).map(|it| (it.committed_bytes(), it.fetched_bytes()))?,
            };
            Some((view.group, ReplicaCounters { bytes, written_bytes, read_bytes }))
        };
        Ok(status.groups.iter().filter_map(counters).collect())
    }

    async fn read_volume_space(&self) -> Result<u64> {
        let vmm = self.vmm.clone();
        blocking(move || vmm.volume_space()).await
    }

    async fn read(&self) -> Result<Reading> {
        let gauges = self.clone();
        blocking(move || gauges.reading()).await
    }
}

impl HostGauges {
    fn vms(&self) -> Vec<VmId> {
        self.handle.metadata().vms.values().filter(|vm| vm.is_on(self.handle.me())).map(|vm| vm.id).collect()
    }

    fn reading(&self) -> Reading {
        let [total, available] = ["MemTotal", "MemAvailable"].map(|field| proc_bytes("meminfo", field).unwrap_or(0));
        let space = rustix::fs::statvfs(&self.data_dir).ok();
        let [received_bytes, sent_bytes] = crate::activity::traffic(&self.registry);
        let vm = |id: VmId| {
            let vmm::Usage { pid, cpu_ms, memory_bytes, read_bytes, written_bytes } = self.vmm.usage(id)?;
            Some((
                id.0,
                VmReading {
                    pid,
                    cpu_ms,
                    memory_bytes,
                    read_bytes: read_bytes.unwrap_or(0),
                    written_bytes: written_bytes.unwrap_or(0),
                },
            ))
        };
        Reading {
            uptime_ms: Clock.now().mono.since(self.started).0,
            busy_ms: host_busy_ms().saturating_sub(self.busy_ms_at_start),
            memory_used_bytes: total.saturating_sub(available),
            memory_total_bytes: total,
            disk_used_bytes: space.as_ref().map_or(0, |it| it.f_blocks.saturating_sub(it.f_bfree) * it.f_frsize),
            disk_free_bytes: space.map_or(0, |it| it.f_bavail * it.f_frsize),
            records: self.handle.views.records_led.load(Ordering::Relaxed),
            received_bytes,
            sent_bytes,
            vms: self.vms().into_iter().filter_map(vm).collect(),
            ..Reading::default()
        }
    }

    fn files(&self, request: GetFiles) -> FileUsage {
        let image = |(digest, length): (String, u64)| {
            let bytes = self.images.0.find(&digest, length)?.metadata().ok()?.blocks() * 512;
            Some((digest, bytes))
        };
        FileUsage {
            volumes: self.vmm.volume_ids().into_iter().map(|id| (id, self.vmm.volume_bytes(id))).collect(),
            vms: self.vms().into_iter().map(|id| (id, self.vmm.disk_bytes(id))).collect(),
            images: self.images.0.list().unwrap_or_default().into_iter().filter_map(image).collect(),
            replicas: crate::disk::images::sizes(&self.data_dir),
            journal_bytes: if request.with_journal { vmm::directory_bytes(&self.data_dir.join("journal")) } else { 0 },
        }
    }
}

fn host_busy_ms() -> u64 {
    busy_ms(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
}

/// The mean over all cores, from the text of `/proc/stat` (proc_stat(5)).
fn busy_ms(stat: &str) -> u64 {
    let cores = stat.lines().filter(|line| line.starts_with("cpu")).count().saturating_sub(1).max(1);
    let ticks: Vec<u64> = stat.split_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
    // The time of guests is part of `user` and `nice`.
    let [user, nice, system, _idle, _iowait, irq, softirq, ..] = ticks[..] else { return 0 };
    (user + nice + system + irq + softirq) * 10 / cores as u64
}

#[cfg(test)]
mod tests {
    #[test]
    fn idle_waiting_and_guest_times_are_not_added() {
        let stat = "cpu  100 20 30 9000 700 4 6 0 50 0\ncpu0 1\ncpu1 1\nintr 5\n";
        assert_eq!(super::busy_ms(stat), 800);
    }
}
