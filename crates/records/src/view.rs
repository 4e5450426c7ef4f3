//! Records as people and programs see them.

use bytes::Bytes;
use data_encoding::BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::Record;

use crate::{Encoding, plain_text};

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
    pub key_encoding: Encoding,
    /// Null if the record has none: in compacted topics it deletes its key.
    pub value: Option<String>,
    /// How `value` is encoded here.
    pub encoding: Encoding,
    pub headers: Vec<HeaderView>,
    /// The record in the `format` that was asked for, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub formatted: Option<String>,
    #[serde(flatten)]
    pub decoded: DecodedRecord,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HeaderView {
    pub name: String,
    pub value: Option<String>,
    /// How `value` is encoded here.
    pub encoding: Encoding,
}

impl RecordView {
    /// The key as people read it: decoded if it has a schema.
    pub fn key_text(&self) -> Option<String> {
        readable(self.key.as_deref(), self.decoded.decoded_key.as_ref())
    }

    pub fn value_text(&self) -> Option<String> {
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

/// A key or value as its registered schema reads it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Decoded {
    pub schema_id: Option<u32>,
    /// `AVRO`, `PROTOBUF` or `JSON`; null if the schema is unknown.
    pub schema_type: Option<String>,
    /// The data as the text of a JSON document, so that large numbers stay exact; null if it cannot be decoded.
    pub json: Option<String>,
    /// Why it cannot be decoded.
    pub problem: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DecodedRecord {
    /// Absent unless the key has a schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decoded_key: Option<Decoded>,
    /// Absent unless the value has a schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decoded_value: Option<Decoded>,
}
