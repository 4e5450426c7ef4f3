//! Keeps `__consumer_offsets` equal to the state of the coordinators, for as long as that topic exists.
//!
//! Each round reads what is new in the topic, compares it with the groups that this node coordinates, and writes the difference.
//! So nothing is handed over when a coordinator moves, and a write that was lost or came late is corrected in the next round.

mod records;

use std::collections::BTreeMap;

use base::limits::{RECORD_BATCH_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use base::{GroupId, Millis, Wall};
use bytes::Bytes;
use coordinator::{Groups, GroupsReply, GroupsRequest};
use engine::{ReadPartition, Reply, Request, Target};
use futures::future::join_all;
use metadata::{CoordinatorKind, Metadata};
use stream::{BatchHeader, Record};

use self::records::{Table, TopicNames};
use crate::limits::{OFFSETS_TOPIC_INTERVAL, OFFSETS_TOPIC_RECORD_BYTES_MAX, STATE_ANSWER_WITHIN};
use crate::{Context, Result};

/// With very many offsets, the pause is this many times as long as the comparison took.
const PAUSE_FACTOR: u64 = 20;
/// The most that a record takes in a batch besides its key and value.
const RECORD_OVERHEAD: usize = 32;
/// Leaders change, and single failures mean nothing. The node warns after so many in a row.
const FAILURES_BEFORE_WARNING: u64 = 10;

pub(crate) async fn run(context: Context) {
    let current_partition = || context.metadata().offsets_topic()?.partitions.first().copied();
    loop {
        let partition = context.wait_for(current_partition).await;
        let mut publisher = Publisher { context: &context, partition, next_offset: 0, published: BTreeMap::new() };
        let mut failures = 0;
        while current_partition() == Some(partition) {
            let round = publisher.round().await;
            failures = if round.is_ok() { 0 } else { failures + 1 };
            if let Err(error) = &round
                && failures == FAILURES_BEFORE_WARNING
            {
                tracing::warn!(%error, "cannot update __consumer_offsets: its readers see old offsets");
            }
            let pause = Millis(round.map_or(0, |took| took.0 * PAUSE_FACTOR));
            context.sleep(pause.max(OFFSETS_TOPIC_INTERVAL)).await;
        }
    }
}

/// A cheap clone of the state of each group coordinator that this node leads.
pub async fn coordinated_groups(context: &Context) -> BTreeMap<GroupId, Groups> {
    let all = context.metadata().coordinators.get(&CoordinatorKind::ConsumerGroups).cloned().unwrap_or_default();
    let led = all.into_iter().filter(|group| context.node.leading_term(*group).is_some());
    let states = led.map(|group| async move {
        let request = Request::Groups { group, request: GroupsRequest::State };
        match context.request(STATE_ANSWER_WITHIN, Target::Here, request).await {
            Ok(Reply::Groups(GroupsReply::State(state))) => Some((group, *state)),
            _ => None,
        }
    });
    join_all(states).await.into_iter().flatten().collect()
}

struct Publisher<'a> {
    context: &'a Context,
    partition: GroupId,
    /// The topic has been read up to here.
    next_offset: i64,
    /// The topic's last records for each coordinator that this node leads.
    published: BTreeMap<GroupId, Table>,
}

impl Publisher<'_> {
    /// Returns how long the comparison took.
    async fn round(&mut self) -> Result<Millis> {
        let states = coordinated_groups(self.context).await;
        let metadata = self.context.metadata();
        self.published.retain(|coordinator, _| states.contains_key(coordinator));
        if states.is_empty() {
            return Ok(Millis(0));
        }
        if self.published.len() < states.len() {
            self.published = states.keys().map(|coordinator| (*coordinator, Table::new())).collect();
            self.next_offset = 0;
        }
        while self.read_more(&metadata).await? {}

        let began = self.context.now();
        let published = std::mem::take(&mut self.published);
        let compare = move || (differences(&metadata, &states, &published, began.wall), published);
        let (differences, published) = self.context.compute(compare).await?;
        self.published = published;
        let took = self.context.elapsed(began.mono);

        let mut records = Vec::new();
        for (coordinator, changes) in differences {
            if !changes.is_empty() && self.still_leads(coordinator).await {
                records.extend(changes);
            }
        }
        for records in in_batches(records) {
            self.context
                .produce(REQUEST_DEADLINE_DEFAULT, self.partition, stream::encode_batch(&records, None)?)
                .await?;
        }
        Ok(took)
    }

    /// Reads the next batches of the topic, and returns whether there are more.
    async fn read_more(&mut self, metadata: &Metadata) -> Result<bool> {
        let read = ReadPartition::at(self.partition, self.next_offset, RECORD_BATCH_BYTES_MAX as u32);
        let read = self.context.read_partition(REQUEST_DEADLINE_DEFAULT, read).await?;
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
        let reply = self.context.request(STATE_ANSWER_WITHIN, Target::Here, request).await;
        matches!(reply, Ok(Reply::Groups(GroupsReply::Offsets(_))))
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
