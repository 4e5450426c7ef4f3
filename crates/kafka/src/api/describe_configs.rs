//! DescribeConfigs (key 32): the settings of topics, brokers and groups.

use std::collections::BTreeSet;

use auth::acl::ResourceType;
use base::limits::{self, ELASTIC_REPLICATION_FACTOR, FETCH_BYTES_MAX};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::{LostPositions, Metadata, OwnTopic, cluster_settings};
use runtime::Clock;
use stream::topic::{self, Effect, Setting, ValueType};

use crate::access::{Caller, listener_name};
use crate::api::admin::broker_configs::SOURCE_ALL_BROKERS;
use crate::api::admin::{broker_configs, features};
use crate::api::create_topics::{Failure, SOURCE_TOPIC};
use crate::call::Call;
use crate::topics::View;

/// Kinds of resources that have settings (Kafka's `ConfigResource.Type`).
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// Given to the node when it was started (Kafka's `ConfigSource.STATIC_BROKER_CONFIG`).
const SOURCE_NODE: i8 = 4;
/// Set nowhere (`ConfigSource.DEFAULT_CONFIG`).
const SOURCE_DEFAULT: i8 = 5;
/// `ConfigSource.DYNAMIC_BROKER_LOGGER_CONFIG`.
const SOURCE_LOGGER: i8 = 6;
/// `ConfigSource.DYNAMIC_GROUP_CONFIG`.
const SOURCE_GROUP: i8 = 8;

pub(crate) fn answer(call: &Call, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let view = call.view(false);
    // An answer is much longer than its question: who repeats one gets one answer.
    let mut asked = BTreeSet::new();
    let resources = request.resources.iter().filter(|it| asked.insert((it.resource_type, it.resource_name.as_str())));
    let results = resources.map(|resource| {
        let authorized = authorize(&call.caller, resource.resource_type, &resource.resource_name);
        let described = authorized.and_then(|()| match resource.resource_type {
            TOPIC => of_topic(&view, &resource.resource_name),
            BROKER => of_broker(call, &view, &resource.resource_name),
            BROKER_LOGGER => broker_configs::named(&view.metadata, &resource.resource_name).map(|_| of_logger()),
            GROUP => Ok(of_group(&view.metadata, &resource.resource_name)),
            CLIENT_METRICS => Ok(Vec::new()),
            other => Err((ResponseError::InvalidRequest, format!("there is no resource type {other}"))),
        });
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        let mut configs = match described {
            Ok(configs) => configs,
            Err((error, message)) => {
                return result.with_error_code(error.code()).with_error_message(Some(message.into()));
            }
        };
        if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
            configs
                .extend(for_links(&view.metadata, &resource.resource_name).filter(|_| resource.resource_type == TOPIC));
            configs.retain(|config| keys.contains(&config.name));
        }
        for config in &mut configs {
            config.documentation = config.documentation.take().filter(|_| request.include_documentation);
            config.synonyms.truncate(if request.include_synonyms { usize::MAX } else { 0 });
        }
        result.with_error_message(None).with_configs(configs)
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

/// All settings but those of topics and groups count as the cluster's.
pub(super) fn authorize(caller: &Caller, resource_type: i8, name: &str) -> Result<(), Failure> {
    let authorized = match resource_type {
        TOPIC => caller.authorize(ResourceType::Topic, name),
        GROUP => caller.authorize(ResourceType::Group, name),
        _ => caller.authorize_cluster(),
    };
    Ok(authorized?)
}

fn of_topic(view: &View, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    topic::check_name(name).map_err(|reason| (ResponseError::InvalidTopicException, reason.to_string()))?;
    let topic = view.metadata.topics.get(name);
    let topic = topic.ok_or_else(|| (ResponseError::UnknownTopicOrPartition, format!("there is no topic {name}")))?;
    let configs = topic::settings().map(|setting| {
        let values = values_of(&view.metadata, name, &topic.config, setting);
        let (_, value, source) = values[0];
        let synonyms =
            values.iter().map(|&(key, value, source)| synonym(key, value.to_owned().into(), source)).collect();
        let fixed = match view.metadata.own_topic(name) {
            Some(OwnTopic::Offsets) => !topic::is_throttle(setting.key),
            _ => metadata::check_topic_changes(name, &[(setting.key.to_owned(), None)]).is_err(),
        };
        config(setting.key, setting.value_type, value.to_owned().into(), source)
            .with_read_only(fixed)
            .with_synonyms(synonyms)
            .with_documentation(Some(documentation(setting, setting.effect()).into()))
    });
    Ok(configs.collect())
}

/// Only whoever asks for it by name gets it, so that tools which copy all settings of a topic never see it.
fn for_links(metadata: &Metadata, topic: &str) -> Option<DescribeConfigsResourceResult> {
    let lost = metadata.lost_positions_for_link(metadata.topics.get(topic)?, Clock.now().wall)?;
    Some(
        config(LostPositions::SETTING, ValueType::String, lost.to_string().into(), SOURCE_DEFAULT).with_read_only(true),
    )
}

/// Name, value and source for each place where a topic's setting has a value. The first one is in force, and the last one
/// is the built-in default.
pub(super) fn values_of<'a>(
    metadata: &'a Metadata,
    topic: &str,
    config: &'a [(String, String)],
    setting: &Setting,
) -> Vec<(&'static str, &'a str, i8)> {
    let broker_key = setting.effect().map_or(setting.key, |effect| effect.broker_key);
    let own = config.iter().find(|(key, _)| key == setting.key).map(|(_, value)| (setting.key, &**value, SOURCE_TOPIC));
    let cluster = metadata.topic_default(topic, setting).map(|value| (broker_key, value, SOURCE_ALL_BROKERS));
    own.into_iter().chain(cluster).chain([(broker_key, setting.default, SOURCE_DEFAULT)]).collect()
}

fn documentation(setting: &Setting, effect: Option<&Effect>) -> String {
    let says = match effect {
        Some(effect) => effect.says,
        None if topic::is_throttle(setting.key) => "The replicas to which the brokers' throttled rate applies.",
        None if topic::is_for_queries(setting.key) => {
            "Keeps files that make `muster sql` or `muster topic search` faster."
        }
        None if topic::is_for_tiers(setting.key) => "Controls tiered storage, as in Apache Kafka.",
        None => "Stored with the topic, without any effect.",
    };
    format!("{says} muster accepts {}.", setting.accepted())
}

/// The most detailed level that this node logs at.
fn of_logger() -> Vec<DescribeConfigsResourceResult> {
    let level = tracing::level_filters::LevelFilter::current().to_string().to_uppercase();
    vec![config("root", ValueType::String, level.into(), SOURCE_LOGGER).with_read_only(true)]
}

/// The times of consumer groups are the same for all of them.
fn of_group(metadata: &Metadata, name: &str) -> Vec<DescribeConfigsResourceResult> {
    let times = [cluster_settings::CONSUMER_HEARTBEAT_INTERVAL, cluster_settings::CONSUMER_SESSION_TIMEOUT];
    let described = times.map(|setting| {
        let value = metadata.cluster_number(&setting).to_string().into();
        config(setting.key.trim_start_matches("group."), ValueType::Int, value, SOURCE_DEFAULT).with_read_only(true)
    });
    let of_share_group = coordinator::share::SETTINGS.map(|(key, default, accepted)| {
        let own = metadata.group_settings.get(name).and_then(|settings| settings.get(key));
        let (value, source) = own.map_or((default, SOURCE_DEFAULT), |value| (value, SOURCE_GROUP));
        config(key, ValueType::String, value.to_owned().into(), source)
            .with_documentation(Some(format!("muster accepts {accepted}.").into()))
    });
    described.into_iter().chain(of_share_group).collect()
}

/// The settings of the cluster, which clients change as the defaults of all brokers.
fn of_cluster(call: &Call, metadata: &Metadata) -> Vec<DescribeConfigsResourceResult> {
    let of_node = [
        (cluster_settings::AUTO_CREATE_TOPICS, call.config.auto_create_topics.to_string()),
        (cluster_settings::NUM_PARTITIONS.key, call.config.default_partitions.to_string()),
        (cluster_settings::REPLICATION_FACTOR.key, ELASTIC_REPLICATION_FACTOR.min(metadata.nodes.len()).to_string()),
    ];
    let described = metadata.known_settings().map(|setting| {
        let default = of_node.iter().find(|(key, _)| *key == setting.key).map_or(setting.default, |it| it.1.clone());
        let mut described = config(setting.key, setting.value_type, default.into(), SOURCE_DEFAULT);
        if let Some(value) = metadata.cluster_setting::<String>(setting.key) {
            described.synonyms.insert(0, synonym(setting.key, value.clone().into(), SOURCE_ALL_BROKERS));
            described = described.with_value(Some(value.into())).with_config_source(SOURCE_ALL_BROKERS);
        }
        described.with_documentation(Some(setting.says.into()))
    });
    described.collect()
}

/// The settings that tools look for before they create topics or show a cluster. Those that a node gets when it starts are
/// read-only. As in Kafka, the empty name lists only what was set for all brokers.
fn of_broker(call: &Call, view: &View, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    let node = broker_configs::named(&view.metadata, name)?;
    let mut dynamic = of_cluster(call, &view.metadata);
    dynamic.retain(|config| node.is_some() || config.config_source == SOURCE_ALL_BROKERS);
    dynamic.extend(broker_configs::describe(&view.metadata, node));
    let Some(broker) = node.map(|node| view.broker(node)) else { return Ok(dynamic) };
    let broker = broker.ok_or_else(|| (ResponseError::InvalidRequest, format!("there is no broker {name}")))?;
    let host = if broker.host.contains(':') { format!("[{}]", &*broker.host) } else { broker.host.to_string() };
    let listeners = format!("{}://{host}:{}", listener_name(&view.metadata), broker.port);
    let own = [
        ("advertised.listeners", ValueType::String, listeners),
        ("broker.id", ValueType::Int, broker.id.to_string()),
        ("node.id", ValueType::Int, broker.id.to_string()),
    ];
    let rack = broker.rack.map(|rack| ("broker.rack", ValueType::String, rack.to_string()));
    // Only its own is known to a node, which is the one that clients ask.
    let me = call.broker.session().and_then(|session| view.metadata.sessions.get(&session)).map(|it| it.node);
    let directory = (me == node).then(|| ("log.dirs", ValueType::String, call.config.data_dir.display().to_string()));
    let own = own.into_iter().chain(rack).chain(directory);
    let own = own.map(|(key, value_type, value)| config(key, value_type, value.into(), SOURCE_NODE));

    let defaults = [
        ("auto.leader.rebalance.enable", ValueType::Boolean, "true".to_owned()),
        ("connections.max.idle.ms", ValueType::Long, call.config.idle_timeout.0.to_string()),
        ("connections.max.reauth.ms", ValueType::Long, call.config.session_lifetime.map_or(0, |it| it.0).to_string()),
        ("delete.topic.enable", ValueType::Boolean, "true".to_owned()),
        ("fetch.max.bytes", ValueType::Int, FETCH_BYTES_MAX.to_string()),
        ("inter.broker.protocol.version", ValueType::String, features::PROTOCOL_RELEASE.to_owned()),
        ("max.connections", ValueType::Int, call.config.connections_max.to_string()),
        ("offsets.topic.num.partitions", ValueType::Int, "1".to_owned()),
        ("replica.lag.time.max.ms", ValueType::Long, limits::REPLICA_LAG_MAX.0.to_string()),
        ("socket.request.max.bytes", ValueType::Int, call.config.frame_bytes_max.to_string()),
        ("unclean.leader.election.enable", ValueType::Boolean, "false".to_owned()),
    ];
    let defaults = defaults.map(|(key, value_type, value)| config(key, value_type, value.into(), SOURCE_DEFAULT));
    let configs = own.chain(defaults).map(|config| config.with_read_only(true));
    Ok(configs.chain(dynamic).collect())
}

pub(super) fn config(
    key: &'static str,
    value_type: ValueType,
    value: StrBytes,
    source: i8,
) -> DescribeConfigsResourceResult {
    // Kafka's `ConfigType`.
    let config_type = match value_type {
        ValueType::Boolean => 1,
        ValueType::String => 2,
        ValueType::Int => 3,
        ValueType::Long => 5,
        ValueType::Double => 6,
        ValueType::List => 7,
    };
    DescribeConfigsResourceResult::default()
        .with_name(key.into())
        .with_value(Some(value.clone()))
        .with_config_source(source)
        .with_synonyms(vec![synonym(key, value, source)])
        .with_config_type(config_type)
        .with_documentation(None)
}

/// A place where the value of a setting can come from, with the value there.
pub(super) fn synonym(key: &'static str, value: StrBytes, source: i8) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym::default().with_name(key.into()).with_value(Some(value)).with_source(source)
}
