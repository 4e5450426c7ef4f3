//! Topic settings: their names, types and defaults, the values that muster accepts, and what it does with them.

use base::limits::{LARGE_BATCH_BYTES_MAX, TOPIC_SETTING_BYTES_MAX};

use super::compaction::{CLEANUP_POLICY, COMPACT, DELETE, DELETE_RETENTION_MS, DIRTY_RATIO, LAG_MAX_MS, LAG_MIN_MS};
use super::throttle::{self, ThrottleSide};
use super::tiering::{COPY_DISABLE, DELETE_ON_DISABLE, LOCAL_BYTES, LOCAL_MS, REMOTE_STORAGE};
use super::{
    APPEND_TIME, COMPRESSION_TYPE, MAX_MESSAGE_BYTES, MIN_INSYNC_REPLICAS, QUERY_COLUMNS, QUERY_INDEX, RETENTION_BYTES,
    RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS, TIMESTAMP_AFTER, TIMESTAMP_BEFORE, TIMESTAMP_TYPE, TopicError,
    UNCLEAN_ELECTION,
};
use crate::limits::THROTTLED_REPLICAS_BYTES_MAX;

/// What Kafka calls the type of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    Boolean,
    String,
    Int,
    Long,
    Double,
    List,
}

/// The values that muster accepts.
#[derive(Clone, Copy, Debug)]
enum Accepts {
    /// A whole number from the first to the second.
    Number(i64, i64),
    /// A fraction from 0 to 1.
    Fraction,
    Boolean,
    /// One of these.
    Choice(&'static [&'static str]),
    /// One or more of these, with commas between them.
    ListOf(&'static [&'static str]),
    /// Throttled replicas.
    Replicas,
    Text,
}

use Accepts::{Boolean, Choice, Fraction, ListOf, Number, Replicas, Text};
use ValueType::{Double, Int, List, Long};

/// A setting that topics can have.
#[derive(Debug)]
pub struct Setting {
    pub key: &'static str,
    accepts: Accepts,
    pub value_type: ValueType,
    /// What applies if the topic does not say.
    pub default: &'static str,
}

const fn setting(key: &'static str, accepts: Accepts, value_type: ValueType, default: &'static str) -> Setting {
    Setting { key, accepts, value_type, default }
}

/// Kafka's topic settings (`TopicConfig`, 4.0) and muster's own, with the accepted values. Values that ask for something muster
/// does not do are refused rather than ignored. Those that only tune
/// Kafka's internals are accepted and have no effect.
const SETTINGS: &[Setting] = &[
    setting(CLEANUP_POLICY, ListOf(&[DELETE, COMPACT]), List, DELETE),
    setting("compression.gzip.level", Number(-1, 9), Int, "-1"),
    setting("compression.lz4.level", Number(1, 17), Int, "9"),
    setting(
        COMPRESSION_TYPE,
        Choice(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        ValueType::String,
        "producer",
    ),
    setting("compression.zstd.level", Number(-131_072, 22), Int, "3"),
    setting(DELETE_RETENTION_MS, Number(0, i64::MAX), Long, "86400000"),
    setting("errors.deadletterqueue.group.enable", Choice(&["false", "true"]), ValueType::Boolean, "false"),
    setting("file.delete.delay.ms", Number(0, i64::MAX), Long, "60000"),
    setting("flush.messages", Number(1, i64::MAX), Long, "9223372036854775807"),
    setting("flush.ms", Number(0, i64::MAX), Long, "9223372036854775807"),
    setting(ThrottleSide::Follower.replicas_key(), Replicas, List, ""),
    setting("index.interval.bytes", Number(0, i32::MAX as i64), Int, "4096"),
    setting(ThrottleSide::Leader.replicas_key(), Replicas, List, ""),
    setting(LAG_MAX_MS, Number(1, i64::MAX), Long, "9223372036854775807"),
    setting(LOCAL_BYTES, Number(-2, i64::MAX), Long, "-2"),
    setting(LOCAL_MS, Number(-2, i64::MAX), Long, "-2"),
    setting(MAX_MESSAGE_BYTES, Number(0, i32::MAX as i64), Int, "1048588"),
    setting("message.downconversion.enable", Boolean, ValueType::Boolean, "true"),
    setting("message.format.version", Text, ValueType::String, "3.0-IV1"),
    setting(TIMESTAMP_AFTER, Number(0, i64::MAX), Long, "3600000"),
    setting(TIMESTAMP_BEFORE, Number(0, i64::MAX), Long, "9223372036854775807"),
    setting("message.timestamp.difference.max.ms", Number(i64::MAX, i64::MAX), Long, "9223372036854775807"),
    setting(TIMESTAMP_TYPE, Choice(&["CreateTime", APPEND_TIME]), ValueType::String, "CreateTime"),
    setting(DIRTY_RATIO, Fraction, Double, "0.5"),
    setting(LAG_MIN_MS, Number(0, i64::MAX), Long, "0"),
    setting(MIN_INSYNC_REPLICAS, Number(1, i32::MAX as i64), Int, "1"),
    setting("preallocate", Boolean, ValueType::Boolean, "false"),
    setting(QUERY_COLUMNS, Boolean, ValueType::Boolean, "false"),
    setting(QUERY_INDEX, Boolean, ValueType::Boolean, "false"),
    setting(COPY_DISABLE, Boolean, ValueType::Boolean, "false"),
    setting(DELETE_ON_DISABLE, Boolean, ValueType::Boolean, "false"),
    setting(REMOTE_STORAGE, Boolean, ValueType::Boolean, "false"),
    setting(RETENTION_BYTES, Number(-1, i64::MAX), Long, "-1"),
    setting(RETENTION_MS, Number(-1, i64::MAX), Long, "604800000"),
    setting(SEGMENT_BYTES, Number(14, i32::MAX as i64), Int, "67108864"),
    setting("segment.index.bytes", Number(4, i32::MAX as i64), Int, "10485760"),
    setting("segment.jitter.ms", Number(0, i64::MAX), Long, "0"),
    setting(SEGMENT_MS, Number(1, i64::MAX), Long, "604800000"),
    // A permission to lose records, which Raft never uses.
    setting(UNCLEAN_ELECTION, Boolean, ValueType::Boolean, "false"),
];

/// What muster does with a setting that changes something.
#[derive(Debug)]
pub struct Effect {
    key: &'static str,
    /// What Kafka calls the setting of brokers that is the default of this one.
    pub broker_key: &'static str,
    /// In a sentence.
    pub says: &'static str,
}

const fn effect(key: &'static str, broker_key: &'static str, says: &'static str) -> Effect {
    Effect { key, broker_key, says }
}

const EFFECTS: &[Effect] = &[
    effect(RETENTION_MS, "log.retention.ms", "Older records are deleted; -1 keeps them for ever."),
    effect(
        RETENTION_BYTES,
        "log.retention.bytes",
        "The oldest records of a partition are deleted while at least this much remains; -1 means no bound.",
    ),
    effect(
        SEGMENT_MS,
        "log.roll.ms",
        "Records are deleted together with others that are up to this much younger. Compaction waits until new records \
         are this old, or amount to `segment.bytes`.",
    ),
    effect(
        SEGMENT_BYTES,
        "log.segment.bytes",
        "Records are deleted together with up to this much of others. Values below 4 MiB may count as 4 MiB, and those above 64 MiB as \
         64 MiB.",
    ),
    effect(
        CLEANUP_POLICY,
        "log.cleanup.policy",
        "`delete` applies `retention.ms` and `retention.bytes`. `compact` keeps the last record of each key.",
    ),
    effect(
        DIRTY_RATIO,
        "log.cleaner.min.cleanable.ratio",
        "A partition is compacted when this share of its bytes is new.",
    ),
    effect(LAG_MIN_MS, "log.cleaner.min.compaction.lag.ms", "Younger records are not compacted."),
    effect(
        LAG_MAX_MS,
        "log.cleaner.max.compaction.lag.ms",
        "A partition is compacted when a new record is this old, however few there are.",
    ),
    effect(
        DELETE_RETENTION_MS,
        "log.cleaner.delete.retention.ms",
        "How long a tombstone stays after compaction has removed the older records of its key.",
    ),
    effect(
        MAX_MESSAGE_BYTES,
        "message.max.bytes",
        "The largest record batch, as compressed. Values above 16 MiB count as 16 MiB.",
    ),
    effect(
        COMPRESSION_TYPE,
        "compression.type",
        "Batches in another codec are recompressed, unless they have more than 16 MiB uncompressed.",
    ),
    effect(
        MIN_INSYNC_REPLICAS,
        "min.insync.replicas",
        "With `acks=all`, so many replicas have a record before it is acknowledged. A majority has it in any case.",
    ),
    effect(TIMESTAMP_TYPE, "log.message.timestamp.type", "With `LogAppendTime`, records get the time of the broker."),
    effect(
        TIMESTAMP_BEFORE,
        "log.message.timestamp.before.max.ms",
        "How far a record's timestamp may be behind the broker's clock.",
    ),
    effect(
        TIMESTAMP_AFTER,
        "log.message.timestamp.after.max.ms",
        "How far a record's timestamp may be ahead of the broker's clock.",
    ),
];

impl Accepts {
    /// As in Kafka, spaces around a value and the case of booleans do not matter.
    fn accepts(&self, value: &str) -> bool {
        let bytes_max = if matches!(self, Replicas) { THROTTLED_REPLICAS_BYTES_MAX } else { TOPIC_SETTING_BYTES_MAX };
        if value.len() > bytes_max {
            return false;
        }
        let value = value.trim();
        match self {
            Number(low, high) => value.parse::<i64>().is_ok_and(|number| (*low..=*high).contains(&number)),
            Fraction => value.parse::<f64>().is_ok_and(|number| (0.0..=1.0).contains(&number)),
            Boolean => ["true", "false"].iter().any(|known| known.eq_ignore_ascii_case(value)),
            Choice(choices) => choices.contains(&value),
            ListOf(choices) => value.split(',').all(|one| choices.contains(&one.trim())),
            Replicas => throttle::is_valid(value),
            Text => true,
        }
    }
}

impl Setting {
    /// The accepted values in words, to follow "accepts".
    #[must_use]
    pub fn accepted(&self) -> String {
        match self.accepts {
            Number(low, high) if low == high => format!("only {low}"),
            Number(low, i64::MAX) => format!("whole numbers from {low}"),
            Number(low, high) => format!("whole numbers from {low} to {high}"),
            Fraction => "numbers from 0 to 1".to_owned(),
            Boolean => "true or false".to_owned(),
            Choice(choices) => format!("only {}", choices.join(" or ")),
            ListOf(choices) => format!("one or more of {}, separated by commas", choices.join(" and ")),
            Replicas => format!("`*`, or up to {THROTTLED_REPLICAS_BYTES_MAX} bytes of `PARTITION:BROKER,...`"),
            Text => format!("text of up to {TOPIC_SETTING_BYTES_MAX} bytes"),
        }
    }

    /// What muster does with it; `None`: it changes nothing about the records.
    #[must_use]
    pub fn effect(&self) -> Option<&'static Effect> {
        EFFECTS.iter().find(|effect| effect.key == self.key)
    }
}

/// All topic settings, by name.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter()
}

/// Those that change something, the most important ones first.
pub fn effective_settings() -> impl Iterator<Item = (&'static Setting, &'static Effect)> {
    EFFECTS.iter().filter_map(|effect| Some((find(effect.key).ok()?, effect)))
}

/// The end of the error about a value that seems to have a unit. Kafka's protocol takes none.
pub(super) fn units_hint(key: &str, value: &str) -> &'static str {
    match key.rsplit('.').next().filter(|_| value.ends_with(char::is_alphabetic)) {
        Some("ms") => ", and in its own commands the units s, m, h, d and w",
        Some("bytes") => ", and in its own commands the units K, M, G and T",
        _ => "",
    }
}

/// The topic setting for which a broker setting is the default.
#[must_use]
pub fn key_of_default(broker_key: &str) -> Option<&'static str> {
    EFFECTS.iter().find(|effect| effect.broker_key == broker_key).map(|effect| effect.key)
}

/// If muster accepts a value but does not do what Kafka would: how it differs, in words that follow the setting's name.
#[must_use]
pub fn caveat(key: &str, value: &str) -> Option<&'static str> {
    let number = value.trim().parse::<usize>().unwrap_or(0);
    Some(match key {
        MAX_MESSAGE_BYTES if number > LARGE_BATCH_BYTES_MAX => "counts as 16 MiB, which is the maximum",
        SEGMENT_BYTES if number > 64 << 20 => "counts as 64 MiB, which is the maximum",
        SEGMENT_BYTES if number < 4 << 20 => "counts as 4 MiB for deletion, which is the minimum",
        _ if throttle::is_throttle(key)
            || super::is_for_queries(key)
            || super::is_for_tiers(key)
            || find(key).ok()?.effect().is_some() =>
        {
            return None;
        }
        UNCLEAN_ELECTION => "has no effect: only a replica with every acknowledged record can lead",
        _ if key.starts_with("flush.") => "has no effect: every write is synced before it is acknowledged",
        _ if key.starts_with("compression.") => "has no effect: set the level in the producer",
        _ => "has no effect: it is only stored, for Kafka's tools",
    })
}

/// The setting of that name.
///
/// # Errors
/// An unknown name, with the nearest known one.
pub fn find(key: &str) -> Result<&'static Setting, TopicError> {
    let unknown =
        || TopicError::ConfigUnknown { key: key.to_owned(), suggestion: nearest(key, settings().map(|it| it.key)) };
    SETTINGS.iter().find(|setting| setting.key == key).ok_or_else(unknown)
}

/// Checks one topic setting.
///
/// # Errors
/// An unknown key, with the nearest known one; a value that the key does not accept, with those that it does.
pub fn check_config(key: &str, value: &str) -> Result<(), TopicError> {
    let setting = find(key)?;
    if setting.accepts.accepts(value) {
        return Ok(());
    }
    Err(TopicError::ConfigValue { key: key.to_owned(), value: value.to_owned(), accepted: setting.accepted() })
}

/// The known key nearest to `key`, if it is near enough to be a slip of the pen.
pub fn nearest(key: &str, known: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    // Keys beyond every known one's length are not worth comparing, whoever sends them.
    if key.len() > 64 {
        return None;
    }
    let key = key.to_ascii_lowercase().replace(['_', '-'], ".");
    let scored = known.map(|known| (strsim::levenshtein(&key, known), known));
    scored.min().filter(|(distance, known)| *distance <= known.len() / 3).map(|(_, known)| known)
}
