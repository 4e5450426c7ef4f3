//! The requests that carry no records.

use std::path::PathBuf;

use anyhow::{Context, bail};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
    MetadataResponse, TopicName,
};

use super::Broker;
use super::frames::Request;
use super::topic::Topic;

const LEADER: BrokerId = BrokerId(1);
const EARLIEST_TIMESTAMP: i64 = -2;
const API_VERSIONS_VERSION: i16 = 3;
/// These versions need neither topic ids nor leader epochs.
const VERSIONS: [(ApiKey, i16); 8] = [
    (ApiKey::Produce, 9),
    (ApiKey::Fetch, 11),
    (ApiKey::ListOffsets, 3),
    (ApiKey::Metadata, 6),
    (ApiKey::ApiVersions, API_VERSIONS_VERSION),
    (ApiKey::CreateTopics, 4),
    (ApiKey::DeleteTopics, 3),
    (ApiKey::InitProducerId, 4),
];

/// Appends the response to `output`.
pub fn answer(broker: &Broker, request: &Request, output: &mut Vec<u8>) -> anyhow::Result<()> {
    match request.key {
        ApiKey::ApiVersions if request.version > API_VERSIONS_VERSION => {
            request.answer_in(0, &versions().with_error_code(ResponseError::UnsupportedVersion.code()), output)
        }
        ApiKey::ApiVersions => request.answer(&versions(), output),
        ApiKey::Metadata => request.answer(&metadata(broker, request.decode()?), output),
        ApiKey::InitProducerId => request.answer(&InitProducerIdResponse::default().with_producer_id(1.into()), output),
        ApiKey::ListOffsets => request.answer(&list_offsets(broker, &request.decode()?)?, output),
        ApiKey::CreateTopics => request.answer(&replicated(broker, request, create)?, output),
        ApiKey::DeleteTopics => request.answer(&replicated(broker, request, delete)?, output),
        other => bail!("the yardstick does not serve {other:?}"),
    }
}

fn versions() -> ApiVersionsResponse {
    let only = |(key, version)| {
        ApiVersion::default().with_api_key(key as i16).with_min_version(version).with_max_version(version)
    };
    ApiVersionsResponse::default().with_api_keys(VERSIONS.map(only).into())
}

fn metadata(broker: &Broker, request: MetadataRequest) -> MetadataResponse {
    let leader = MetadataResponseBroker::default()
        .with_node_id(LEADER)
        .with_host(broker.address.ip().to_string().into())
        .with_port(broker.address.port().into());
    let topics = request.topics.into_iter().flatten().filter_map(|it| it.name).map(|name| describe(broker, name));
    MetadataResponse::default().with_brokers(vec![leader]).with_controller_id(LEADER).with_topics(topics.collect())
}

fn describe(broker: &Broker, name: TopicName) -> MetadataResponseTopic {
    let (topic, response) = (broker.topic(&name), MetadataResponseTopic::default().with_name(Some(name)));
    let partition = |index| MetadataResponsePartition::default().with_partition_index(index).with_leader_id(LEADER);
    match topic {
        Ok(topic) => response.with_partitions((0..topic.partitions.len() as i32).map(partition).collect()),
        Err(_) => response.with_error_code(ResponseError::UnknownTopicOrPartition.code()),
    }
}

fn list_offsets(broker: &Broker, request: &ListOffsetsRequest) -> anyhow::Result<ListOffsetsResponse> {
    let named = request.topics.first().context("the request names no topic")?;
    let topic = broker.topic(&named.name)?;
    let mut found = ListOffsetsTopicResponse::default().with_name(named.name.clone());
    for wanted in &named.partitions {
        let mut partition = topic.partition(wanted.partition_index)?.lock();
        partition.is_followed = topic.partitions.len() > 1;
        let offset =
            if wanted.timestamp == EARLIEST_TIMESTAMP { partition.start_offset() } else { partition.high_watermark() };
        found.partitions.push(
            ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index).with_offset(offset),
        );
    }
    Ok(ListOffsetsResponse::default().with_topics(vec![found]))
}

fn replicated<T>(
    broker: &Broker,
    request: &Request,
    change: fn(&Broker, &Request) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut writer = broker.writer.lock();
    writer.followers.forward(std::slice::from_ref(request))?;
    let response = change(broker, request)?;
    writer.followers.wait_for_majority()?;
    Ok(response)
}

fn create(broker: &Broker, request: &Request) -> anyhow::Result<CreateTopicsResponse> {
    let wanted = request.decode::<CreateTopicsRequest>()?.topics.pop().context("the request names no topic")?;
    let retention = wanted.configs.iter().find(|it| it.name.as_str() == "retention.bytes");
    let retention_bytes = retention.and_then(|it| it.value.as_ref()).map_or(Ok(u64::MAX), |it| it.parse())?;
    let topic = Topic::create(&file_of(broker, &wanted.name), wanted.num_partitions.try_into()?, retention_bytes)?;
    broker.topics.lock().insert(wanted.name.to_string(), topic.into());
    Ok(CreateTopicsResponse::default().with_topics(vec![CreatableTopicResult::default().with_name(wanted.name)]))
}

fn delete(broker: &Broker, request: &Request) -> anyhow::Result<DeleteTopicsResponse> {
    let name = request.decode::<DeleteTopicsRequest>()?.topic_names.pop().context("the request names no topic")?;
    broker.topics.lock().remove(name.as_str());
    std::fs::remove_file(file_of(broker, &name))?;
    Ok(DeleteTopicsResponse::default().with_responses(vec![DeletableTopicResult::default().with_name(Some(name))]))
}

fn file_of(broker: &Broker, topic: &str) -> PathBuf {
    broker.folder.join(format!("topic-{topic}"))
}
