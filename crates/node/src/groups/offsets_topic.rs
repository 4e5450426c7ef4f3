//! Keeps `__consumer_offsets` equal to the state of the coordinators, for as long as that topic exists.
//!
//! Each round reads what is new in the topic, compares it with the groups that this node coordinates, and writes the difference.
//! So nothing is handed over when a coordinator moves, and a write that was lost or came late is corrected in the next round.

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits::{RECORD_BATCH_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use base::{GroupId, Millis, Wall};
use bytes::Bytes;
use coordinator::{Groups, GroupsReply, GroupsRequest};
use engine::{Acks, Produce, ReadPartition, Reply, Request, Target};
use metadata::{CoordinatorKind, Metadata};
use runtime::Clock;
use stream::{BatchHeader, Record};

use super::records::{self, Table, TopicNames};
use crate::handle::NodeHandle;
use crate::limits::{OFFSETS_TOPIC_INTERVAL, OFFSETS_TOPIC_RECORD_BYTES_MAX};

/// With very many offsets, the pause is this many times as long as the comparison took.
const PAUSE_FACTOR: u64 = 20;
/// The most that a record takes in a batch besides its key and value.
const RECORD_OVERHEAD: usize = 32;
/// Leaders change, and single failures mean nothing. The node warns after so many in a row.
const FAILURES_BEFORE_WARNING: u64 = 10;

#[derive(Debug, thiserror::Error)]
enum PublishError {
    #[error("{0}")]
    Request(String),
    #[error(transparent)]
    Unreadable(#[from] stream::BatchError),
    #[error(transparent)]
    Unwritable(#[from] stream::EncodeError),
    #[error("the node's core sent an unexpected answer")]
    Unexpected,
}

/// Runs as long as the node does.
pub(crate) async fn run(handle: NodeHandle) -> Result<(), String> {
    let partition_of = |metadata: &Metadata| metadata.offsets_topic()?.partitions.first().copied();
    let mut states = handle.metadata.clone();
    while states.wait_for(|metadata| partition_of(metadata).is_some()).await.is_ok() {
        let Some(partition) = partition_of(&handle.metadata()) else { continue };
        let mut publisher = Publisher { handle: &handle, partition, next_offset: 0, published: BTreeMap::new() };
        let mut failures = 0;
        while partition_of(&handle.metadata()) == Some(partition) {
            let round = publisher.round().await;
            failures = if round.is_ok() { 0 } else { failures + 1 };
            if let (Err(error), FAILURES_BEFORE_WARNING) = (&round, failures) {
                tracing::warn!(%error, "cannot update __consumer_offsets: its readers see old offsets");
            }
            let pause_ms = round.map_or(0, |took| took.0 * PAUSE_FACTOR).max(OFFSETS_TOPIC_INTERVAL.0);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    std::future::pending().await
}

struct Publisher<'a> {
    handle: &'a NodeHandle,
    partition: GroupId,
    /// The topic has been read up to here.
    next_offset: i64,
    /// What the topic says of each coordinator that this node leads.
    published: BTreeMap<GroupId, Table>,
}

impl Publisher<'_> {
    /// Returns how long the comparison took.
    async fn round(&mut self) -> Result<Millis, PublishError> {
        let states = super::coordinated(self.handle, &self.handle.metadata()).await;
        let metadata = self.handle.metadata();
        self.published.retain(|coordinator, _| states.contains_key(coordinator));
        if states.is_empty() {
            return Ok(Millis(0));
        }
        if self.published.len() < states.len() {
            self.published = states.keys().map(|coordinator| (*coordinator, Table::new())).collect();
            self.next_offset = 0;
        }
        while self.read_more(&metadata).await? {}

        let began = Clock.now();
        let published = std::mem::take(&mut self.published);
        let compare = move || (differences(&metadata, &states, &published, began.wall), published);
        let (differences, published) =
            tokio::task::spawn_blocking(compare).await.map_err(|_| PublishError::Unexpected)?;
        self.published = published;
        let took = Clock.now().mono.since(began.mono);

        let mut records = Vec::new();
        for (coordinator, changes) in differences {
            if !changes.is_empty() && self.still_leads(coordinator).await {
                records.extend(changes);
            }
        }
        for records in in_batches(records) {
            let batches = vec![stream::encode_batch(&records, None)?];
            self.ask_topic(Request::Produce(Produce { group: self.partition, acks: Acks::All, batches })).await?;
        }
        Ok(took)
    }

    /// Reads the next batches of the topic, and returns whether there are more.
    async fn read_more(&mut self, metadata: &Metadata) -> Result<bool, PublishError> {
        let read = ReadPartition {
            group: self.partition,
            offset: self.next_offset,
            bytes_max: RECORD_BATCH_BYTES_MAX as u32,
            since: None,
            wait_ms: None,
            read_committed: None,
        };
        let Reply::PartitionBatches(read) = self.ask_topic(Request::ReadPartition(read)).await? else {
            return Err(PublishError::Unexpected);
        };
        for batch in &read.batches {
            for (_, record) in stream::record::decode_batch(batch)? {
                let key = record.key.unwrap_or_default();
                let group = records::group_of(&key);
                let coordinator = group.and_then(|group| metadata.coordinator(CoordinatorKind::ConsumerGroups, group));
                let Some(table) = coordinator.and_then(|it| self.published.get_mut(&it)) else { continue };
                match record.value {
                    // A slice would keep the whole batch in memory.
                    Some(value) => table.insert(Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value)),
                    None => table.remove(&key),
                };
            }
            self.next_offset = BatchHeader::read(batch)?.last_offset() + 1;
        }
        Ok(!read.batches.is_empty() && self.next_offset < read.high_watermark)
    }

    /// A replaced coordinator must not undo what its successor has published. Offsets are only returned once a majority
    /// has confirmed the leadership, so asking for none is a check of the leadership.
    async fn still_leads(&self, coordinator: GroupId) -> bool {
        let request = GroupsRequest::Offsets { group: String::new(), topics: Some(BTreeMap::new()) };
        let request = Request::Groups { group: coordinator, request };
        let reply = self.handle.request_within(super::ANSWER_WITHIN, Target::Here, request).await;
        matches!(reply, Ok(Reply::Groups(GroupsReply::Offsets(_))))
    }

    async fn ask_topic(&self, request: Request) -> Result<Reply, PublishError> {
        let reply = self.handle.request_within(REQUEST_DEADLINE_DEFAULT, Target::Leader(self.partition), request);
        reply.await.map_err(|error| PublishError::Request(error.message))
    }
}

/// The records that the topic lacks, for each coordinator. Both maps have the same keys.
fn differences(
    metadata: &Metadata,
    states: &BTreeMap<GroupId, Groups>,
    published: &BTreeMap<GroupId, Table>,
    now: Wall,
) -> Vec<(GroupId, Vec<Record>)> {
    let topics: TopicNames = metadata.topics.values().map(|topic| (topic.topic_id, topic.name.clone())).collect();
    let record = |(key, value)| Record { key: Some(key), value, headers: Vec::new(), timestamp: now.0 };
    let each = states.iter().map(|(coordinator, groups)| {
        let changes = records::changes(&published[coordinator], &records::of(groups, &topics));
        (*coordinator, changes.into_iter().map(record).collect())
    });
    each.collect()
}

fn in_batches(records: Vec<Record>) -> Vec<Vec<Record>> {
    let mut batches: Vec<Vec<Record>> = Vec::new();
    let mut batch_bytes = 0;
    for record in records {
        let bytes = RECORD_OVERHEAD + record.key.iter().chain(&record.value).map(Bytes::len).sum::<usize>();
        batch_bytes += bytes;
        match batches.last_mut() {
            Some(batch) if batch_bytes <= OFFSETS_TOPIC_RECORD_BYTES_MAX => batch.push(record),
            _ => {
                batches.push(vec![record]);
                batch_bytes = bytes;
            }
        }
    }
    batches
}
