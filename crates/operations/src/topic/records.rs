//! Records as people and programs see them.

use bytes::Bytes;
use data_encoding::BASE64;
use engine::PartitionBatches;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::record::decode_batch;
use stream::{BatchError, BatchHeader, Record};

use super::decoding::{Decoded, DecodedRecord};
use crate::kv::{Encoding, plain_text};

/// A record of a topic.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RecordView {
    pub partition: usize,
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Null if the record has none.
    pub key: Option<String>,
    /// How `key` is encoded here.
    pub(crate) key_encoding: Encoding,
    /// Null if the record has none: in compacted topics it deletes its key.
    pub value: Option<String>,
    /// How `value` is encoded here.
    pub(crate) encoding: Encoding,
    pub(crate) headers: Vec<HeaderView>,
    /// The record in the `format` that was asked for, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub formatted: Option<String>,
    #[serde(flatten)]
    pub(crate) decoded: DecodedRecord,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct HeaderView {
    pub name: String,
    pub value: Option<String>,
    /// How `value` is encoded here.
    pub encoding: Encoding,
}

impl RecordView {
    /// The key as people read it: decoded if it has a schema.
    pub(crate) fn key_text(&self) -> Option<String> {
        readable(self.key.as_deref(), self.decoded.decoded_key.as_ref())
    }

    pub(crate) fn value_text(&self) -> Option<String> {
        readable(self.value.as_deref(), self.decoded.decoded_value.as_ref())
    }

    pub fn new(partition: usize, offset: i64, record: &Record) -> RecordView {
        let (key, key_encoding) = shown(record.key.as_ref());
        let (value, encoding) = shown(record.value.as_ref());
        let header = |(name, value): &(String, Option<Bytes>)| {
            let (value, encoding) = shown(value.as_ref());
            HeaderView { name: name.clone(), value, encoding }
        };
        let headers = record.headers.iter().map(header).collect();
        RecordView {
            partition,
            offset,
            timestamp_ms: record.timestamp,
            key,
            key_encoding,
            value,
            encoding,
            headers,
            formatted: None,
            decoded: DecodedRecord::default(),
        }
    }
}

fn readable(stored: Option<&str>, decoded: Option<&Decoded>) -> Option<String> {
    Some(match decoded {
        Some(Decoded { json: Some(json), .. }) => json.clone(),
        Some(Decoded { problem: Some(problem), .. }) => format!("({}) {}", rpc::human::one_line(problem), stored?),
        _ => stored?.to_owned(),
    })
}

fn shown(bytes: Option<&Bytes>) -> (Option<String>, Encoding) {
    match bytes.map(|bytes| plain_text(bytes).ok_or(bytes)) {
        None => (None, Encoding::Text),
        Some(Ok(text)) => (Some(text.to_owned()), Encoding::Text),
        Some(Err(bytes)) => (Some(BASE64.encode(bytes)), Encoding::Base64),
    }
}

/// The records of one batch of `read` with their offsets: none if it ends a transaction or belongs to an aborted one.
///
/// # Errors
/// The batch is damaged, or too large once uncompressed.
pub fn visible_records(
    read: &PartitionBatches,
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Vec<(i64, Record)>, BatchError> {
    let hidden = header.is_control() || read.aborted.iter().flatten().any(|aborted| aborted.includes(header));
    if hidden { Ok(Vec::new()) } else { decode_batch(batch) }
}

/// Which partition a record goes to: as Java's producer chooses it, so that records of a key stay together whoever writes them.
#[must_use]
pub fn partition_of(key: &[u8], partitions: usize) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % u32::try_from(partitions.max(1)).unwrap_or(u32::MAX)
}

/// Murmur2 with Kafka's seed (`org.apache.kafka.common.utils.Utils`).
fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let (words, rest) = bytes.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ (mixed ^ (mixed >> 24)).wrapping_mul(M);
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0_u32, |last, byte| last << 8 | u32::from(*byte));
        hash = (hash ^ last).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of Kafka's own test of its hash (`UtilsTest.testMurmur2`).
    #[test]
    fn keys_go_where_kafkas_producer_sends_them() {
        for (key, hash) in [("21", -973_932_308), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
        assert!((0..100_u32).all(|key| partition_of(&key.to_be_bytes(), 7) < 7));
    }
}
