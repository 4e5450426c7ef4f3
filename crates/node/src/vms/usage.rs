//! Measures the VMs on this host, and keeps their last samples in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use base::{Now, VmId};
use operations::limits::{VM_SAMPLE_INTERVAL, VM_SAMPLES_MAX};
use ports::{GetVmSamples, VmSample};
use runtime::{Clock, TaskResult};
use tokio::sync::watch;
use vmm::{Usage, Vmm};

use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::tasks;
use crate::vms::host::VmHost;

struct Series {
    last: (Now, Usage),
    samples: VecDeque<VmSample>,
}

type AllSeries = BTreeMap<VmId, Series>;

pub(super) fn serve(host: &VmHost<'_>) -> Result<(), NodeError> {
    let (writer, all) = watch::channel(AllSeries::new());
    host.services.answer(move |GetVmSamples { vm, tail }| {
        let last = |it: &Series| it.samples.range(it.samples.len().saturating_sub(tail as usize)..).copied().collect();
        std::future::ready(Ok(all.borrow().get(&vm).map_or_else(Vec::new, last)))
    });
    tasks::start(host.tree, "vms/usage", measure(host.handle.clone(), host.vmm.clone(), writer))
}

async fn measure(handle: NodeHandle, vmm: Arc<Vmm>, all: watch::Sender<AllSeries>) -> TaskResult {
    loop {
        tokio::time::sleep(Duration::from_millis(VM_SAMPLE_INTERVAL.0)).await;
        let (vms, vmm) = (handle.metadata.borrow().vms.clone(), vmm.clone());
        let here: Vec<_> = vms.values().filter(|vm| vm.is_on(handle.me())).map(|vm| vm.id).collect();
        let read = move || here.into_iter().filter_map(|vm| Some((vm, vmm.usage(vm)?))).collect();
        if let Ok(usage) = tokio::task::spawn_blocking(read).await {
            all.send_modify(|all| record(all, Clock.now(), usage));
        }
    }
}

fn record(all: &mut AllSeries, now: Now, usage: BTreeMap<VmId, Usage>) {
    all.retain(|vm, _| usage.contains_key(vm));
    for (vm, usage) in usage {
        let series = all.entry(vm).or_insert(Series { last: (now, usage), samples: VecDeque::new() });
        let (then, before) = std::mem::replace(&mut series.last, (now, usage));
        let elapsed_ms = now.mono.since(then.mono).0;
        if elapsed_ms == 0 || before.pid != usage.pid {
            continue;
        }
        if series.samples.len() == VM_SAMPLES_MAX {
            series.samples.pop_front();
        }
        let rate = |before: Option<u64>, after: Option<u64>| Some(after?.saturating_sub(before?) * 1_000 / elapsed_ms);
        series.samples.push_back(VmSample {
            time_ms: now.wall.0,
            cpu_percent: (usage.cpu_ms.saturating_sub(before.cpu_ms) * 1_000 / elapsed_ms) as f64 / 10.0,
            memory_bytes: usage.memory_bytes,
            read_bytes_per_s: rate(before.read_bytes, usage.read_bytes),
            written_bytes_per_s: rate(before.written_bytes, usage.written_bytes),
        });
    }
}
