//! CreateTopics (key 19).

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::{AclOperation, ResourceType};
use base::limits::{REQUEST_DEADLINE_DEFAULT, REQUEST_DEADLINE_MAX};
use base::{ErrorCode, GroupId, Millis, NodeId, TopicId};
use engine::{Reply, Request, Target};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use metadata::{Command, CommandResult, Metadata};
use stream::topic::{self, TopicError};

use super::admin::{invalid_assignment, node_ids};
use super::describe_configs::values_of;
use super::repeated;
use crate::access::changes;
use crate::call::Call;
use crate::errors;
use crate::limits::TOPIC_READY_WAIT;
use crate::topics::{Uuid, View};

/// Set on the topic itself (Kafka's `ConfigSource.TOPIC_CONFIG`).
pub(crate) const SOURCE_TOPIC: i8 = 1;

/// A topic to be created, checked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct NewTopic {
    pub(crate) name: String,
    pub(crate) partitions: u32,
    /// `None`: elastic.
    pub(crate) replication_factor: Option<u16>,
    /// The nodes of each partition; empty if muster chooses them.
    pub(crate) assignments: Vec<Vec<NodeId>>,
    pub(crate) config: Vec<(String, String)>,
}

/// Why a request about a topic fails.
pub(crate) type Failure = (ResponseError, String);

pub(crate) async fn answer(call: Arc<Call>, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    for topic in request.topics.iter_mut().filter(|it| it.num_partitions == -1 && it.assignments.is_empty()) {
        topic.num_partitions = call.default_partitions().cast_signed();
    }
    let deadline = deadline(request.timeout_ms);
    let repeated = repeated(request.topics.iter().map(|topic| &topic.name));
    let view = call.view(false);
    let checked = request.topics.iter().map(|topic| {
        if repeated.contains(&topic.name) {
            return Err((ResponseError::InvalidRequest, "the request contains this topic more than once".to_owned()));
        }
        call.caller.authorize_creation(&topic.name)?;
        check(topic, &view)
    });
    let checked: Vec<Result<NewTopic, Failure>> = checked.collect();
    let results = checked.into_iter().map(|topic| async {
        let topic = topic?;
        let id = if request.validate_only { None } else { Some(create(&call, topic.clone(), deadline).await?) };
        Ok::<_, Failure>((topic, id))
    });
    let results = join_all(results).await;
    let made: Vec<&str> = results.iter().flatten().filter(|(_, id)| id.is_some()).map(|(t, _)| &*t.name).collect();
    if !made.is_empty() {
        // The topics exist. It is no failure if some have no leaders yet when the time is up.
        let wait = TOPIC_READY_WAIT.min(deadline);
        call.wait_until(wait, |view| made.iter().all(|name| call.has_leaders(view, name))).await;
    }
    let describe = |(topic, result): (&CreatableTopic, Result<(NewTopic, Option<TopicId>), Failure>)| match result {
        Ok((made, id)) if call.caller.may(AclOperation::DescribeConfigs, ResourceType::Topic, &made.name) => {
            success(made, id, &view.metadata)
        }
        Ok((made, id)) => success(made, id, &view.metadata)
            .with_configs(Some(Vec::new()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_topic_config_error_code(ResponseError::TopicAuthorizationFailed.code()),
        Err((error, message)) => CreatableTopicResult::default()
            .with_name(topic.name.clone())
            .with_error_code(error.code())
            .with_error_message(Some(message.into()))
            .with_configs(None),
    };
    let topics = request.topics.iter().zip(results).map(describe).collect();
    CreateTopicsResponse::default().with_topics(topics)
}

fn success(topic: NewTopic, id: Option<TopicId>, metadata: &Metadata) -> CreatableTopicResult {
    let elastic = base::limits::ELASTIC_REPLICATION_FACTOR.min(metadata.nodes.len());
    let factor = topic.replication_factor.map_or(elastic, usize::from);
    // Also the defaults (KIP-525).
    let config = |setting: &topic::Setting| {
        let (_, value, source) = values_of(metadata, &topic.name, &topic.config, setting)[0];
        CreatableTopicConfigs::default()
            .with_name(setting.key.into())
            .with_value(Some(value.to_owned().into()))
            .with_config_source(source)
    };
    CreatableTopicResult::default()
        .with_name(TopicName(topic.name.clone().into()))
        .with_topic_id(id.map_or(Uuid::nil(), |id| Uuid::from_bytes(id.0)))
        .with_error_message(None)
        .with_num_partitions(i32::try_from(topic.partitions).unwrap_or(i32::MAX))
        .with_replication_factor(i16::try_from(factor).unwrap_or(i16::MAX))
        .with_configs(Some(topic::settings().map(config).collect()))
}

fn check(topic: &CreatableTopic, view: &View) -> Result<NewTopic, Failure> {
    let refuse = |error: ResponseError| move |reason: TopicError| (error, reason.to_string());
    let name = topic.name.as_str();
    topic::check_name(name).map_err(refuse(ResponseError::InvalidTopicException))?;
    if view.metadata.topics.contains_key(name) {
        return Err((ResponseError::TopicAlreadyExists, format!("topic '{name}' already exists")));
    }
    view.metadata.check_new_name(name).map_err(|refusal| (ResponseError::InvalidTopicException, refusal.message))?;
    view.metadata.check_collision(name).map_err(refuse(ResponseError::InvalidTopicException))?;
    let assignments = assignments(topic, view)?;
    let (partitions, factor) = match assignments.first() {
        Some(first) => (assignments.len() as i64, first.len() as i64),
        None if topic.replication_factor == -1 => {
            (topic.num_partitions.into(), view.metadata.default_replication_factor().map_or(-1, i64::from))
        }
        None => (topic.num_partitions.into(), topic.replication_factor.into()),
    };
    let partitions = topic::check_partitions(partitions).map_err(refuse(ResponseError::InvalidPartitions))?;
    let nodes = view.metadata.nodes.len();
    let replication_factor =
        topic::check_replication_factor(factor, nodes).map_err(refuse(ResponseError::InvalidReplicationFactor))?;
    let mut config: BTreeMap<String, String> = BTreeMap::new();
    for entry in &topic.configs {
        // A null value stands for the default.
        let Some(value) = &entry.value else { continue };
        topic::check_config(&entry.name, value).map_err(refuse(ResponseError::InvalidConfig))?;
        config.insert(entry.name.to_string(), value.to_string());
    }
    let config = Vec::from_iter(config);
    view.metadata.check_tiering(&config).map_err(|refusal| (ResponseError::InvalidConfig, refusal.message))?;
    Ok(NewTopic { name: name.to_owned(), partitions, replication_factor, assignments, config })
}

/// The nodes of each partition, if the client names them.
fn assignments(topic: &CreatableTopic, view: &View) -> Result<Vec<Vec<NodeId>>, Failure> {
    if !topic.assignments.is_empty() && (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        let message = "with a replica assignment, the partition count and the replication factor must be -1";
        return Err((ResponseError::InvalidRequest, message.to_owned()));
    }
    let mut asked: Vec<_> = topic.assignments.iter().collect();
    asked.sort_by_key(|it| it.partition_index);
    if !asked.iter().zip(0..).all(|(it, index)| it.partition_index == index) {
        return Err(invalid_assignment("partitions must be numbered from 0, each once and without gaps"));
    }
    let nodes: Vec<_> = asked.iter().map(|it| node_ids(&it.broker_ids)).collect::<Result<_, _>>()?;
    view.metadata.check_assignments(&nodes, nodes.first().map_or(0, Vec::len)).map_err(invalid_assignment)?;
    Ok(nodes)
}

/// Creates one topic.
pub(crate) async fn create(call: &Call, topic: NewTopic, deadline: Millis) -> Result<TopicId, Failure> {
    let topic_id = new_topic_id().map_err(|error| {
        (ResponseError::UnknownServerError, format!("the operating system returned no random bytes: {error}"))
    })?;
    let NewTopic { name, partitions, replication_factor, assignments, config } = topic;
    let command = match assignments.is_empty() {
        true => Command::CreateTopic { name, topic_id, partitions, replication_factor, config },
        false => Command::CreateAssignedTopic { name, topic_id, assignments, config },
    };
    match command_result(call, command, deadline).await? {
        CommandResult::TopicCreated { topic_id, .. } => Ok(topic_id),
        other => Err((ResponseError::UnknownServerError, format!("unexpected result: {other:?}"))),
    }
}

/// Has `__meta` apply a command, and waits until this node knows the outcome: what a client asks next is answered here.
pub(crate) async fn command_result(call: &Call, command: Command, deadline: Millis) -> Result<CommandResult, Failure> {
    let change = changes::of_command(&call.broker.metadata(), &command).map(|objects| call.caller.audit(objects));
    let result = propose(call, command, deadline).await;
    if let Some(change) = change {
        change.end(result.as_ref().err().map(|(error, _)| *error));
    }
    result
}

async fn propose(call: &Call, command: Command, deadline: Millis) -> Result<CommandResult, Failure> {
    let request = Request::Command(command);
    match call.request(Target::Leader(GroupId::META), deadline, request).await {
        Ok(Reply::Command { result: CommandResult::Refused { code, message }, .. }) => {
            Err((errors::admin(code), message))
        }
        Ok(Reply::Command { index, result }) => {
            call.wait_until(deadline, |view| view.metadata.applied >= index).await;
            Ok(result)
        }
        Ok(other) => Err((errors::admin(ErrorCode::Internal), format!("unexpected reply: {other:?}"))),
        Err(error) => Err((errors::admin(error.code), error.message)),
    }
}

/// The deadline of a request that says how long it waits; 0 or less is the default.
pub(crate) fn deadline(timeout_ms: i32) -> Millis {
    match u64::try_from(timeout_ms) {
        Ok(timeout_ms @ 1..) => Millis(timeout_ms).min(REQUEST_DEADLINE_MAX),
        _ => REQUEST_DEADLINE_DEFAULT,
    }
}

/// A random id (UUID version 4), as Kafka's are.
fn new_topic_id() -> Result<TopicId, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    Ok(TopicId(bytes))
}
