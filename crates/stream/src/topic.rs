//! The rules for topics: names, partition counts, configuration keys.

use base::limits::{
    LARGE_BATCH_BYTES_MAX, RECORD_BATCH_BYTES_MAX, RECORD_TIMESTAMP_AHEAD_MAX, TOPIC_NAME_BYTES_MAX,
    TOPIC_PARTITIONS_MAX,
};
use base::{Millis, Wall};
use bytes::Bytes;

use crate::batch::{self, BatchError, BatchHeader, Compression};
use crate::rewrite;

mod compaction;
mod settings;
mod throttle;
mod tiering;

pub use compaction::{CLEANUP_POLICY, Compaction, allows_deletion};
pub use settings::{
    Effect, Setting, ValueType, caveat, check_config, effective_settings, find, key_of_default, nearest, settings,
};
pub use throttle::{ThrottleSide, is_throttle};
pub use tiering::{DELETE_ON_DISABLE, REMOTE_STORAGE, Tiering, is_for_tiers, is_set, needs_tiers};

/// Why a topic is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TopicError {
    #[error("topic names must not be empty")]
    NameEmpty,
    #[error("a topic cannot be named '.' or '..'")]
    NameDots,
    #[error("the topic name has {bytes} characters: {TOPIC_NAME_BYTES_MAX} is the maximum")]
    NameTooLong { bytes: usize },
    #[error("topic name '{name}' contains '{character}': only ASCII letters, digits, '.', '_' and '-' are allowed")]
    NameCharacter { name: String, character: char },
    #[error(
        "topic name '{name}' collides with the existing topic '{existing}': names may not differ only in '.' and '_'"
    )]
    NameCollision { name: String, existing: String },
    #[error("a topic cannot have {partitions} partitions: 1 to {TOPIC_PARTITIONS_MAX} are possible")]
    Partitions { partitions: i64 },
    #[error("a replication factor of {factor} is not possible: it must be from 1 to {nodes}, the number of nodes")]
    ReplicationFactor { factor: i64, nodes: usize },
    #[error("unknown topic setting '{key}'{}", suggestion.map(|s| format!(": did you mean '{s}'?")).unwrap_or_default())]
    ConfigUnknown { key: String, suggestion: Option<&'static str> },
    #[error(
        "the topic setting {key} cannot be '{value}': muster accepts {accepted}{}",
        settings::units_hint(key, value)
    )]
    ConfigValue { key: String, value: String, accepted: String },
    #[error(
        "{topic} is written by muster: besides throttles and query.*, only {RETENTION_MS} and {RETENTION_BYTES} can be changed"
    )]
    ConfigFixed { topic: String },
}

/// Checks a topic name by Kafka's rules (`org.apache.kafka.common.internals.Topic`).
///
/// # Errors
/// The first rule broken.
pub fn check_name(name: &str) -> Result<(), TopicError> {
    if name.is_empty() {
        return Err(TopicError::NameEmpty);
    }
    if name == "." || name == ".." {
        return Err(TopicError::NameDots);
    }
    if name.len() > TOPIC_NAME_BYTES_MAX {
        return Err(TopicError::NameTooLong { bytes: name.len() });
    }
    match name.chars().find(|c| !(c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))) {
        None => Ok(()),
        Some(character) => Err(TopicError::NameCharacter { name: name.to_owned(), character }),
    }
}

/// Refuses a name that differs from an existing one only in '.' against '_', as Kafka does: in the names of metrics both
/// become the same.
///
/// # Errors
/// Names the topic that it collides with. The name itself existing is no collision.
pub fn check_collision<'a>(name: &str, existing: impl IntoIterator<Item = &'a str>) -> Result<(), TopicError> {
    if !name.contains(['.', '_']) {
        return Ok(());
    }
    let plain = |byte: u8| if byte == b'.' { b'_' } else { byte };
    let same = |other: &str| other.len() == name.len() && other.bytes().map(plain).eq(name.bytes().map(plain));
    match existing.into_iter().find(|other| *other != name && same(other)) {
        None => Ok(()),
        Some(existing) => Err(TopicError::NameCollision { name: name.to_owned(), existing: existing.to_owned() }),
    }
}

/// Checks a partition count; -1 is the default, 1.
///
/// # Errors
/// Not within 1 to [`TOPIC_PARTITIONS_MAX`].
pub fn check_partitions(partitions: i64) -> Result<u32, TopicError> {
    match u32::try_from(partitions) {
        Ok(count) if (1..=TOPIC_PARTITIONS_MAX).contains(&count) => Ok(count),
        _ if partitions == -1 => Ok(1),
        _ => Err(TopicError::Partitions { partitions }),
    }
}

/// Checks a replication factor against the number of nodes; -1 is elastic (`None`).
///
/// # Errors
/// 0, negative, or more than there are nodes.
pub fn check_replication_factor(factor: i64, nodes: usize) -> Result<Option<u16>, TopicError> {
    match u16::try_from(factor) {
        Ok(count) if count >= 1 && usize::from(count) <= nodes => Ok(Some(count)),
        _ if factor == -1 => Ok(None),
        _ => Err(TopicError::ReplicationFactor { factor, nodes }),
    }
}

const COMPRESSION_TYPE: &str = "compression.type";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// Bytes of a partition above which its oldest records are deleted; -1 for no such bound.
pub const RETENTION_BYTES: &str = "retention.bytes";
/// Age after which records are deleted; -1 for never.
pub const RETENTION_MS: &str = "retention.ms";
/// Whether a node keeps the topic's records as Parquet files, for queries.
pub const QUERY_COLUMNS: &str = "query.columns";
/// Whether a node keeps a text index of the topic.
pub const QUERY_INDEX: &str = "query.index";

/// Whether the setting asks for files that speed up queries. Apache Kafka has no such settings.
#[must_use]
pub fn is_for_queries(key: &str) -> bool {
    [QUERY_COLUMNS, QUERY_INDEX].contains(&key)
}
const TIMESTAMP_AFTER: &str = "message.timestamp.after.max.ms";
const TIMESTAMP_BEFORE: &str = "message.timestamp.before.max.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const APPEND_TIME: &str = "LogAppendTime";
const RETENTION_MS_DEFAULT: u64 = 7 * 24 * 3_600_000;
pub const SEGMENT_BYTES: &str = "segment.bytes";
const SEGMENT_MS: &str = "segment.ms";
const SEGMENT_MS_DEFAULT: u64 = 7 * 24 * 3_600_000;

/// What the settings of a topic ask of records that are written to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteRules {
    /// Of a compressed batch.
    pub batch_bytes_max: usize,
    /// With acks=all, a record is on the disks of so many replicas before it is acknowledged.
    pub replicas_min: usize,
    /// The broker's time takes the place of the records' own.
    pub append_time: bool,
    /// How far a record's timestamp may be ahead of the broker's clock.
    pub ahead_max: Millis,
    /// How far it may be behind.
    pub behind_max: Millis,
    /// The topic is compacted: every record needs a key.
    pub keyed: bool,
    /// In which codec batches are stored. `None`: in the producer's.
    pub codec: Option<Compression>,
}

/// What a topic's settings do not allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteRefused {
    #[error("the batch has {bytes} bytes: max.message.bytes of the topic allows {max}")]
    TooLarge { bytes: usize, max: usize },
    #[error(
        "min.insync.replicas of the topic is {min}, and it has {voters} replica(s): lower that setting of the topic or the cluster"
    )]
    TooFewReplicas { min: usize, voters: usize },
}

impl WriteRules {
    /// Of a topic with these settings, which were checked when they were set.
    #[must_use]
    pub fn of(config: &[(String, String)]) -> WriteRules {
        WriteRules {
            batch_bytes_max: number(config, MAX_MESSAGE_BYTES)
                .unwrap_or(RECORD_BATCH_BYTES_MAX)
                .min(LARGE_BATCH_BYTES_MAX),
            replicas_min: replicas_min(config),
            append_time: config.iter().any(|(key, value)| key == TIMESTAMP_TYPE && value.trim() == APPEND_TIME),
            ahead_max: number(config, TIMESTAMP_AFTER).map_or(RECORD_TIMESTAMP_AHEAD_MAX, Millis),
            behind_max: Millis(number(config, TIMESTAMP_BEFORE).unwrap_or(i64::MAX as u64)),
            keyed: compaction::has_policy(config, compaction::COMPACT),
            codec: config.iter().find(|(key, _)| key == COMPRESSION_TYPE).and_then(|(_, value)| codec(value)),
        }
    }

    /// Whether a batch of so many bytes may be written to a partition with so many voters; `None`: they do not matter to whoever
    /// writes it.
    ///
    /// # Errors
    /// Names the setting that does not allow it.
    pub fn check(&self, bytes: usize, voters: Option<usize>) -> Result<(), WriteRefused> {
        if bytes > self.batch_bytes_max {
            return Err(WriteRefused::TooLarge { bytes, max: self.batch_bytes_max });
        }
        match voters {
            Some(voters) if voters < self.replicas_min => {
                Err(WriteRefused::TooFewReplicas { min: self.replicas_min, voters })
            }
            _ => Ok(()),
        }
    }

    /// The batch as it is to be written, of which the least and the greatest timestamp are known.
    ///
    /// # Errors
    /// If a timestamp is not allowed, or the batch is too large in the topic's codec.
    pub fn apply(&self, batch: Bytes, times: (i64, i64), wall: Wall) -> Result<Bytes, BatchError> {
        let batch = self.with_times(batch, times, wall)?;
        let Some(codec) = self.codec else { return Ok(batch) };
        let batch = rewrite::recompressed(batch, codec)?;
        if batch.len() > self.batch_bytes_max {
            return Err(BatchError::TooLarge { bytes: batch.len(), max: self.batch_bytes_max });
        }
        Ok(batch)
    }

    /// The first `max` records of a batch that break a rule, each with its index in the batch (KIP-467).
    #[must_use]
    pub fn refused_records(&self, batch: &Bytes, wall: Wall, max: usize) -> Vec<(i32, BatchError)> {
        let mut refused = Vec::new();
        crate::scan::visit(batch, |index, timestamp, has_key| {
            let checked =
                if self.keyed && !has_key { Err(BatchError::KeyMissing) } else { self.check_time(timestamp, wall) };
            if let Err(error) = checked
                && refused.len() < max
            {
                refused.push((index, error));
            }
        });
        refused
    }

    fn check_time(&self, timestamp: i64, wall: Wall) -> Result<(), BatchError> {
        // A record without a time is not late.
        if self.append_time || timestamp < 0 {
            Ok(())
        } else if timestamp > wall.plus(self.ahead_max).0 {
            Err(BatchError::TimestampAhead { timestamp, max: self.ahead_max })
        } else if timestamp < wall.0.saturating_sub_unsigned(self.behind_max.0) {
            Err(BatchError::TimestampBehind { timestamp, max: self.behind_max })
        } else {
            Ok(())
        }
    }

    fn with_times(&self, batch: Bytes, (least, greatest): (i64, i64), wall: Wall) -> Result<Bytes, BatchError> {
        if self.append_time {
            return batch::with_append_time(&batch, wall);
        }
        self.check_time(greatest, wall)?;
        self.check_time(least, wall)?;
        // As Kafka does: what the header says of the records' times is what they are looked up by.
        let right = BatchHeader::read(&batch)?.max_timestamp == greatest;
        if right { Ok(batch) } else { batch::with_max_timestamp(&batch, greatest) }
    }
}

/// `min.insync.replicas` of a topic with these settings.
#[must_use]
pub fn replicas_min(config: &[(String, String)]) -> usize {
    number(config, MIN_INSYNC_REPLICAS).unwrap_or(1)
}

/// The codec that a value of `compression.type` names.
fn codec(value: &str) -> Option<Compression> {
    match value.trim() {
        "uncompressed" => Some(Compression::None),
        "gzip" => Some(Compression::Gzip),
        "snappy" => Some(Compression::Snappy),
        "lz4" => Some(Compression::Lz4),
        "zstd" => Some(Compression::Zstd),
        _ => None,
    }
}

/// Which records the settings of a topic keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// Records are deleted when they are older than this. `None`: never.
    pub ms: Option<u64>,
    /// The oldest records of a partition are deleted while at least so many bytes remain. `None`: never.
    pub bytes: Option<u64>,
    /// Records are deleted together with others that are younger by at most this.
    pub segment_ms: u64,
    /// Records are deleted together with so many bytes of others. `None`: as many as the node puts into a file.
    pub segment_bytes: Option<u64>,
}

impl Retention {
    /// Of a topic with these settings, which were checked when they were set.
    #[must_use]
    pub fn of(config: &[(String, String)]) -> Retention {
        // -1 is no number here: for ever.
        let bound = |key, default: Option<u64>| match number::<i64>(config, key) {
            _ if !allows_deletion(config) => None,
            None => default,
            Some(bound) => u64::try_from(bound).ok(),
        };
        Retention {
            ms: bound(RETENTION_MS, Some(RETENTION_MS_DEFAULT)),
            bytes: bound(RETENTION_BYTES, None),
            segment_ms: number(config, SEGMENT_MS).unwrap_or(SEGMENT_MS_DEFAULT),
            segment_bytes: number(config, SEGMENT_BYTES),
        }
    }
}

/// Whether older releases do not do what the setting asks for: such a topic has to wait for cluster version 3.
#[must_use]
pub fn is_new(key: &str, value: &str) -> bool {
    let exceeds = |most| value.trim().parse().is_ok_and(|number: usize| number > most);
    [RETENTION_BYTES, RETENTION_MS].contains(&key) && value.trim() != "-1"
        || key == COMPRESSION_TYPE && codec(value).is_some()
        || key == MAX_MESSAGE_BYTES && exceeds(RECORD_BATCH_BYTES_MAX)
        || key == MIN_INSYNC_REPLICAS && exceeds(2)
        || key == UNCLEAN_ELECTION && value.trim().eq_ignore_ascii_case("true")
        || value.trim() == APPEND_TIME
        || key == CLEANUP_POLICY && value.trim() != compaction::DELETE
}

fn number<T: std::str::FromStr>(config: &[(String, String)], wanted: &str) -> Option<T> {
    config.iter().find(|(key, _)| key == wanted).and_then(|(_, value)| value.trim().parse().ok())
}
