//! CreatePartitions (key 37; KIP-195): gives topics more partitions.

use std::sync::Arc;

use auth::acl::ResourceType;
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use metadata::{Command, Metadata};

use super::admin::{invalid_assignment, node_ids};
use super::create_topics::{Failure, command_result, deadline};
use super::{code_and_message, invalid_request, repeated};
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;

pub(crate) async fn answer(call: Arc<Call>, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let repeated = repeated(request.topics.iter().map(|topic| &topic.name));
    let results = request.topics.iter().map(|topic| async {
        let added = if repeated.contains(&topic.name) {
            Err(invalid_request("the request contains this topic more than once"))
        } else {
            add(&call, &request, topic).await
        };
        let (code, message) = code_and_message(added);
        let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        result.with_error_code(code).with_error_message(message)
    });
    CreatePartitionsResponse::default().with_results(join_all(results).await)
}

async fn add(call: &Call, request: &CreatePartitionsRequest, topic: &CreatePartitionsTopic) -> Result<(), Failure> {
    call.caller.authorize(ResourceType::Topic, &topic.name)?;
    let command = check(&call.broker.metadata(), topic)?;
    if !request.validate_only {
        let deadline = deadline(request.timeout_ms);
        command_result(call, command, deadline).await?;
        call.wait_until(TOPIC_READY_WAIT.min(deadline), |view| call.has_leaders(view, &topic.name)).await;
    }
    Ok(())
}

fn check(metadata: &Metadata, asked: &CreatePartitionsTopic) -> Result<Command, Failure> {
    let name = asked.name.as_str();
    let unknown = || (ResponseError::UnknownTopicOrPartition, format!("there is no topic {name}"));
    let topic = metadata.topics.get(name).ok_or_else(unknown)?;
    metadata
        .check_writable(name)
        .and(metadata.check_unlinked(name))
        .map_err(|refusal| (ResponseError::PolicyViolation, refusal.message))?;
    let partitions = u32::try_from(asked.count).unwrap_or(0);
    topic.check_growth(partitions).map_err(|refusal| (ResponseError::InvalidPartitions, refusal.message))?;
    let assignments: Vec<_> =
        asked.assignments.iter().flatten().map(|it| node_ids(&it.broker_ids)).collect::<Result<_, _>>()?;
    let name = name.to_owned();
    if assignments.is_empty() {
        return Ok(Command::GrowTopic { name, partitions, replication_factor: topic.replication_factor });
    }
    let (added, assigned) = (partitions as usize - topic.partitions.len(), assignments.len());
    if added != assigned {
        return Err(invalid_assignment(format!("{added} partition(s) are added, but {assigned} are assigned")));
    }
    let first = topic.partitions.first().and_then(|group| metadata.partitions.get(group));
    let factor = first.map_or(0, |first| metadata.replica_target(first));
    metadata.check_assignments(&assignments, factor).map_err(invalid_assignment)?;
    Ok(Command::GrowAssignedTopic { name, partitions, assignments })
}
