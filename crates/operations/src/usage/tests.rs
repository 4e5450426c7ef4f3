use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::{GroupId, Mono, NodeId, Wall};
use engine::{PartitionBatches, Reply, Request, RequestError, Target};
use futures::executor::block_on;
use futures::future::BoxFuture;
use metadata::Metadata;
use ports::{Core, Reading, VmReading};
use stream::record::Record;

use super::timeline::{Period, read_rounds};

const HOUR_MS: i64 = 3_600_000;

/// A partition whose reads return two samples.
struct Samples {
    records: Vec<Record>,
    reads: AtomicUsize,
}

impl Core for Samples {
    fn me(&self) -> NodeId {
        NodeId(1)
    }

    fn request(&self, _: Target, _: Mono, request: Request) -> BoxFuture<'static, Result<Reply, RequestError>> {
        let Request::ReadPartition(read) = request else { panic!("{request:?}") };
        self.reads.fetch_add(1, Ordering::Relaxed);
        let first =
            read.since.map_or(read.offset as usize, |since| self.records.partition_point(|it| it.timestamp < since));
        let batch = |offset: usize| {
            let mut batch = stream::encode_batch(&self.records[offset..=offset], None).unwrap().to_vec();
            batch[..8].copy_from_slice(&(offset as i64).to_be_bytes());
            batch.into()
        };
        let batches = (first..self.records.len()).take(2).map(batch).collect();
        let read = PartitionBatches { batches, high_watermark: self.records.len() as i64, ..Default::default() };
        Box::pin(std::future::ready(Ok(Reply::PartitionBatches(read))))
    }

    fn metadata(&self) -> Arc<Metadata> {
        Arc::default()
    }

    fn metadata_after(&self, _: u64) -> BoxFuture<'static, Arc<Metadata>> {
        Box::pin(std::future::pending())
    }
}

#[test]
fn a_week_takes_few_reads_and_shows_an_outage() {
    let mut records = Vec::new();
    for timestamp in (0..170 * HOUR_MS).step_by(60_000) {
        let is_up = |node: &&str| *node != "3" || !(50..60).contains(&(timestamp / HOUR_MS));
        let sample =
            |node: &'static str| Record { key: Some(node.into()), value: None, headers: Vec::new(), timestamp };
        records.extend(["1", "2", "3"].into_iter().filter(is_up).map(sample));
    }
    let samples = Samples { records, reads: AtomicUsize::new(0) };
    let times = Period::Week.times(Wall(170 * HOUR_MS - 5));
    let rounds = block_on(read_rounds(&samples, Mono(0), GroupId(1), &times, 3)).unwrap();
    assert_eq!(rounds.len(), 169);
    for (time, round) in times.iter().zip(rounds) {
        assert_eq!(round.len(), if (50..60).contains(&(time / HOUR_MS)) { 2 } else { 3 });
        assert!(round.values().all(|record| record.timestamp == *time));
    }
    assert!(samples.reads.into_inner() <= 3 * 169);
}

#[test]
fn rates_do_not_reach_across_a_restart() {
    let reading = |incarnation, uptime_ms, busy_ms, pid| {
        let vms = [(7, VmReading { pid, cpu_ms: busy_ms, ..VmReading::default() })].into();
        Reading { incarnation, uptime_ms, busy_ms, vms, ..Reading::default() }
    };
    let before = reading(1, 10_000, 1_000, 40);
    assert_eq!(reading(1, 20_000, 6_000, 40).cpu_percent(Some(&before)), 50.0);
    assert_eq!(reading(2, 20_000, 6_000, 40).cpu_percent(Some(&before)), 30.0);
    assert_eq!(reading(1, 20_000, 6_000, 40).vm_cpu_percent(Some(&before), 7), Some(50.0));
    assert_eq!(reading(1, 20_000, 6_000, 41).vm_cpu_percent(Some(&before), 7), None);
}
