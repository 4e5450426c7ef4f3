//! AlterConfigs (key 33) and IncrementalAlterConfigs (key 44; KIP-339): change the settings of topics, groups and brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::acl::{AclOperation, ResourceType};
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::share::ShareSettings;
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_response, incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;
use metadata::{Command, Metadata, cluster_settings};
use stream::topic::{self, TopicError, ValueType};

use super::{code_and_message, invalid_request, repeated};
use crate::api::admin::broker_configs;
use crate::api::create_topics::{Failure, command_result};
use crate::api::describe_configs::{BROKER, TOPIC, authorize, values_of};
use crate::call::Call;

/// What is done to a setting (Kafka's `AlterConfigOp.OpType`).
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Adds to a list, and takes from it.
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// What either request asks of one resource.
struct Alteration {
    resource_type: i8,
    name: StrBytes,
    operations: Vec<Operation>,
    /// Settings that are not named go back to their defaults.
    replace: bool,
}

struct Operation {
    key: StrBytes,
    operation: i8,
    value: Option<StrBytes>,
}

/// Replaces all settings.
pub(crate) async fn answer(call: Arc<Call>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let alterations = request.resources.into_iter().map(|resource| {
        let configs = resource.configs.into_iter();
        let operations = configs.map(|it| Operation { key: it.name, operation: SET, value: it.value }).collect();
        Alteration { resource_type: resource.resource_type, name: resource.resource_name, operations, replace: true }
    });
    let altered = alter_all(&call, alterations.collect(), request.validate_only).await;
    let responses = altered.into_iter().map(|(alteration, outcome)| {
        let (code, message) = code_and_message(outcome);
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_resource_type(alteration.resource_type)
            .with_resource_name(alteration.name)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

/// Changes only what is named.
pub(crate) async fn answer_incremental(
    call: Arc<Call>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let alterations = request.resources.into_iter().map(|resource| {
        let configs = resource.configs.into_iter();
        let operations =
            configs.map(|it| Operation { key: it.name, operation: it.config_operation, value: it.value }).collect();
        Alteration { resource_type: resource.resource_type, name: resource.resource_name, operations, replace: false }
    });
    let altered = alter_all(&call, alterations.collect(), request.validate_only).await;
    let responses = altered.into_iter().map(|(alteration, outcome)| {
        let (code, message) = code_and_message(outcome);
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_resource_type(alteration.resource_type)
            .with_resource_name(alteration.name)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

/// Each alteration with its outcome.
async fn alter_all(
    call: &Call,
    alterations: Vec<Alteration>,
    validate_only: bool,
) -> Vec<(Alteration, Result<(), Failure>)> {
    let repeated = repeated(alterations.iter().map(|it| (it.resource_type, it.name.clone())));
    let outcomes = alterations.iter().map(|alteration| async {
        if repeated.contains(&(alteration.resource_type, alteration.name.clone())) {
            return Err(invalid_request("the request contains this resource more than once"));
        }
        alter(call, alteration, validate_only).await
    });
    let outcomes = join_all(outcomes).await;
    alterations.into_iter().zip(outcomes).collect()
}

async fn alter(call: &Call, alteration: &Alteration, validate_only: bool) -> Result<(), Failure> {
    authorize(&call.caller, alteration.resource_type, &alteration.name)?;
    let metadata = call.broker.metadata();
    let commands = match alteration.resource_type {
        TOPIC => vec![of_topic(&metadata, alteration)?],
        super::describe_configs::GROUP => vec![of_group(call, &metadata, alteration)?],
        BROKER => {
            let node = broker_configs::named(&metadata, &alteration.name)?;
            let list = |key: &str| {
                let (setting, _) = cluster_settings::find(key).ok().filter(|it| it.0.value_type == ValueType::List)?;
                Some(metadata.cluster_setting(key).unwrap_or(setting.default))
            };
            broker_configs::commands(&metadata, node, changes(&alteration.operations, list)?, alteration.replace)?
        }
        _ => {
            let message = "only topics, share groups and brokers can be changed; the log level (log.level) is \
                           set for all brokers, with --entity-default or `muster cluster configure`";
            return Err(invalid_request(message));
        }
    };
    if !validate_only {
        for command in commands {
            command_result(call, command, REQUEST_DEADLINE_DEFAULT).await?;
        }
    }
    Ok(())
}

fn of_group(call: &Call, metadata: &Metadata, alteration: &Alteration) -> Result<Command, Failure> {
    let group = alteration.name.to_string();
    let replaced = metadata.group_settings.get(&group).filter(|_| alteration.replace).into_iter().flatten();
    let changes: Vec<_> =
        replaced.map(|(key, _)| (key.clone(), None)).chain(changes(&alteration.operations, |_| None)?).collect();
    if changes.iter().any(|(key, _)| key.starts_with("consumer.")) {
        return Err(invalid_request(
            "the times of consumer groups are set for all brokers, with --entity-default or `muster cluster configure`",
        ));
    }
    let settings = metadata
        .changed_group_settings(&group, &changes)
        .map_err(|refusal| (ResponseError::InvalidConfig, refusal.message))?;
    if let Some(topic) = ShareSettings::parse(&settings).unwrap_or_default().dead_letter_topic
        && !call.caller.may(AclOperation::Write, ResourceType::Topic, &topic)
    {
        return Err((
            ResponseError::TopicAuthorizationFailed,
            format!("you may not write to the dead-letter topic {topic}"),
        ));
    }
    Ok(Command::ConfigureGroup { group, changes })
}

fn of_topic(metadata: &Metadata, alteration: &Alteration) -> Result<Command, Failure> {
    let name = &*alteration.name;
    let topic = metadata.topics.get(name);
    let topic = topic.ok_or_else(|| (ResponseError::UnknownTopicOrPartition, format!("there is no topic {name}")))?;
    let list = |key: &str| {
        let setting = topic::find(key).ok().filter(|setting| setting.value_type == ValueType::List)?;
        let (_, value, _) = values_of(metadata, name, &topic.config, setting)[0];
        Some(value.to_owned())
    };
    let mut changes = changes(&alteration.operations, list)?;
    // MirrorMaker resets every setting that has its default in the source cluster, which may know newer settings.
    changes.retain(|(key, value)| value.is_some() || topic::find(key).is_ok());
    metadata::check_topic_changes(name, &changes).map_err(|reason| match reason {
        TopicError::ConfigFixed { .. } => (ResponseError::PolicyViolation, reason.to_string()),
        _ => (ResponseError::InvalidConfig, reason.to_string()),
    })?;
    metadata
        .check_tiering_changes(name, &changes, alteration.replace)
        .map_err(|refusal| (ResponseError::InvalidConfig, refusal.message))?;
    Ok(Command::ConfigureTopic { name: name.to_owned(), changes, replace: alteration.replace })
}

/// The new value of each setting that is named; `None` is the default. `list` returns the present value of a setting that is
/// a list.
fn changes(
    operations: &[Operation],
    list: impl Fn(&str) -> Option<String>,
) -> Result<Vec<(String, Option<String>)>, Failure> {
    let mut changes = BTreeMap::new();
    for Operation { key, operation, value } in operations {
        let value = match (*operation, value) {
            (DELETE, _) => None,
            (SET, Some(value)) => Some(value.to_string()),
            (APPEND | SUBTRACT, Some(value)) => Some(changed_list(list(key), key, *operation, value)?),
            (SET | APPEND | SUBTRACT, None) => return Err(invalid_request(format!("{key} has no value"))),
            (unknown, _) => return Err(invalid_request(format!("there is no operation {unknown}"))),
        };
        if changes.insert(key.to_string(), value).is_some() {
            return Err(invalid_request(format!("{} is there more than once", &**key)));
        }
    }
    Ok(changes.into_iter().collect())
}

/// The value of a list with the items of `value` added or taken away.
fn changed_list(list: Option<String>, key: &str, operation: i8, value: &str) -> Result<String, Failure> {
    let no_list = || (ResponseError::InvalidConfig, format!("{key} is not a list: it can only be set"));
    let list = list.ok_or_else(no_list)?;
    let items = |text| str::split(text, ',').map(str::trim).filter(|item| !item.is_empty());
    let named: BTreeSet<&str> = items(value).collect();
    let kept = items(&list).filter(|item| !named.contains(item));
    let added = items(value).filter(|_| operation == APPEND);
    Ok(kept.chain(added).collect::<Vec<_>>().join(","))
}
