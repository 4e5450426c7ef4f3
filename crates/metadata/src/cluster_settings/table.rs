//! The names, defaults and accepted values of the cluster's settings.

use std::collections::BTreeMap;

use base::limits;
use stream::topic::{self, Setting, ValueType};

/// A setting whose value is a whole number.
#[derive(Debug)]
pub struct NumberSetting {
    pub key: &'static str,
    pub default: u64,
    min: u64,
    max: u64,
    says: &'static str,
}

const INT_MAX: u64 = i32::MAX as u64;

pub const NUM_PARTITIONS: NumberSetting = NumberSetting {
    key: "num.partitions",
    default: 1,
    min: 1,
    max: limits::TOPIC_PARTITIONS_MAX as u64,
    says: "The partitions of a new topic. Overrides `--kafka-default-partitions`.",
};
pub const REPLICATION_FACTOR: NumberSetting = NumberSetting {
    key: "default.replication.factor",
    default: limits::ELASTIC_REPLICATION_FACTOR as u64,
    min: 1,
    max: limits::NODES_MAX as u64,
    says: "The replicas of a new topic. Unless it is set, a topic gets up to three as nodes join.",
};
pub const OFFSETS_RETENTION_MINUTES: NumberSetting = NumberSetting {
    key: "offsets.retention.minutes",
    default: limits::OFFSETS_RETENTION.0 / 60_000,
    min: 1,
    max: INT_MAX,
    says: "How long committed offsets are kept after their group became empty. Checked every 10 minutes.",
};
pub const SESSION_TIMEOUT_MIN: NumberSetting = NumberSetting {
    key: "group.min.session.timeout.ms",
    default: limits::GROUP_SESSION_TIMEOUT_MIN.0,
    min: 1,
    max: INT_MAX,
    says: "The shortest `session.timeout.ms` of a member of a classic group.",
};
pub const SESSION_TIMEOUT_MAX: NumberSetting = NumberSetting {
    key: "group.max.session.timeout.ms",
    default: limits::GROUP_SESSION_TIMEOUT_MAX.0,
    min: 1,
    max: INT_MAX,
    says: "The longest `session.timeout.ms` of a member of a classic group.",
};
pub const INITIAL_REBALANCE_DELAY: NumberSetting = NumberSetting {
    key: "group.initial.rebalance.delay.ms",
    default: limits::GROUP_INITIAL_DELAY.0,
    min: 0,
    max: 120_000,
    says: "How long the first members of an empty classic group wait for others.",
};
pub const CONSUMER_SESSION_TIMEOUT: NumberSetting = NumberSetting {
    key: "group.consumer.session.timeout.ms",
    default: limits::CONSUMER_SESSION_TIMEOUT.0,
    min: 1_000,
    max: INT_MAX,
    says: "The session timeout with `group.protocol=consumer`.",
};
pub const CONSUMER_HEARTBEAT_INTERVAL: NumberSetting = NumberSetting {
    key: "group.consumer.heartbeat.interval.ms",
    default: limits::CONSUMER_HEARTBEAT_INTERVAL.0,
    min: 100,
    max: INT_MAX,
    says: "The time between heartbeats with `group.protocol=consumer`.",
};
pub const TRANSACTION_TIMEOUT_MAX: NumberSetting = NumberSetting {
    key: "transaction.max.timeout.ms",
    default: limits::TRANSACTION_TIMEOUT_MAX.0,
    min: 1,
    max: INT_MAX,
    says: "The longest `transaction.timeout.ms` of a producer. Flink asks for an hour.",
};
pub const TRANSACTIONAL_ID_EXPIRATION: NumberSetting = NumberSetting {
    key: "transactional.id.expiration.ms",
    default: limits::TRANSACTIONAL_ID_RETENTION.0,
    min: 1,
    max: INT_MAX,
    says: "How long an unused transactional id is kept. Checked every hour.",
};
pub const VOLUME_REPLICAS: NumberSetting = NumberSetting {
    key: "volume.default.replicas",
    default: 1,
    min: 1,
    max: compute::VOLUME_REPLICAS_MAX as u64,
    says: "The replicas of a new volume that names no node and is no cache. With 1, it is local.",
};
pub const BALANCE_RATE: NumberSetting = NumberSetting {
    key: "balance.rate.bytes",
    default: 32 << 20,
    min: 64 << 10,
    max: INT_MAX,
    says: "The bytes per second that a node may send, and receive, for balancing.",
};
pub const MOVE_RATE: NumberSetting = NumberSetting {
    key: "vm.move.rate.bytes",
    default: 256 << 20,
    min: 1 << 20,
    max: INT_MAX,
    says: "The bytes per second that one live move may copy.",
};
pub const RELAY_GRACE: NumberSetting = NumberSetting {
    key: "vm.move.relay.ms",
    default: 30_000,
    min: 0,
    max: INT_MAX,
    says: "How long a draining node still carries the connections of guests that have left it.",
};
pub const BALANCE_ENABLE: &str = "balance.enable";
pub const DRAIN_LIVE: &str = "vm.move.on.drain";
pub const CPU_MODEL: &str = "vm.cpu.model";
pub const CPU_MODEL_OF_HOST: &str = "host";
const NAME_BYTES_MAX: usize = 63;
/// The settings that older nodes do not know.
pub const SINCE_VERSION_5: [&str; 7] =
    [VOLUME_REPLICAS.key, BALANCE_ENABLE, BALANCE_RATE.key, MOVE_RATE.key, RELAY_GRACE.key, DRAIN_LIVE, CPU_MODEL];
pub const AUTO_CREATE_TOPICS: &str = "auto.create.topics.enable";
/// Since cluster version 6.
pub const BACKUP_LOCAL_ALERT: &str = "backup.local.alert";
pub const LOG_LEVEL: &str = "log.level";

const NUMBERS: [&NumberSetting; 14] = [
    &NUM_PARTITIONS,
    &REPLICATION_FACTOR,
    &OFFSETS_RETENTION_MINUTES,
    &SESSION_TIMEOUT_MIN,
    &SESSION_TIMEOUT_MAX,
    &INITIAL_REBALANCE_DELAY,
    &CONSUMER_SESSION_TIMEOUT,
    &CONSUMER_HEARTBEAT_INTERVAL,
    &TRANSACTION_TIMEOUT_MAX,
    &TRANSACTIONAL_ID_EXPIRATION,
    &VOLUME_REPLICAS,
    &BALANCE_RATE,
    &MOVE_RATE,
    &RELAY_GRACE,
];

/// Kafka's names for the same setting in larger units, each with the milliseconds of its unit.
const OTHER_UNITS: [(&str, &str, i64); 3] = [
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
];

/// A setting that the cluster can have.
#[derive(Debug)]
pub struct ClusterSetting {
    pub key: &'static str,
    pub value_type: ValueType,
    pub default: String,
    /// What it does, in whole sentences.
    pub says: &'static str,
    pub(super) accepts: Accepts,
}

#[derive(Debug)]
pub(super) enum Accepts {
    AsTopics(&'static Setting),
    Number(u64, u64),
    Choice(&'static [&'static str]),
    Name,
}

/// Why a change of the cluster's settings is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SettingError {
    #[error("'{key}' is not a setting of the cluster: {}", suggestion.map_or(
        "`muster cluster settings` lists them".to_owned(), |known| format!("did you mean '{known}'?")))]
    Unknown { key: String, suggestion: Option<&'static str> },
    #[error("{key} cannot be '{value}': muster accepts {accepted}")]
    Value { key: String, value: String, accepted: String },
}

/// All settings, beginning with the defaults of topics.
pub fn all() -> impl Iterator<Item = ClusterSetting> {
    let of_topics = topic::effective_settings().map(|(setting, effect)| ClusterSetting {
        key: effect.broker_key,
        value_type: setting.value_type,
        default: setting.default.to_owned(),
        says: effect.says,
        accepts: Accepts::AsTopics(setting),
    });
    let numbers = NUMBERS.map(|number| ClusterSetting {
        key: number.key,
        value_type: ValueType::Int,
        default: number.default.to_string(),
        says: number.says,
        accepts: Accepts::Number(number.min, number.max),
    });
    let auto_create = ClusterSetting {
        key: AUTO_CREATE_TOPICS,
        value_type: ValueType::Boolean,
        default: "true".to_owned(),
        says: "Whether a topic is created when a Kafka client asks for it. Overrides `--kafka-auto-create-topics`.",
        accepts: Accepts::Choice(&["true", "false"]),
    };
    let balance = ClusterSetting {
        key: BALANCE_ENABLE,
        value_type: ValueType::Boolean,
        default: "true".to_owned(),
        says: "Whether replicas and leaders are spread automatically. The default is false in clusters that began with release 0.3 or earlier.",
        accepts: Accepts::Choice(&["true", "false"]),
    };
    let log_level = ClusterSetting {
        key: LOG_LEVEL,
        value_type: ValueType::String,
        default: "info".to_owned(),
        says: "How much every node logs. Overrides the general level in `MUSTER_LOG`.",
        accepts: Accepts::Choice(&["error", "warn", "info", "debug", "trace"]),
    };
    let drain_live = ClusterSetting {
        key: DRAIN_LIVE,
        value_type: ValueType::Boolean,
        default: "true".to_owned(),
        says: "Whether a drain moves guests live. Otherwise it restarts them on other nodes.",
        accepts: Accepts::Choice(&["true", "false"]),
    };
    let cpu_model = ClusterSetting {
        key: CPU_MODEL,
        value_type: ValueType::String,
        default: CPU_MODEL_OF_HOST.to_owned(),
        says: "The processor model of guests that start under KVM, from `qemu-system-x86_64 -cpu help`.",
        accepts: Accepts::Name,
    };
    let local_backups = ClusterSetting {
        key: BACKUP_LOCAL_ALERT,
        value_type: ValueType::Boolean,
        default: "true".to_owned(),
        says: "Whether scheduled backups on a node's own disk raise an alert.",
        accepts: Accepts::Choice(&["true", "false"]),
    };
    of_topics.chain([auto_create]).chain(numbers).chain([drain_live, cpu_model, balance, local_backups, log_level])
}

impl ClusterSetting {
    /// The accepted values in words, to follow "accepts".
    #[must_use]
    pub fn accepted(&self) -> String {
        match self.accepts {
            Accepts::AsTopics(setting) => setting.accepted(),
            Accepts::Number(min, max) => format!("whole numbers from {min} to {max}"),
            Accepts::Choice(choices) => choices.join(" or "),
            Accepts::Name => format!("names of up to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"),
        }
    }

    /// The value as it is stored, if it is accepted. `unit` is more than 1 for a time in minutes or hours.
    fn stored(&self, value: &str, unit: i64) -> Option<String> {
        let value = match unit {
            1 => value.trim().to_owned(),
            _ => value.trim().parse::<i64>().ok()?.checked_mul(unit)?.max(-1).to_string(),
        };
        match self.accepts {
            Accepts::AsTopics(setting) => topic::check_config(setting.key, &value).is_ok().then_some(value),
            Accepts::Number(min, max) => {
                value.parse::<u64>().ok().filter(|number| (min..=max).contains(number)).map(|it| it.to_string())
            }
            Accepts::Choice(choices) => Some(value.to_ascii_lowercase()).filter(|it| choices.contains(&it.as_str())),
            Accepts::Name => Some(value).filter(|name| {
                let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
                is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()) && name != "help"
            }),
        }
    }
}

/// The setting that a name stands for, and the factor by which its values are converted.
///
/// # Errors
/// An unknown name, with the one that was probably meant.
pub fn find(key: &str) -> Result<(ClusterSetting, i64), SettingError> {
    let (name, unit) = OTHER_UNITS.iter().find(|it| it.0 == key).map_or((key, 1), |it| (it.1, it.2));
    all().find(|setting| setting.key == name).map(|setting| (setting, unit)).ok_or_else(|| {
        let of_topics = topic::find(key).ok().and_then(Setting::effect).map(|effect| effect.broker_key);
        let suggestion = of_topics.or_else(|| topic::nearest(key, all().map(|setting| setting.key)));
        SettingError::Unknown { key: key.to_owned(), suggestion }
    })
}

/// The changes as they are proposed; `None` resets a setting. If a time is given in several units, the smallest unit
/// counts, as in Kafka.
///
/// # Errors
/// The first unknown name or refused value.
pub fn checked(
    asked: impl IntoIterator<Item = (String, Option<String>)>,
) -> Result<Vec<(String, Option<String>)>, SettingError> {
    let mut changes = Vec::new();
    for (key, value) in asked {
        let (setting, unit) = find(&key)?;
        let refused = |value| SettingError::Value { key, value, accepted: setting.accepted() };
        let value = value.map(|value| setting.stored(&value, unit).ok_or_else(|| refused(value))).transpose()?;
        changes.push((setting.key, unit, value));
    }
    changes.sort_by_key(|(_, unit, value)| (value.is_none(), *unit));
    let mut by_key = BTreeMap::new();
    for (key, _, value) in changes {
        by_key.entry(key.to_owned()).or_insert(value);
    }
    Ok(by_key.into_iter().collect())
}
