//! Settings of the whole cluster, under the names of Kafka's broker settings: the defaults of topics, the times of consumer
//! groups and transactions, and the log level.
//!
//! As in Kafka, a default applies to every topic that has no value of its own, including existing ones.

mod table;

use std::borrow::Cow;
use std::collections::BTreeMap;

use base::{GroupId, Millis};
use serde_json::json;
use stream::topic::{self, Setting};

pub use self::table::*;
use crate::apply::{Applied, Context, Refusal, invalid};
use crate::{CommandResult, Metadata, TopicRecord};

fn needs_more_nodes(key: &str, value: &str, nodes: u64) -> bool {
    let counts_replicas = [REPLICATION_FACTOR.key, VOLUME_REPLICAS.key, "min.insync.replicas"].contains(&key);
    counts_replicas && value.parse().is_ok_and(|replicas: u64| replicas > nodes)
}

impl Metadata {
    /// All settings, with the defaults that they have in this cluster.
    pub fn known_settings(&self) -> impl Iterator<Item = ClusterSetting> {
        all().map(|it| {
            if it.key == BALANCE_ENABLE {
                ClusterSetting { default: self.balances_by_default().to_string(), ..it }
            } else {
                it
            }
        })
    }

    /// The value of a numeric setting that is in force.
    #[must_use]
    pub fn cluster_number(&self, setting: &NumberSetting) -> u64 {
        self.cluster_setting(setting.key).unwrap_or(setting.default)
    }

    /// How long the offsets of a group without members are kept.
    #[must_use]
    pub fn offsets_retention(&self) -> Millis {
        Millis(self.cluster_number(&OFFSETS_RETENTION_MINUTES).saturating_mul(60_000))
    }

    /// The value of a setting, if an operator has set one.
    #[must_use]
    pub fn cluster_setting<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.cluster_settings.get(key)?.parse().ok()
    }

    /// The replication factor of a new topic that names none. `None`: it gets replicas as nodes join.
    #[must_use]
    pub fn default_replication_factor(&self) -> Option<u16> {
        self.cluster_setting(REPLICATION_FACTOR.key)
    }

    /// The cluster's default for one setting of a topic. muster's own topics do not follow these defaults.
    #[must_use]
    pub fn topic_default(&self, topic: &str, setting: &Setting) -> Option<&str> {
        let value = self.cluster_settings.get(setting.effect()?.broker_key)?;
        self.own_topic(topic).is_none().then_some(value)
    }

    /// The settings that are in force for a topic: its own, and the cluster's defaults for the others.
    #[must_use]
    pub fn topic_config<'a>(&self, topic: &'a TopicRecord) -> Cow<'a, [(String, String)]> {
        let mut config = Cow::Borrowed(topic.config.as_slice());
        for (broker_key, value) in &self.cluster_settings {
            if let Some(key) = topic::key_of_default(broker_key)
                && !topic.sets(key)
                && self.own_topic(&topic.name).is_none()
            {
                config.to_mut().push((key.to_owned(), value.clone()));
            }
        }
        config
    }

    /// [`Metadata::topic_config`] of a partition's topic. `None` if the group belongs to no topic.
    #[must_use]
    pub fn partition_config(&self, group: GroupId) -> Option<Cow<'_, [(String, String)]>> {
        Some(self.topic_config(self.topics.get(&self.partitions.get(&group)?.topic)?))
    }

    /// The own settings with which a topic of the cluster `saved` is restored here. Where the defaults of the two clusters
    /// differ, the topic gets the old value as its own: otherwise a shorter retention could delete what was just restored.
    ///
    /// With `whole`, the restore brings the settings of `saved` too.
    #[must_use]
    pub fn config_to_restore(&self, saved: &Metadata, topic: &TopicRecord, whole: bool) -> Vec<(String, String)> {
        let mut config = topic.config.clone();
        for (setting, effect) in topic::effective_settings().filter(|(setting, _)| !topic.sets(setting.key)) {
            let old = saved.topic_default(&topic.name, setting);
            let new = old.filter(|_| whole).or(self.cluster_settings.get(effect.broker_key).map(String::as_str));
            if old != new {
                config.push((setting.key.to_owned(), old.unwrap_or(setting.default).to_owned()));
            }
        }
        config
    }

    /// The settings of this state that a cluster of so many nodes cannot meet, as `KEY=VALUE`.
    #[must_use]
    pub fn settings_beyond(&self, nodes: usize) -> Vec<String> {
        let unmet = self.cluster_settings.iter().filter(|(key, value)| needs_more_nodes(key, value, nodes as u64));
        unmet.map(|(key, value)| format!("{key}={value}")).collect()
    }

    /// Checks that the settings fit each other and the cluster after these changes.
    ///
    /// # Errors
    /// With a sentence that says what does not fit.
    pub fn check_cluster_changes(&self, changes: &[(String, Option<String>)]) -> Result<(), Refusal> {
        let after = |setting: &NumberSetting| match changes.iter().find(|(key, _)| key == setting.key) {
            Some((_, value)) => value.as_ref().and_then(|value| value.parse().ok()).unwrap_or(setting.default),
            None => self.cluster_number(setting),
        };
        let conflict = |low: &NumberSetting, rule, high: &NumberSetting| {
            Err(invalid(format!("{} ({}) must be {rule} {} ({})", low.key, after(low), high.key, after(high))))
        };
        let nodes = self.staying().count() as u64;
        for (key, value) in changes {
            if topic::key_of_default(key) == Some(topic::CLEANUP_POLICY) {
                self.check_default_policy(value.as_ref())?;
            }
            if value.as_ref().is_some_and(|value| needs_more_nodes(key, value, nodes)) {
                return Err(invalid(format!("{key} must be at most {nodes}, the number of nodes")));
            }
        }
        if after(&SESSION_TIMEOUT_MIN) > after(&SESSION_TIMEOUT_MAX) {
            return conflict(&SESSION_TIMEOUT_MIN, "at most", &SESSION_TIMEOUT_MAX);
        }
        if after(&CONSUMER_HEARTBEAT_INTERVAL) >= after(&CONSUMER_SESSION_TIMEOUT) {
            return conflict(&CONSUMER_HEARTBEAT_INTERVAL, "less than", &CONSUMER_SESSION_TIMEOUT);
        }
        Ok(())
    }

    pub(crate) fn configure_cluster(&mut self, context: Context, changes: &[(String, Option<String>)]) -> Applied {
        self.check_cluster_changes(changes)?;
        let mut changed = BTreeMap::new();
        for (key, value) in changes {
            let before = match value {
                Some(value) => self.cluster_settings.insert(key.clone(), value.clone()),
                None => self.cluster_settings.remove(key),
            };
            if before != *value {
                changed.insert(key, value);
            }
        }
        if !changed.is_empty() {
            self.publish(context, "cluster", json!({ "event": "cluster.configured", "config": changed }));
        }
        Ok(CommandResult::Done)
    }
}

impl TopicRecord {
    /// Whether the topic has its own value for a setting.
    fn sets(&self, key: &str) -> bool {
        self.config.iter().any(|(own, _)| own == key)
    }
}
