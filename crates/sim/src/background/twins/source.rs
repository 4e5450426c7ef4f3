//! The source of a link: a model of Kafka's logs, behind a network that loses and delays answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use auth::acl::Acl;
use base::{TopicId, Wall};
use bytes::Bytes;
use metadata::LostPositions;
use metadata::links::LinkSpec;
use parking_lot::Mutex;
use stream::mirror::source::{
    EpochEnd, Fetched, Position, SourceCluster, SourceError, SourceGroup, SourcePartition, SourceResult, SourceSetting,
    SourceTopic,
};
use stream::{BatchHeader, ProducerStamp, Record};

use crate::background::outside::Shared;

pub const TOPIC: &str = "linked";
pub const GROUP: &str = "linked-readers";
pub const QUEUE: &str = "linked-workers";
const QUEUE_SETTING: (&str, &str) = ("share.delivery.count.limit", "7");
const TOPIC_ID: TopicId = TopicId([67; 16]);

#[derive(Default)]
pub struct Kafka {
    pub logs: Vec<Log>,
    pub has_members: bool,
    pub restarts: u64,
    /// A round over its groups takes longer than a promotion waits.
    pub is_slow: bool,
    /// The coordinator of its groups has no leader.
    pub lacks_coordinator: bool,
    /// It is a muster that a recovery has cost positions.
    pub lost_positions: Option<LostPositions>,
}

#[derive(Clone, Default)]
pub struct Log {
    pub start: i64,
    pub end: i64,
    /// The group has committed this offset.
    pub position: i64,
    /// The share group has finished the records below this offset.
    pub queue_start: i64,
    /// The link had the topic when this partition was added.
    pub is_followed_from_birth: bool,
    /// How often it has gone back to a snapshot. Its records differ by that.
    pub history: u64,
    /// Compaction has removed these offsets.
    pub compacted: BTreeSet<i64>,
    /// These are all records that were ever committed, but not those lost in a truncation.
    pub committed: BTreeMap<i64, Bytes>,
    /// Each is under its last offset.
    batches: BTreeMap<i64, Bytes>,
    /// Each earlier leader epoch has its end here.
    epoch_ends: Vec<i64>,
    open: BTreeMap<i64, BTreeMap<i64, Bytes>>,
    /// The first offset and the producer of each aborted transaction are under its marker's offset.
    aborted: BTreeMap<i64, (i64, i64)>,
}

impl Log {
    fn epoch(&self) -> i32 {
        self.epoch_ends.len() as i32
    }

    pub fn stable(&self) -> i64 {
        self.open.values().filter_map(|records| records.keys().next().copied()).min().unwrap_or(self.end)
    }

    /// Whether neither retention nor compaction has removed the record.
    pub fn keeps(&self, offset: i64) -> bool {
        let batch = self.batches.range(offset..).next().and_then(|(_, batch)| BatchHeader::read(batch).ok());
        offset >= self.start && batch.is_some_and(|header| header.base_offset <= offset)
    }

    fn push(&mut self, batch: &[u8], count: i64) {
        self.batches
            .insert(self.end + count - 1, stream::batch::patch(batch, self.end, self.epoch()).expect("it is a batch"));
        self.end += count;
    }

    /// With a producer, the records are part of its transaction.
    pub fn write(&mut self, count: i64, producer: Option<i64>) {
        let values = BTreeMap::from_iter(
            (self.end..self.end + count)
                .map(|offset| (offset, Bytes::from(format!("{offset}@{}.{}", self.epoch(), self.history)))),
        );
        let records =
            Vec::from_iter(values.values().map(|value| Record { value: Some(value.clone()), ..Record::default() }));
        let batch = match producer {
            Some(id) => {
                stream::record::encode_transactional(&records, ProducerStamp { id, epoch: 0, base_sequence: 0 })
            }
            None => stream::encode_batch(&records, None),
        };
        producer.map_or(&mut self.committed, |id| self.open.entry(id).or_default()).extend(values);
        self.push(&batch.expect("it is small"), count);
    }

    pub fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        let Some(records) = self.open.remove(&producer_id) else { return };
        if commit {
            self.committed.extend(records);
        } else {
            self.aborted.extend(records.keys().next().map(|first| (self.end, (*first, producer_id))));
        }
        self.push(&stream::marker::encode(&marker(producer_id, commit), Wall(0)), 1);
    }

    /// Removes a recent batch of records, but never the last one.
    pub fn compact(&mut self, back: usize) {
        let found = self.batches.range(..self.stable()).rev().nth(1 + back);
        if let Some((&last, _)) = found.filter(|(_, batch)| BatchHeader::read(batch).is_ok_and(|it| !it.is_control())) {
            let header = self.batches.remove(&last).and_then(|batch| BatchHeader::read(&batch).ok());
            self.compacted.extend(header.into_iter().flat_map(|header| header.base_offset..=last));
        }
    }

    pub fn elect(&mut self) {
        self.epoch_ends.push(self.end);
    }

    /// Elects a leader that lacks the last batch, which must be a single plain record of this epoch.
    pub fn elect_uncleanly(&mut self) {
        self.batches.pop_last();
        self.committed.pop_last();
        self.end -= 1;
        self.elect();
    }

    fn fetch(&self, offset: i64, bytes_max: usize) -> Fetched {
        let mut fetched = Fetched { start: self.start, stable: self.stable(), end: self.end, ..Fetched::default() };
        fetched.is_out_of_range = !(self.start..=self.end).contains(&offset);
        if !fetched.is_out_of_range && offset < fetched.stable {
            fetched.records = self
                .batches
                .range(offset..fetched.stable)
                .flat_map(|(_, batch)| batch.clone())
                .take(bytes_max)
                .collect();
            fetched.aborted = self.aborted.range(offset..).map(|(_, transaction)| *transaction).collect();
        }
        fetched
    }
}

pub fn marker(producer_id: i64, commit: bool) -> coordinator::Marker {
    coordinator::Marker { producer_id, epoch: 0, commit, number: None }
}

impl Kafka {
    fn log(&self, partition: &SourcePartition) -> SourceResult<&Log> {
        self.logs
            .get(partition.number as usize)
            .filter(|log| log.epoch() == partition.epoch)
            .ok_or_else(|| SourceError("fenced".into()))
    }
}

/// The second field has the restarts that the last fetch from each broker has met.
pub struct Source(Shared, Mutex<BTreeMap<i32, u64>>);

impl workers::ports::Sources for Source {
    fn open(&self, _: &LinkSpec) -> Arc<dyn workers::ports::Source> {
        Arc::new(Source::new(self.0.clone()))
    }
}

impl Source {
    pub fn new(outside: Shared) -> Source {
        Source(outside, Mutex::default())
    }

    async fn ask<T>(&self, read: impl FnOnce(&Kafka) -> T) -> SourceResult<T> {
        self.0.pause(0, 10).await;
        let answer = self.0.with(|outside| read(&outside.source));
        self.0.pause(0, if self.0.fault("late answers of a source", 10) { 3_000 } else { 10 }).await;
        if self.0.fault("lost answers of a source", 20) { Err(SourceError("no answer".into())) } else { Ok(answer) }
    }
}

#[async_trait]
impl workers::ports::Source for Source {
    async fn describe(&self, _: Option<&[String]>) -> SourceResult<SourceCluster> {
        let partition = |(log, number): (&Log, i32)| SourcePartition {
            topic: TOPIC.into(),
            topic_id: TOPIC_ID,
            number,
            leader: log.epoch() % 2,
            epoch: log.epoch(),
        };
        let partitions = self.ask(|kafka| kafka.logs.iter().zip(0..).map(partition).collect()).await?;
        Ok(SourceCluster {
            id: String::new(),
            topics: [(TOPIC.into(), SourceTopic { id: TOPIC_ID, partitions })].into(),
        })
    }

    async fn settings(&self, _: &[String]) -> SourceResult<BTreeMap<String, SourceResult<Vec<SourceSetting>>>> {
        let retention = SourceSetting { key: stream::topic::RETENTION_MS.into(), value: "-1".into(), is_own: false };
        let lost = |it: &LostPositions| SourceSetting {
            key: LostPositions::SETTING.into(),
            value: it.to_string(),
            is_own: false,
        };
        let settings = |kafka: &Kafka| kafka.lost_positions.iter().map(lost).chain([retention]).collect();
        self.ask(|kafka| [(TOPIC.into(), Ok(settings(kafka)))].into()).await
    }

    async fn has_all_coordinators(&self) -> SourceResult<bool> {
        self.ask(|kafka| !kafka.lacks_coordinator).await
    }

    async fn groups(&self) -> Vec<SourceResult<Vec<SourceGroup>>> {
        let group = |kafka: &Kafka, name: &str| SourceGroup {
            name: name.into(),
            coordinator: Some(0),
            has_members: kafka.has_members,
            is_share_group: name == QUEUE,
        };
        let list = |kafka: &Kafka| {
            [GROUP, QUEUE].into_iter().filter(|_| !kafka.lacks_coordinator).map(|name| group(kafka, name)).collect()
        };
        vec![self.ask(list).await]
    }

    async fn positions(&self, group: &SourceGroup, _: bool) -> SourceResult<Vec<Position>> {
        let position = |(log, partition): (&Log, i32)| Position {
            topic: TOPIC.into(),
            partition,
            offset: if group.is_share_group { log.queue_start } else { log.position },
            metadata: String::new(),
        };
        self.ask(|kafka| kafka.logs.iter().zip(0..).map(position).collect()).await
    }

    async fn positions_in_bulk(&self, _: &[&SourceGroup], _: bool) -> BTreeMap<String, Vec<Position>> {
        BTreeMap::new()
    }

    async fn configured_groups(&self) -> SourceResult<Vec<String>> {
        if self.0.with(|outside| outside.source.is_slow) {
            self.0.pause(10_000, 10_500).await;
        }
        self.ask(|_| vec![QUEUE.into(), "not-started".into()]).await
    }

    async fn group_settings(&self, _: &str) -> SourceResult<Option<BTreeMap<String, String>>> {
        self.ask(|_| Some([(QUEUE_SETTING.0.into(), QUEUE_SETTING.1.into())].into())).await
    }

    async fn acls(&self) -> SourceResult<Option<Vec<SourceResult<Acl>>>> {
        self.ask(|_| None).await
    }

    async fn fetch(&self, wanted: &[(SourcePartition, i64)], _: i32) -> SourceResult<Vec<SourceResult<Fetched>>> {
        self.0.pause(0, 150).await;
        let bytes_max = 200 + self.0.below(2_000) as usize;
        self.ask(|kafka| {
            if self.1.lock().insert(wanted[0].0.leader, kafka.restarts).is_some_and(|known| known != kafka.restarts) {
                return Err(SourceError("the connection has broken".into()));
            }
            Ok(wanted.iter().map(|(partition, offset)| Ok(kafka.log(partition)?.fetch(*offset, bytes_max))).collect())
        })
        .await?
    }

    async fn ends(&self, partitions: &[SourcePartition]) -> SourceResult<Vec<SourceResult<i64>>> {
        self.ask(|kafka| partitions.iter().map(|partition| Ok(kafka.log(partition)?.end)).collect()).await
    }

    async fn epoch_end(&self, partition: &SourcePartition, epoch: i32) -> SourceResult<EpochEnd> {
        self.ask(|kafka| Ok(EpochEnd { epoch, offset: kafka.log(partition)?.epoch_ends[epoch as usize] })).await?
    }

    async fn open_transaction(&self, _: &SourcePartition) -> Option<String> {
        None
    }

    async fn copy_schemas(&self, _: &workers::ports::SourceSay, _: Option<base::Millis>) -> SourceResult<Vec<String>> {
        self.ask(|_| Vec::new()).await
    }
}
