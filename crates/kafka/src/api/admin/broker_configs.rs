//! The settings of brokers that clients can change (KIP-226): the rates of throttles, and the settings of the cluster.

use std::collections::BTreeMap;

use base::NodeId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use metadata::cluster_settings::{self, SettingError};
use metadata::{Command, Metadata};
use stream::topic::{ThrottleSide, ValueType};

use crate::api::create_topics::Failure;
use crate::api::describe_configs::{config, synonym};

/// Kafka's `ConfigSource.DYNAMIC_BROKER_CONFIG` and `DYNAMIC_DEFAULT_BROKER_CONFIG`.
const SOURCE_BROKER: i8 = 2;
pub(crate) const SOURCE_ALL_BROKERS: i8 = 3;

/// The last one limits moves between a node's directories. There are none, but tools set and remove it with the others.
const KEYS: [&str; 3] = [
    ThrottleSide::Follower.rate_key(),
    ThrottleSide::Leader.rate_key(),
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// The node that a resource names; the empty name stands for the defaults of all.
pub(crate) fn named(metadata: &Metadata, name: &str) -> Result<Option<NodeId>, Failure> {
    match metadata.nodes.keys().find(|node| node.0.to_string() == name) {
        None if !name.is_empty() => Err((ResponseError::InvalidRequest, format!("there is no broker {name}"))),
        node => Ok(node.copied()),
    }
}

/// The throttles that are set. As in Kafka, the others are not listed.
pub(crate) fn describe(metadata: &Metadata, node: Option<NodeId>) -> Vec<DescribeConfigsResourceResult> {
    let described = KEYS.into_iter().filter_map(|key| {
        let places = node.map(|_| (node, SOURCE_BROKER)).into_iter().chain([(None, SOURCE_ALL_BROKERS)]);
        let set = |(of, source)| Some(synonym(key, metadata.broker_setting(of, key)?.to_string().into(), source));
        let synonyms: Vec<_> = places.filter_map(set).collect();
        let first = synonyms.first()?;
        Some(config(key, ValueType::Long, first.value.clone()?, first.source).with_synonyms(synonyms))
    });
    described.collect()
}

/// The commands for these changes. With `replace`, settings that are not named are removed.
pub(crate) fn commands(
    metadata: &Metadata,
    node: Option<NodeId>,
    asked: Vec<(String, Option<String>)>,
    replace: bool,
) -> Result<Vec<Command>, Failure> {
    let (throttles, mut settings): (Vec<_>, Vec<_>) = asked.into_iter().partition(|(key, _)| KEYS.contains(&&**key));
    // Resetting a setting that cannot be set does nothing.
    settings.retain(|(key, value)| value.is_some() || node.is_none() && cluster_settings::find(key).is_ok());
    // A request that only sets or clears throttles must not shorten the cluster's retention.
    if replace && node.is_none() && !settings.is_empty() {
        let of_topics = metadata.cluster_settings.keys().filter(|key| *key != cluster_settings::VOLUME_REPLICAS.key);
        settings.extend(of_topics.map(|key| (key.clone(), None)));
    }
    let changes = cluster_settings::checked(settings).map_err(|error| match error {
        SettingError::Unknown { .. } => (ResponseError::InvalidRequest, error.to_string()),
        SettingError::Value { .. } => (ResponseError::InvalidConfig, error.to_string()),
    })?;
    if let (Some(_), Some((key, _))) = (node, changes.first()) {
        let message = format!("{key} is the same on all brokers: use --entity-default, or `muster cluster configure`");
        return Err((ResponseError::InvalidRequest, message));
    }
    metadata.check_cluster_changes(&changes).map_err(|refusal| (ResponseError::InvalidConfig, refusal.message))?;
    let mut commands = Vec::new();
    if !changes.is_empty() {
        commands.push(Command::ConfigureCluster { changes });
    }
    if replace || !throttles.is_empty() {
        commands.push(of_throttles(node, throttles, replace)?);
    }
    Ok(commands)
}

fn of_throttles(node: Option<NodeId>, asked: Vec<(String, Option<String>)>, replace: bool) -> Result<Command, Failure> {
    let mut changes: BTreeMap<_, _> = KEYS.into_iter().filter(|_| replace).map(|key| (key.to_owned(), None)).collect();
    for (key, value) in asked {
        let invalid = || (ResponseError::InvalidConfig, format!("{key} is in bytes per second: a whole number from 0"));
        let parse = |text: String| u64::try_from(text.trim().parse::<i64>().ok()?).ok();
        let rate = value.map(|text| parse(text).ok_or_else(invalid)).transpose()?;
        changes.insert(key, rate);
    }
    Ok(Command::ConfigureBroker { node, changes: changes.into_iter().collect() })
}
