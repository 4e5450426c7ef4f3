//! What runs in this node, for `muster top`, `ps` and `tree`. Nothing is measured until somebody asks: then the totals are
//! read twice, and their differences are the rates.

mod sample;
mod threads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::RequestError;
use operations::limits::PROCESS_WINDOW_MAX;
use ports::{Activity, GetActivity, NodeLoad, Process};
use runtime::{Registry, Supervisor};
use transport::Transport;
use vmm::Vmm;
use workers::Services;

pub(crate) use self::sample::traffic;
use self::sample::{Sample, Totals};
use crate::handle::NodeHandle;

/// The parts of a node that know what it is doing.
#[derive(Clone)]
pub(crate) struct Sources {
    pub handle: NodeHandle,
    pub registry: Registry,
    pub supervisor: Supervisor,
    pub transport: Transport,
    pub vmm: Arc<Vmm>,
    pub connections: kafka::ConnectionTable,
}

pub(crate) fn serve(services: &Services, sources: Sources) {
    services.answer(move |request| watch(sources.clone(), request));
}

async fn watch(sources: Sources, request: GetActivity) -> Result<Activity, RequestError> {
    let mut before = None;
    if request.window_ms > 0 {
        before = Some(Sample::take(&sources).await?);
        tokio::time::sleep(Duration::from_millis(request.window_ms.min(PROCESS_WINDOW_MAX.0))).await;
    }
    let Sample { at, load, totals, processes } = Sample::take(&sources).await?;
    let Some(before) = before else {
        return Ok(request.answer(load, processes.into_iter().map(|(process, _)| process).collect()));
    };
    let window = at.duration_since(before.at);
    let earlier: BTreeMap<_, _> = before.processes.iter().map(|(it, totals)| ((it.kind, &it.name), *totals)).collect();
    let with_rates = |(process, totals): (Process, Totals)| {
        // What is new has done all of its work within the window.
        let earlier = earlier.get(&(process.kind, &process.name)).copied().unwrap_or_default();
        rates(process, earlier, totals, window)
    };
    let whole = rates(Process::default(), before.totals, totals, window);
    let load = NodeLoad {
        cpu_percent: whole.cpu_percent.unwrap_or_default(),
        bytes_in_per_second: whole.bytes_in_per_second.unwrap_or_default(),
        bytes_out_per_second: whole.bytes_out_per_second.unwrap_or_default(),
        ..load
    };
    Ok(request.answer(load, processes.into_iter().map(with_rates).collect()))
}

fn rates(process: Process, before: Totals, after: Totals, window: Duration) -> Process {
    let rate = |before: Option<u64>, after: Option<u64>| {
        Some(after?.saturating_sub(before.unwrap_or(0)) as f64 / window.as_secs_f64())
    };
    Process {
        cpu_percent: rate(before.cpu_ns, after.cpu_ns).map(|ns| (ns / 1e6).round() / 10.0),
        bytes_in_per_second: rate(before.bytes_in, after.bytes_in).map(|bytes| bytes as u64),
        bytes_out_per_second: rate(before.bytes_out, after.bytes_out).map(|bytes| bytes as u64),
        ..process
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_per_second_and_survive_a_reset_counter() {
        let before = Totals { cpu_ns: Some(1_000_000_000), bytes_in: Some(900), bytes_out: None };
        let after = Totals { cpu_ns: Some(1_505_000_000), bytes_in: Some(100), bytes_out: Some(5_000) };
        let it = rates(Process::default(), before, after, Duration::from_secs(5));
        assert_eq!(
            (it.cpu_percent, it.bytes_in_per_second, it.bytes_out_per_second),
            (Some(10.1), Some(0), Some(1_000))
        );
    }
}
