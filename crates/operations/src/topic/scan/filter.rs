//! Which records a search wants, and how much of them it shows.

use bytes::Bytes;
use records::{DecodedRecord, RecordView};
use regex::bytes::{Regex, RegexBuilder};
use rpc::OpError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::Record;

use crate::topic::decoding::json_of;

/// What a header costs in an answer, apart from its name and value.
const HEADER_OVERHEAD_BYTES: usize = 32;
/// The same for a record.
const RECORD_OVERHEAD_BYTES: usize = 192;

pub(crate) struct Filter {
    text: Option<Regex>,
    key: Option<String>,
}

impl Filter {
    /// `text` may be anywhere in a record, in either case. `key` is the whole key.
    pub fn new(text: Option<&str>, key: Option<String>) -> Result<Filter, OpError> {
        // Spelled out, so that the binary needs none of the library's Unicode tables.
        let either_case = |letter: char| {
            let forms = [letter.to_string(), letter.to_lowercase().collect(), letter.to_uppercase().collect()];
            format!("(?:{})", forms.map(|form| regex::escape(&form)).join("|"))
        };
        let pattern = text.map(|text| text.chars().map(either_case).collect::<String>());
        let text = pattern.map(|pattern| RegexBuilder::new(&pattern).unicode(false).build()).transpose();
        Ok(Filter { text: text.map_err(|_| OpError::field("text", "is too long to search for"))?, key })
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_none() && self.key.is_none()
    }

    pub fn matches(&self, record: &Record, decoded: &DecodedRecord) -> bool {
        let [json_key, json_value] = [&decoded.decoded_key, &decoded.decoded_value].map(json_of);
        let is_key = |key: &str| {
            record.key.as_deref() == Some(key.as_bytes())
                || json_key.is_some_and(|json| {
                    json == key || serde_json::from_str::<String>(json).is_ok_and(|text| text == key)
                })
        };
        if !self.key.as_deref().is_none_or(is_key) {
            return false;
        }
        let Some(text) = &self.text else { return true };
        let has = |part: &Option<Bytes>| part.as_ref().is_some_and(|bytes| text.is_match(bytes));
        has(&record.value)
            || has(&record.key)
            || json_key.into_iter().chain(json_value).any(|json| text.is_match(json.as_bytes()))
            || record.headers.iter().any(|(name, value)| text.is_match(name.as_bytes()) || has(value))
    }
}

/// A record that was found.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Match {
    #[serde(flatten)]
    pub record: RecordView,
    /// The size of its whole value.
    pub value_bytes: usize,
    /// Whether only the beginning of its key, value or headers is shown. `topic consume` reads all of it.
    pub truncated: bool,
    /// In a ranked search: how well it fits, by BM25.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<f32>,
    /// About how many bytes it takes in an answer.
    #[serde(skip)]
    pub weight: usize,
}

impl Match {
    pub fn with_decoded(mut self, mut decoded: DecodedRecord, preview_bytes: usize) -> Match {
        for part in [&mut decoded.decoded_key, &mut decoded.decoded_value].into_iter().flatten() {
            if let Some(json) = &mut part.json
                && json.len() > preview_bytes
            {
                *json = String::from_utf8_lossy(&cut(&std::mem::take(json).into(), preview_bytes)).into_owned();
                self.truncated = true;
            }
            self.weight += RECORD_OVERHEAD_BYTES + part.json.as_ref().or(part.problem.as_ref()).map_or(0, String::len);
        }
        self.record.decoded = decoded;
        self
    }

    pub fn new(partition: usize, offset: i64, whole: &Record, preview_bytes: usize) -> Match {
        let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let [key, value] = [&whole.key, &whole.value].map(|part| part.as_ref().map(|it| cut(it, preview_bytes)));
        let mut header_bytes = 0;
        let headers = whole.headers.iter().take_while(|(name, value)| {
            header_bytes += HEADER_OVERHEAD_BYTES + name.len() + length(value);
            header_bytes <= preview_bytes
        });
        let shown = Record { key, value, headers: headers.cloned().collect(), timestamp: whole.timestamp };
        Match {
            record: RecordView::new(partition, offset, &shown),
            value_bytes: length(&whole.value),
            score: None,
            truncated: length(&whole.key).max(length(&whole.value)).max(header_bytes) > preview_bytes,
            weight: RECORD_OVERHEAD_BYTES + length(&shown.key) + length(&shown.value) + header_bytes.min(preview_bytes),
        }
    }
}

/// Cuts between characters, so that the beginning of a text is still text.
fn cut(bytes: &Bytes, length: usize) -> Bytes {
    if bytes.len() <= length {
        return bytes.clone();
    }
    match std::str::from_utf8(&bytes[..length]) {
        Err(error) if error.error_len().is_none() => bytes.slice(..error.valid_up_to()),
        _ => bytes.slice(..length),
    }
}
