//! Writes the audit trail to its topic.
//!
//! Requests never wait for it. Each partition has a queue and an idempotent producer, which repeats a batch until it is
//! acknowledged: a change of leader neither loses nor doubles an entry.

use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::{AuditEntry, AuditPartition, AuditRecord};
use base::limits::RECORD_BATCH_BYTES_MAX;
use base::{ErrorCode, GroupId, Millis};
use engine::{Acks, Produce, Request, RequestError, Target};
use futures::future::join_all;
use metadata::Command;
use runtime::Clock;
use stream::{ProducerStamp, Record, encode_batch};

use crate::console::{next_sequence, own_producer_id};
use crate::handle::NodeHandle;

/// Bytes of entries in a batch. JSON can double them.
const BATCH_BYTES: usize = RECORD_BATCH_BYTES_MAX / 4;
/// How long one attempt to write a batch may take.
const ATTEMPT: Millis = Millis(3_000);
/// Between batches, which bounds the syncs that the trail causes, and between attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// Between attempts to create the topic.
const CREATE_PAUSE: Duration = Duration::from_secs(1);
/// How long a node that stops tries to write the rest.
const FLUSH_WITHIN: Duration = Duration::from_secs(4);

/// A node's way into the audit trail.
#[derive(Clone)]
pub(crate) struct Audit(NodeHandle);

impl NodeHandle {
    pub(crate) fn audit(&self) -> Audit {
        Audit(self.clone())
    }
}

impl Audit {
    /// Whether entries are kept.
    pub fn is_on(&self) -> bool {
        self.0.shared.audit.wanted.load(Ordering::Relaxed) || self.0.metadata.borrow().audit_started
    }

    /// Keeps entries from now on. The first one creates the topic.
    pub fn switch_on(&self) {
        self.0.shared.audit.wanted.store(true, Ordering::Relaxed);
    }

    /// Adds an entry, if the cluster has an audit trail. Does not block.
    pub fn record(&self, entry: AuditEntry) {
        self.record_in(AuditPartition::of(&entry, false), entry);
    }

    pub fn record_in(&self, partition: AuditPartition, entry: AuditEntry) {
        if self.is_on() {
            self.0.shared.audit.queue(partition).push(Clock.now(), entry);
            self.0.shared.audit.news(partition).notify_one();
        }
    }

    /// Writes entries for as long as the node runs.
    pub async fn run(self) -> Result<(), String> {
        let writer = |partition| Writer { handle: &self.0, partition, producers: 0, sequence: 0, batch: Vec::new() };
        join_all(AuditPartition::ALL.map(writer).map(Writer::run)).await;
        self.0.shared.audit.flushed.cancel();
        std::future::pending().await
    }

    /// Writes what is left. For a node that stops, once its clients are gone.
    pub async fn flush(&self) {
        self.0.shared.audit.stopping.cancel();
        let _ = tokio::time::timeout(FLUSH_WITHIN, self.0.shared.audit.flushed.cancelled()).await;
    }
}

struct Writer<'a> {
    handle: &'a NodeHandle,
    partition: AuditPartition,
    /// How many producer ids it has given up.
    producers: u64,
    sequence: i32,
    /// Not acknowledged yet.
    batch: Vec<AuditRecord>,
}

impl Writer<'_> {
    async fn run(mut self) {
        let backlog = &self.handle.shared.audit;
        loop {
            let stopping = backlog.stopping.is_cancelled();
            self.take(stopping, BATCH_BYTES);
            if !self.batch.is_empty() {
                self.write().await;
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            if stopping {
                return;
            }
            let due = backlog.queue(self.partition).due();
            let wait = Duration::from_millis(due.map_or(0, |due| due.since(Clock.now().mono).0 + 1));
            tokio::select! {
                () = backlog.news(self.partition).notified() => {}
                () = backlog.stopping.cancelled() => {}
                () = tokio::time::sleep(wait), if due.is_some() => {}
            }
        }
    }

    fn take(&mut self, stopping: bool, bytes_max: usize) {
        let (now, metadata) = (Clock.now(), self.handle.metadata());
        let node = metadata.name_of(self.handle.me(), "");
        let mut queue = self.handle.shared.audit.queue(self.partition);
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
            if error.code == ErrorCode::OutOfOrder {
                // The partition has forgotten this producer.
                (self.producers, self.sequence) = (self.producers + 1, 0);
            } else if !warned {
                warned = true;
                tracing::warn!(%error, "the audit trail cannot be written: entries wait in memory");
            }
            let exists = self.handle.metadata().audit_started;
            tokio::time::sleep(if exists { PAUSE } else { CREATE_PAUSE }).await;
        }
        self.sequence = next_sequence(self.sequence, records.len());
        self.batch.clear();
    }

    async fn attempt(&self, records: &[Record]) -> Result<(), RequestError> {
        let group = self.group().await?;
        let process = self.handle.views.process.get().map_or(0, |process| process.0);
        let id = own_producer_id(&[self.handle.me().0, process, self.producers]);
        let batch = encode_batch(records, Some(ProducerStamp { id, epoch: 0, base_sequence: self.sequence }))
            .map_err(|error| RequestError { code: ErrorCode::Internal, message: error.to_string(), leader: None })?;
        let request = Request::Produce(Produce { group, acks: Acks::All, batches: vec![batch] });
        self.handle.request_within(ATTEMPT, Target::Leader(group), request).await.map(drop)
    }

    /// Creates the topic if need be.
    async fn group(&self) -> Result<GroupId, RequestError> {
        loop {
            if let Some(group) = self.handle.metadata().audit_group(self.partition) {
                return Ok(group);
            }
            let start = Request::Command(Command::StartAudit);
            self.handle.request_within(ATTEMPT, Target::Leader(GroupId::META), start).await?;
            self.handle.request_within(ATTEMPT, Target::Here, Request::Barrier).await?;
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
