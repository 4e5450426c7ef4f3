//! What clients see of records that are deleted, and of topics whose records get the broker's time.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::common::{Client, Node, batch, wall};

fn name(text: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(text))
}

async fn produced(client: &mut Client, topic: &'static str, records: Bytes) -> PartitionProduceResponse {
    let partition = PartitionProduceData::default().with_records(Some(records));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(5000).with_topic_data(vec![topic]);
    let response: ProduceResponse = client.ask(ApiKey::Produce, 9, &request).await;
    response.responses[0].partition_responses[0].clone()
}

async fn delete(client: &mut Client, version: i16, topic: &'static str, partition: i32, offset: i64) -> (i16, i64) {
    let partition = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let response: DeleteRecordsResponse = client.ask(ApiKey::DeleteRecords, version, &request).await;
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.low_watermark)
}

async fn offset_at(client: &mut Client, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(name("t")).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response: ListOffsetsResponse = client.ask(ApiKey::ListOffsets, 7, &request).await;
    response.topics[0].partitions[0].offset
}

/// The error, where the partition begins, and the bytes that came.
async fn fetched(client: &mut Client, topic: &'static str, offset: i64) -> (i16, i64, Bytes) {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_session_epoch(-1).with_topics(vec![topic]);
    let response: FetchResponse = client.ask(ApiKey::Fetch, 11, &request).await;
    let partition = &response.responses[0].partitions[0];
    (partition.error_code, partition.log_start_offset, partition.records.clone().unwrap_or_default())
}

#[tokio::test]
async fn deleted_records_are_gone_for_every_request() {
    let (node, address) = Node::start().await;
    node.create("t", 1);
    let mut client = Client::connect(address).await;
    for value in ["a", "b", "c", "d", "e", "f"] {
        assert_eq!(produced(&mut client, "t", batch(&[value])).await.error_code, 0);
    }
    for (version, offset) in [(0, 1), (1, 3), (2, 4)] {
        assert_eq!(delete(&mut client, version, "t", 0, offset).await, (0, offset), "version {version}");
        assert_eq!(offset_at(&mut client, -2).await, offset);
        assert_eq!(offset_at(&mut client, 0).await, offset, "the first one of any time");
    }
    assert_eq!(delete(&mut client, 2, "t", 0, 2).await, (0, 4), "what is deleted stays deleted");
    let out_of_range = ResponseError::OffsetOutOfRange.code();
    // As in Kafka, the beginning is asked for with ListOffsets then.
    let (error, start, _) = fetched(&mut client, "t", 3).await;
    assert_eq!((error, start), (out_of_range, -1));
    let (error, start, records) = fetched(&mut client, "t", 4).await;
    assert_eq!((error, start, stream::batch::split(records).unwrap().len()), (0, 4, 2));

    let unknown = ResponseError::UnknownTopicOrPartition.code();
    for (topic, partition, offset, error) in [
        ("t", 0, 7, out_of_range),
        ("t", 1, 1, unknown),
        ("nope", 0, 1, unknown),
        ("muster.events", 0, 0, ResponseError::PolicyViolation.code()),
    ] {
        assert_eq!(delete(&mut client, 2, topic, partition, offset).await, (error, -1), "{topic} {partition} {offset}");
    }
    assert_eq!(delete(&mut client, 2, "t", 0, -1).await, (0, 6), "-1 is for all");
    assert_eq!((offset_at(&mut client, -2).await, offset_at(&mut client, -1).await), (6, 6));
    assert_eq!(produced(&mut client, "t", batch(&["g"])).await.base_offset, 6, "offsets are not used again");
}

#[tokio::test]
async fn a_topic_decides_on_the_time_of_its_records() {
    let (_node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    let topic = |topic, key, value| {
        let config = CreatableTopicConfig::default().with_name(StrBytes::from_static_str(key));
        let configs = vec![config.with_value(Some(StrBytes::from_static_str(value)))];
        let topic = CreatableTopic::default().with_name(name(topic)).with_configs(configs);
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_timeout_ms(5000).with_topics(vec![
        topic("appended", "message.timestamp.type", "LogAppendTime"),
        topic("fresh", "message.timestamp.before.max.ms", "60000"),
        topic("punctual", "message.timestamp.after.max.ms", "1000"),
    ]);
    let response: CreateTopicsResponse = client.ask(ApiKey::CreateTopics, 7, &request).await;
    assert!(response.topics.iter().all(|topic| topic.error_code == 0), "{response:?}");
    let aged = |age| {
        let record = stream::Record { timestamp: wall().0 - age, ..Default::default() };
        stream::encode_batch(&[record], None).unwrap()
    };

    // However wrong the producer's clock is.
    let before = wall().0;
    for age in [i64::from(i32::MAX), -i64::from(i32::MAX)] {
        let response = produced(&mut client, "appended", aged(age)).await;
        assert!(response.error_code == 0 && response.log_append_time_ms >= before, "{response:?}");
    }
    let (_, _, records) = fetched(&mut client, "appended", 0).await;
    for batch in stream::batch::split(records).unwrap() {
        let header = stream::BatchHeader::parse(&batch).unwrap();
        stream::batch::check_crc(&batch, &header).unwrap();
        assert!(header.has_append_time() && (before..=wall().0).contains(&header.max_timestamp), "{header:?}");
    }

    let invalid = ResponseError::InvalidTimestamp.code();
    for (topic, age, error) in
        [("fresh", 50_000, 0), ("fresh", 70_000, invalid), ("punctual", 70_000, 0), ("punctual", -10_000, invalid)]
    {
        let response = produced(&mut client, topic, aged(age)).await;
        assert_eq!((response.error_code, response.log_append_time_ms), (error, -1), "{topic}, {age} ms old");
    }
}

#[tokio::test]
async fn the_cleanup_policy_decides_on_keys_and_deletion() {
    let (_node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    let refused = (ResponseError::PolicyViolation.code(), -1);
    for (topic, policy, deleted) in [("table", "compact", refused), ("both", "compact,delete", (0, 1))] {
        let config = CreatableTopicConfig::default().with_name("cleanup.policy".into()).with_value(Some(policy.into()));
        let new = CreatableTopic::default().with_name(name(topic)).with_configs(vec![config]);
        let topics = vec![new.with_num_partitions(1).with_replication_factor(1)];
        let request = CreateTopicsRequest::default().with_timeout_ms(5000).with_topics(topics);
        let _: CreateTopicsResponse = client.ask(ApiKey::CreateTopics, 7, &request).await;
        assert_eq!(produced(&mut client, topic, batch(&["a"])).await.error_code, ResponseError::InvalidRecord.code());
        let tombstone = stream::Record { key: Some("key".into()), timestamp: wall().0, ..Default::default() };
        assert_eq!(produced(&mut client, topic, stream::encode_batch(&[tombstone], None).unwrap()).await.error_code, 0);
        assert_eq!(delete(&mut client, 2, topic, 0, 1).await, deleted, "{policy}");
    }
}

#[tokio::test]
async fn a_refused_batch_names_its_bad_records() {
    let (node, address) = Node::start().await;
    node.create("table", 1);
    let changes = vec![("log.cleanup.policy".into(), Some("compact".into()))];
    node.command(metadata::Command::ConfigureCluster { changes });
    let mut client = Client::connect(address).await;
    // `k` lacks a key, and `t` is from tomorrow.
    let record = |kind| stream::Record {
        key: (kind != 'k').then(|| "key".into()),
        timestamp: wall().0 + if kind == 't' { 86_400_000 } else { 0 },
        ..Default::default()
    };
    let most = kafka::limits::RECORD_ERRORS_MAX;
    for (kinds, error, named) in [
        (".k..k", ResponseError::InvalidRecord, vec![1, 4]),
        ("..t.", ResponseError::InvalidTimestamp, vec![2]),
        ("k.t", ResponseError::InvalidTimestamp, vec![0, 2]),
        (&"k".repeat(most + 1), ResponseError::InvalidRecord, (0..).take(most).collect()),
    ] {
        let records: Vec<_> = kinds.chars().map(record).collect();
        let response = produced(&mut client, "table", stream::encode_batch(&records, None).unwrap()).await;
        let indexes: Vec<_> = response.record_errors.iter().map(|it| it.batch_index).collect();
        assert_eq!((response.error_code, indexes), (error.code(), named));
    }
}

#[tokio::test]
async fn burrow_gets_end_offsets_in_version_0() {
    let (node, address) = Node::start().await;
    node.create("t", 1);
    let mut client = Client::connect(address).await;
    produced(&mut client, "t", batch(&["a", "b", "c"])).await;
    let header = b"\0\x02\0\0\0\0\0\x07\0\0";
    let partition = b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
    let request = [&header[..], &[0xff; 4], partition, &[0xff; 8], b"\0\0\0\x01"].concat();
    client.send_bytes(&request).await;
    let expected = [&b"\0\0\0\x07"[..], partition, b"\0\0\0\0\0\x01", &3_i64.to_be_bytes()].concat();
    assert_eq!(client.receive_bytes().await.unwrap(), expected);
}
