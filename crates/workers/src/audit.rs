//! Writes the audit trail to its topic.
//!
//! Requests never wait for it. Each partition has a queue and an idempotent producer, which repeats a batch until it is
//! acknowledged: a change of leader neither loses nor doubles an entry.

use std::future::pending;
use std::sync::Arc;

use auth::{AuditEntry, AuditPartition, AuditQueue, AuditRecord};
use base::limits::RECORD_BATCH_BYTES_MAX;
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis, Now};
use futures::future::join_all;
use metadata::Command;
use parking_lot::Mutex;
use stream::{Record, encode_batch};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::context::race;
use crate::producer::Producer;
use crate::{Context, Result};

/// Bytes of entries in a batch. JSON can double them.
const BATCH_BYTES: usize = RECORD_BATCH_BYTES_MAX / 4;
/// How long one attempt to write a batch may take.
const ATTEMPT: Millis = Millis(3_000);
/// Between batches, which bounds the syncs that the trail causes, and between attempts.
const PAUSE: Millis = Millis(50);
/// Between attempts to create the topic.
const CREATE_PAUSE: Millis = Millis(1_000);

/// The audit entries of one node that wait to be written.
pub struct AuditBacklog {
    queues: [Mutex<AuditQueue>; AuditPartition::ALL.len()],
    arrivals: [Notify; AuditPartition::ALL.len()],
    stopping: CancellationToken,
    flushed: CancellationToken,
}

impl Default for AuditBacklog {
    fn default() -> AuditBacklog {
        AuditBacklog {
            queues: AuditPartition::ALL.map(|partition| Mutex::new(AuditQueue::new(partition))),
            arrivals: Default::default(),
            stopping: CancellationToken::new(),
            flushed: CancellationToken::new(),
        }
    }
}

impl AuditBacklog {
    /// Adds an entry without blocking. The cluster's first entry creates the topic.
    pub fn push(&self, now: Now, partition: AuditPartition, entry: AuditEntry) {
        self.queues[partition as usize].lock().push(now, entry);
        self.arrivals[partition as usize].notify_one();
    }

    /// Waits until the remaining entries are written, and ends the writers.
    pub async fn flush(&self) {
        self.stopping.cancel();
        self.flushed.cancelled().await;
    }
}

pub(crate) async fn run(context: Context, backlog: Arc<AuditBacklog>) {
    let writers = AuditPartition::ALL.map(|partition| {
        let producer = Producer::new(&context, &[]);
        Writer { context: &context, backlog: &backlog, partition, producer, batch: Vec::new() }.run()
    });
    join_all(writers).await;
    backlog.flushed.cancel();
    pending().await
}

struct Writer<'a> {
    context: &'a Context,
    backlog: &'a AuditBacklog,
    partition: AuditPartition,
    producer: Producer,
    /// The records that have left the queue and are not acknowledged yet.
    batch: Vec<AuditRecord>,
}

impl Writer<'_> {
    async fn run(mut self) {
        loop {
            let stopping = self.backlog.stopping.is_cancelled();
            self.take(stopping, BATCH_BYTES);
            if !self.batch.is_empty() {
                self.write().await;
                self.context.sleep(PAUSE).await;
                continue;
            }
            if stopping {
                return;
            }
            let arrival = self.backlog.arrivals[self.partition as usize].notified();
            let woken = race(arrival, self.backlog.stopping.cancelled());
            let counts_due = self.backlog.queues[self.partition as usize].lock().due();
            match counts_due {
                Some(due) => race(woken, self.context.clock.sleep_until(due.plus(Millis(1)))).await,
                None => woken.await,
            }
        }
    }

    fn take(&mut self, stopping: bool, bytes_max: usize) {
        let now = self.context.now();
        let metadata = self.context.metadata();
        let node = metadata.name_of(self.context.me(), "");
        let mut queue = self.backlog.queues[self.partition as usize].lock();
        if stopping {
            queue.close_window(now.wall);
        }
        let named = |record| AuditRecord { node: node.to_owned(), ..record };
        self.batch.extend(queue.take(now, bytes_max).into_iter().map(named));
    }

    async fn write(&mut self) {
        let record = |record: &AuditRecord| Record {
            key: record.entry.who.clone().map(Into::into),
            value: Some(json(record).into()),
            headers: Vec::new(),
            timestamp: record.time_ms,
        };
        let records: Vec<_> = self.batch.iter().map(record).collect();
        let mut warned = false;
        while let Err(error) = self.attempt(&records).await {
            if error.code == ErrorCode::OutOfOrder || planted(Plant::AuditRetriesUnderNewId) {
                // The partition has forgotten this producer.
                self.producer.restart();
            } else if !warned {
                warned = true;
                tracing::warn!(%error, "the audit trail cannot be written: entries wait in memory");
            }
            let topic_exists = self.context.metadata().audit_started;
            self.context.sleep(if topic_exists { PAUSE } else { CREATE_PAUSE }).await;
        }
        self.producer.acknowledged(records.len());
        self.batch.clear();
    }

    async fn attempt(&self, records: &[Record]) -> Result<()> {
        let group = self.group().await?;
        self.context.produce(ATTEMPT, group, encode_batch(records, Some(self.producer.stamp()))?).await
    }

    /// The partition's Raft group. Creates the topic if it is missing.
    async fn group(&self) -> Result<GroupId> {
        loop {
            if let Some(group) = self.context.metadata().audit_group(self.partition) {
                return Ok(group);
            }
            self.context.commit(ATTEMPT, Command::StartAudit).await?;
            self.context.latest(ATTEMPT).await?;
        }
    }
}

/// A node that stops without a majority leaves the entries in its log.
impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.take(true, usize::MAX);
        for record in &self.batch {
            tracing::warn!(target: "audit", entry = %json(record), "not written to the audit trail");
        }
    }
}

fn json(record: &AuditRecord) -> String {
    serde_json::to_string(record).expect("it consists of texts and numbers")
}
