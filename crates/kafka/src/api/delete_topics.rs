//! DeleteTopics (key 20), by name or id.

use std::sync::Arc;

use base::Millis;
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use metadata::Command;

use super::code_and_message;
use crate::access::NOT_AUTHORIZED;
use crate::api::create_topics::{command_result, deadline};
use crate::call::Call;
use crate::topics::{TopicRef, Uuid};

pub(crate) async fn answer(call: Arc<Call>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let deadline = deadline(request.timeout_ms);
    let by_state = request.topics.iter().map(|topic| TopicRef::either(topic.name.as_ref(), topic.topic_id));
    let by_name = request.topic_names.iter().map(|name| TopicRef::Name(name.0.clone()));
    let wanted: Vec<TopicRef> = by_state.chain(by_name).collect();
    let responses = join_all(wanted.into_iter().map(|topic| delete(&call, topic, deadline))).await;
    DeleteTopicsResponse::default().with_responses(responses)
}

async fn delete(call: &Call, wanted: TopicRef, deadline: Millis) -> DeletableTopicResult {
    let found = call.view(true).topic(&wanted).map(|topic| (topic.name.clone(), topic.topic_id));
    let (name, topic_id) = match &wanted {
        TopicRef::Name(name) => (Some(name.clone()), found.as_ref().map_or(Uuid::nil(), |f| Uuid::from_bytes(f.1.0))),
        TopicRef::Id(id) => (found.as_ref().ok().map(|(name, _)| name.clone().into()), Uuid::from_bytes(id.0)),
    };
    let result = match found {
        Ok((name, _)) => command_result(call, Command::DeleteTopic { name }, deadline).await.map(drop),
        Err(error @ ResponseError::TopicAuthorizationFailed) => Err((error, NOT_AUTHORIZED.to_owned())),
        Err(error) => Err((error, "this topic does not exist".to_owned())),
    };
    let response = DeletableTopicResult::default().with_name(name.map(TopicName)).with_topic_id(topic_id);
    let (code, message) = code_and_message(result);
    response.with_error_code(code).with_error_message(message)
}
