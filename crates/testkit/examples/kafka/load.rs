//! The load of one row on one system, in a topic of its own.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use testkit::wait_until;

use crate::bench::Bench;
use crate::client::Answer;
use crate::disk::used_bytes;
use crate::rows::{Kind, LARGE_BATCHES, RETENTION_CHECK_SECONDS, Row};
use crate::system::{Broker, System};

const AT_ONCE: &[&str] = &["linger.ms=0"];
/// The bytes that are written before they are read: twice what the log of a muster node keeps.
const READ_BYTES: usize = 512 << 20;
const RETENTION: &str = "retention.bytes=536870912";
const KAFKA_SEGMENTS: &str = "segment.bytes=67108864";
/// Retention must have begun when all nodes together have taken this much.
const FILL_BYTES_MAX: usize = 14 << 30;
/// Filling goes on this long after the first deletion, so that the next one falls well inside the trial.
const OVERFILL_SECONDS: usize = 2;
/// A trial on a growing topic ends early when all nodes together have taken this much.
const TRIAL_BYTES_MAX: usize = 5 << 30;
/// Topics are replaced before the next trial once they hold this much together.
const STORED_BYTES_MAX: usize = 16 << 30;
/// A node's log may keep this much after a topic is deleted.
const LEFT_BYTES_MAX: u64 = 512 << 20;
const DELETE_LIMIT: Duration = Duration::from_secs(20);
/// A limit of seconds or records that is not reached.
const UNLIMITED: usize = i32::MAX as usize;

static TOPICS: AtomicUsize = AtomicUsize::new(0);

pub struct Load<'a> {
    pub bench: &'a Bench<'a>,
    pub system: &'a System<'a>,
    pub row: Row,
    topic: String,
    used_bytes_before: u64,
    stored_bytes: usize,
}

impl<'a> Load<'a> {
    /// Creates the topic, and fills it if the row needs that.
    pub fn prepare(bench: &'a Bench<'a>, system: &'a System<'a>, row: Row) -> anyhow::Result<Load<'a>> {
        let topic = format!("{}-{}", row.word, TOPICS.fetch_add(1, Ordering::Relaxed));
        let load = Load { bench, system, row, topic, used_bytes_before: used_bytes(&system.folders), stored_bytes: 0 };
        load.ask("create", &[row.partitions, system.processes.len()], &load.topic_settings())?;
        if row.reads() {
            load.produce("write", UNLIMITED, &[READ_BYTES / row.record_bytes], LARGE_BATCHES)?;
        } else if row.kind == Kind::Retention {
            load.fill_past_limit()?;
        }
        Ok(load)
    }

    pub fn run(&mut self, seconds: usize) -> anyhow::Result<Answer> {
        let (nodes, record_bytes) = (self.system.processes.len(), self.row.record_bytes);
        let answer = match self.row.kind {
            Kind::Write(settings) => {
                self.produce("write", seconds, &[TRIAL_BYTES_MAX / nodes / record_bytes], settings)
            }
            // Whole intervals give each system the same number of checks.
            Kind::Retention => return self.write_for(seconds.next_multiple_of(RETENTION_CHECK_SECONDS)),
            Kind::Single => self.produce("single", seconds, &[], AT_ONCE),
            Kind::Latency { rate } => self.produce("latency", seconds, &[rate], AT_ONCE),
            Kind::Flow => self.flow(seconds, 0),
            Kind::FlowLatency { rate } => self.flow(seconds, rate),
            Kind::ReadNew | Kind::ReadCold => self.ask("read", &[READ_BYTES / record_bytes], &[]),
        }?;
        self.stored_bytes += answer.batch_bytes * nodes;
        Ok(answer)
    }

    fn flow(&self, seconds: usize, rate: usize) -> anyhow::Result<Answer> {
        let Row { partitions, record_bytes, .. } = self.row;
        let has_groups = self.system.broker != Broker::Yardstick;
        self.bench.client.flow(&format!(
"-broker={} -topic={} -partitions={partitions} -bytes={record_bytes} -seconds={seconds} -rate={rate} -group={has_groups}",
self.system.address, self.topic))
    }

    fn topic_settings(&self) -> Vec<&'static str> {
        let (limited, broker) = (self.row.kind == Kind::Retention, self.system.broker);
        let settings = [
            limited.then_some(RETENTION),
            (limited && matches!(broker, Broker::Kafka | Broker::SyncedKafka)).then_some(KAFKA_SEGMENTS),
            (broker == Broker::SyncedKafka).then_some("flush.messages=1"),
        ];
        settings.into_iter().flatten().collect()
    }

    fn fill_past_limit(&self) -> anyhow::Result<()> {
        let mut bytes = 0;
        while self.ask("deleted", &[], &[])?.records == 0 {
            ensure!(bytes < FILL_BYTES_MAX, "{} has deleted nothing after {bytes} bytes", self.system.name);
            bytes += self.write_for(1)?.batch_bytes * self.system.processes.len();
        }
        self.write_for(OVERFILL_SECONDS).map(drop)
    }

    fn write_for(&self, seconds: usize) -> anyhow::Result<Answer> {
        self.produce("write", seconds, &[UNLIMITED], LARGE_BATCHES)
    }

    /// Has the client produce: `how` is a verb of `Client.java`.
    fn produce(&self, how: &str, seconds: usize, more: &[usize], settings: &[&str]) -> anyhow::Result<Answer> {
        let idempotence = format!("enable.idempotence={}", self.bench.selection.baseline.is_none());
        let numbers = [&[seconds, self.row.record_bytes], more].concat();
        self.ask(how, &numbers, &[settings, &[&idempotence]].concat())
    }

    fn ask(&self, verb: &str, numbers: &[usize], settings: &[&str]) -> anyhow::Result<Answer> {
        self.bench.client.ask(self.system.address, &self.topic, verb, numbers, settings)
    }

    fn ensure_freed(&self) -> anyhow::Result<()> {
        let left = used_bytes(&self.system.folders).saturating_sub(self.used_bytes_before);
        let allowed = LEFT_BYTES_MAX * self.system.processes.len() as u64;
        ensure!(left <= allowed, "{} keeps {} MiB", self.system.name, left >> 20);
        Ok(())
    }
}

/// Replaces the topics with empty ones if they hold too much. Returns whether it did.
pub fn make_room(bench: &Bench<'_>, loads: &mut [Load<'_>]) -> anyhow::Result<bool> {
    let is_full = loads.iter().map(|load| load.stored_bytes).sum::<usize>() > STORED_BYTES_MAX;
    if is_full {
        delete(bench, loads)?;
        for load in loads {
            *load = Load::prepare(load.bench, load.system, load.row)?;
        }
        bench.disk.settle();
    }
    Ok(is_full)
}

/// Deletes the topics, and waits until their space is free.
pub fn delete(bench: &Bench<'_>, loads: &[Load<'_>]) -> anyhow::Result<()> {
    loads.iter().try_for_each(|load| load.ask("delete", &[], &[]).map(drop))?;
    let freed = || loads.iter().try_for_each(Load::ensure_freed);
    if let Err(error) = wait_until(DELETE_LIMIT, "the space of deleted topics is free", freed) {
        eprintln!("warning: {error:#}");
    }
    bench.disk.settle();
    Ok(())
}
