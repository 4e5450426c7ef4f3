//! Records as a program's input, and its output as records.

use bytes::Bytes;
use compute::job::Each;
use data_encoding::BASE64;
use records::RecordView;
use serde::Deserialize;
use serde_json::value::RawValue;
use stream::Record;

use crate::limits::{EACH_OUTPUT_BYTES_MAX, EACH_RESULT_BYTES_MAX, EACH_RESULTS_MAX};

/// Why a program's output is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum OutputError {
    #[error("the program wrote more than {} MiB or {EACH_RESULTS_MAX} lines", EACH_OUTPUT_BYTES_MAX >> 20)]
    TooMuch,
    #[error("a result has more than {EACH_RESULT_BYTES_MAX} bytes")]
    TooLarge,
    #[error("a result is larger than max.message.bytes of the output topic")]
    TooLargeForTopic,
    #[error("a result is not a JSON object with `value`: {0}")]
    Json(#[from] serde_json::Error),
    #[error("a result is not in base64: {0}")]
    Base64(#[from] data_encoding::DecodeError),
    #[error("a result has no key, which the compacted output topic needs")]
    NoKey,
    #[error("the guest agent gave an invalid answer")]
    Agent,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Text,
    Base64,
}

/// A result has the fields of an input, so that a filter can pass lines on unchanged.
#[derive(Deserialize)]
struct JsonResult<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(default)]
    key_encoding: Encoding,
    value: &'a RawValue,
    #[serde(default)]
    encoding: Encoding,
    #[serde(default)]
    headers: Vec<JsonHeader<'a>>,
}

#[derive(Deserialize)]
struct JsonHeader<'a> {
    name: String,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(default)]
    encoding: Encoding,
}

/// A string gives its content, and other JSON its own text.
fn decode(json: Option<&RawValue>, encoding: Encoding) -> Result<Option<Bytes>, OutputError> {
    let text: String = match json.map(RawValue::get) {
        None | Some("null") => return Ok(None),
        Some(string) if string.starts_with('"') => serde_json::from_str(string)?,
        Some(other) => other.to_owned(),
    };
    Ok(Some(match encoding {
        Encoding::Text => text.into(),
        Encoding::Base64 => BASE64.decode(text.as_bytes())?.into(),
    }))
}

pub(super) fn input(each: &Each, partition: u32, records: &[(i64, Record)]) -> Vec<u8> {
    let mut input = Vec::new();
    for (offset, record) in records {
        if each.json {
            serde_json::to_writer(&mut input, &RecordView::new(partition as usize, *offset, record))
                .expect("a record is JSON");
        } else {
            input.extend_from_slice(record.value.as_deref().unwrap_or_default());
        }
        input.push(b'\n');
    }
    input
}

/// One record for each line that is not empty. `default` has the key and the time of results that name none.
pub(super) fn results(json: bool, output: &Bytes, default: &Record) -> Result<Vec<Record>, OutputError> {
    let mut results = Vec::new();
    let mut bytes = 0;
    for line in output.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let mut record = Record { value: Some(output.slice_ref(line)), ..default.clone() };
        if json {
            let result: JsonResult<'_> = serde_json::from_slice(line)?;
            record.key = decode(result.key, result.key_encoding)?.or(record.key);
            record.value = decode(Some(result.value), result.encoding)?;
            for header in result.headers {
                record.headers.push((header.name, decode(header.value, header.encoding)?));
            }
        }
        if record.size() > EACH_RESULT_BYTES_MAX {
            return Err(OutputError::TooLarge);
        }
        // A large key is repeated in each result.
        bytes += record.size();
        if results.len() == EACH_RESULTS_MAX || bytes > 2 * EACH_OUTPUT_BYTES_MAX {
            return Err(OutputError::TooMuch);
        }
        results.push(record);
    }
    Ok(results)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(json: bool, output: &str) -> Result<Vec<Record>, OutputError> {
        results(json, &output.to_owned().into(), &Record::default())
    }

    #[test]
    fn json_input_passed_on_unchanged_is_the_same_record() {
        let each = Each { topic: "t".into(), output: None, dead_letters: None, batch: 1, json: true };
        for value in [None, Some(Bytes::from_static(b"\xff\0\n")), Some("two\nlines".into()), Some("null".into())] {
            let record = Record { key: value.clone(), headers: vec![("h".into(), value.clone())], value, timestamp: 0 };
            let line = String::from_utf8(input(&each, 0, &[(7, record.clone())])).unwrap();
            assert_eq!(parsed(true, &line).unwrap(), [record]);
        }
    }

    #[test]
    fn a_json_value_keeps_its_digits() {
        let results = parsed(true, r#"{"value": {"n": 18446744073709551617}}"#).unwrap();
        assert_eq!(results[0].value, Some(r#"{"n": 18446744073709551617}"#.into()));
    }

    #[test]
    fn bad_output_is_refused() {
        assert!(matches!(parsed(true, r#"{"total": 1}"#), Err(OutputError::Json(_))));
        assert!(matches!(parsed(false, &"y\n".repeat(EACH_RESULTS_MAX + 1)), Err(OutputError::TooMuch)));
        assert!(matches!(parsed(false, &"y".repeat(EACH_RESULT_BYTES_MAX)), Err(OutputError::TooLarge)));
    }
}
