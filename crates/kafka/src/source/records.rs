//! Reads the source's partitions. All those of one call have the same leader, and the results are in their order.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{
    ApiKey, BrokerId, DescribeProducersRequest, FetchRequest, ListOffsetsRequest, ListTransactionsRequest,
    OffsetForLeaderEpochRequest,
};
use stream::mirror::source::{EpochEnd, Fetched, SourceError, SourcePartition, SourceResult};
use uuid::Uuid;

use super::{Client, check, topic_name};

/// This is the first version with topic ids, which never reads a recreated topic by mistake.
pub(super) const FETCH_VERSION: i16 = 13;
const FETCH_WAIT_MS: i32 = 400;
const READ_COMMITTED: i8 = 1;
const CONSUMER: BrokerId = BrokerId(-1);
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

fn unanswered() -> SourceError {
    SourceError("the source's answer lacks the partition".into())
}

fn fetched(data: Option<PartitionData>) -> SourceResult<Fetched> {
    let data = data.ok_or_else(unanswered)?;
    let is_out_of_range = data.error_code == ResponseError::OffsetOutOfRange.code();
    let is_damaged = data.error_code == ResponseError::CorruptMessage.code();
    if !is_out_of_range && !is_damaged {
        check(data.error_code)?;
    }
    Ok(Fetched {
        start: data.log_start_offset,
        stable: data.last_stable_offset,
        end: data.high_watermark,
        is_out_of_range,
        is_damaged,
        records: data.records.unwrap_or_default(),
        aborted: data.aborted_transactions.iter().flatten().map(|it| (it.first_offset, it.producer_id.0)).collect(),
    })
}

impl Client {
    /// Fetches committed records from these offsets on.
    ///
    /// # Errors
    /// If the leader does not answer.
    pub async fn fetch(
        &self,
        wanted: &[(SourcePartition, i64)],
        bytes_max: i32,
    ) -> SourceResult<Vec<SourceResult<Fetched>>> {
        let Some((first, _)) = wanted.first() else { return Ok(Vec::new()) };
        let topics = wanted.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(|run| {
            let partitions = run.iter().map(|(it, offset)| {
                FetchPartition::default()
                    .with_partition(it.number)
                    .with_current_leader_epoch(it.epoch)
                    .with_fetch_offset(*offset)
                    .with_partition_max_bytes(bytes_max)
            });
            FetchTopic::default()
                .with_topic_id(Uuid::from_bytes(run[0].0.topic_id.0))
                .with_partitions(partitions.collect())
        });
        let request = FetchRequest::default()
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(bytes_max)
            .with_isolation_level(READ_COMMITTED)
            .with_topics(topics.collect());
        let response = self.ask_same_process(first.leader, &request, FETCH_VERSION).await?;
        check(response.error_code)?;
        // A broker that enforces a quota answers without partitions, and delays the next request.
        if response.responses.is_empty() && response.throttle_time_ms > 0 {
            return Ok(Vec::new());
        }
        let mut found = BTreeMap::new();
        for topic in response.responses {
            found
                .extend(topic.partitions.into_iter().map(|it| ((topic.topic_id.into_bytes(), it.partition_index), it)));
        }
        let mut results =
            Vec::from_iter(wanted.iter().map(|(it, _)| fetched(found.remove(&(it.topic_id.0, it.number)))));
        // That error comes without the partition's bounds.
        let out_of_range =
            results.iter_mut().zip(wanted).filter(|(result, _)| result.as_ref().is_ok_and(|it| it.is_out_of_range));
        let (unbounded, partitions): (Vec<_>, Vec<_>) =
            out_of_range.map(|(result, (partition, _))| (result, partition.clone())).unzip();
        let starts = self.offsets(&partitions, EARLIEST).await?;
        let ends = self.offsets(&partitions, LATEST).await?;
        for (result, start, end) in itertools::izip!(unbounded, starts, ends) {
            *result = end.and_then(|end| {
                Ok(Fetched { start: start?, stable: end, end, is_out_of_range: true, ..Fetched::default() })
            });
        }
        Ok(results)
    }

    /// The high watermarks.
    ///
    /// # Errors
    /// If the leader does not answer.
    pub async fn ends(&self, partitions: &[SourcePartition]) -> SourceResult<Vec<SourceResult<i64>>> {
        self.offsets(partitions, LATEST).await
    }

    async fn offsets(&self, wanted: &[SourcePartition], time: i64) -> SourceResult<Vec<SourceResult<i64>>> {
        let Some(first) = wanted.first() else { return Ok(Vec::new()) };
        let mut sorted = wanted.to_vec();
        sorted.sort_by(|a, b| a.topic.cmp(&b.topic));
        let topics = sorted.chunk_by(|a, b| a.topic == b.topic).map(|run| {
            let partitions = run.iter().map(|it| {
                ListOffsetsPartition::default()
                    .with_partition_index(it.number)
                    .with_current_leader_epoch(it.epoch)
                    .with_timestamp(time)
            });
            ListOffsetsTopic::default().with_name(topic_name(&run[0].topic)).with_partitions(partitions.collect())
        });
        let request = ListOffsetsRequest::default().with_replica_id(CONSUMER).with_topics(topics.collect());
        // Version 5 only adds an error for a new leader whose high watermark is not current yet.
        let version = if self.offers(first.leader, ApiKey::ListOffsets, 5).await? { 5 } else { 4 };
        let response = self.ask(first.leader, &request, version).await?;
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((topic.name.as_str(), it.partition_index), check(it.error_code).map(|()| it.offset))),
            );
        }
        Ok(wanted.iter().map(|it| found.remove(&(it.topic.as_str(), it.number)).ok_or_else(unanswered)?).collect())
    }

    /// The offset at which the records up to `epoch` end in the leader's log (KIP-320).
    ///
    /// # Errors
    /// If the leader does not answer, or cannot tell.
    pub async fn epoch_end(&self, partition: &SourcePartition, epoch: i32) -> SourceResult<EpochEnd> {
        let asked = OffsetForLeaderPartition::default()
            .with_partition(partition.number)
            .with_current_leader_epoch(partition.epoch)
            .with_leader_epoch(epoch);
        let topic =
            OffsetForLeaderTopic::default().with_topic(topic_name(&partition.topic)).with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
        let response = self.ask(partition.leader, &request, 3).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first()).ok_or_else(unanswered)?;
        check(found.error_code)?;
        (found.end_offset >= 0)
            .then_some(EpochEnd { epoch: found.leader_epoch, offset: found.end_offset })
            .ok_or_else(|| SourceError(format!("the source does not know where leader epoch {epoch} ends")))
    }

    /// Names the oldest open transaction by its id, or by its producer if no coordinator tells the id.
    pub async fn open_transaction(&self, partition: &SourcePartition) -> Option<String> {
        let topic = TopicRequest::default()
            .with_name(topic_name(&partition.topic))
            .with_partition_indexes(vec![partition.number]);
        let response =
            self.ask(partition.leader, &DescribeProducersRequest::default().with_topics(vec![topic]), 0).await.ok()?;
        let producers = &response.topics.first()?.partitions.first()?.active_producers;
        let producer = producers
            .iter()
            .filter(|it| it.current_txn_start_offset >= 0)
            .min_by_key(|it| it.current_txn_start_offset)?
            .producer_id;
        let request = ListTransactionsRequest::default().with_producer_id_filters(vec![producer]);
        let brokers = Vec::from_iter(self.brokers.lock().keys().copied());
        for broker in brokers {
            if let Some(found) = self.ask(broker, &request, 0).await.ok().and_then(|mut it| it.transaction_states.pop())
            {
                return Some(format!("{:?}", found.transactional_id.as_str()));
            }
        }
        Some(format!("of producer {}", producer.0))
    }
}
