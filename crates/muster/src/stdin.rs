//! Standard input in place of a value that is given as `-`.
//!
//! Data, such as the value of a key, arrives byte for byte. Lines, tokens and URLs are text, and arrive the same however an
//! editor has saved them.

use std::io::{self, BufRead, ErrorKind, Read};

use base::ErrorCode;
use base::limits::{KV_VALUE_BYTES_MAX, LARGE_BATCH_BYTES_MAX};
use data_encoding::BASE64;
use rpc::{OpError, Spec, human};
use serde_json::Value;
use textfiles::files;

/// Size of a token, a password or a URL.
const WORD_BYTES_MAX: u64 = 64 << 10;
/// Fields that share the `encoding` of the value, by operation.
const ENCODED_ALIKE: [(&str, &str); 2] = [("kv.cas", "expect"), ("topic.produce", "key")];

/// Reads the operation's field for standard input, if that field is `-`.
pub(crate) fn fill(spec: &Spec, mut input: Value, stdin: impl BufRead) -> Result<Value, OpError> {
    let Some(field) = spec.stdin.filter(|field| input[*field] == "-") else { return Ok(input) };
    if !spec.fields().any(|(name, _)| name == "encoding") {
        input[field] = first_line(stdin)?.trim().into();
        return Ok(input);
    }
    let bytes = data(spec, field, stdin)?;
    let by_line = input["lines"] == true;
    let in_base64 = input["encoding"] == "base64";
    let bytes = if by_line { with_plain_line_ends(bytes)? } else { bytes };
    input[field] = match records::plain_text(&bytes) {
        // The program `base64` wraps its output.
        Some(text) if in_base64 && !by_line => text.trim_start_matches('\u{feff}').split_whitespace().collect(),
        Some(text) => text.to_owned(),
        None => {
            for (_, other) in ENCODED_ALIKE.iter().filter(|(operation, _)| *operation == spec.name && !in_base64) {
                if let Some(Value::String(text)) = input.get_mut(other) {
                    *text = BASE64.encode(text.as_bytes());
                }
            }
            input["encoding"] = "base64".into();
            if by_line { lines(&bytes).map(|line| BASE64.encode(line) + "\n").collect() } else { BASE64.encode(&bytes) }
        }
    }
    .into();
    Ok(input)
}

/// The first line that is not blank. It does not wait for the end of the input, so the line can be pasted into a terminal.
pub(crate) fn first_line(stdin: impl BufRead) -> Result<String, OpError> {
    let mut stdin = stdin.take(WORD_BYTES_MAX + 1);
    let mut bytes = Vec::new();
    loop {
        let ended = stdin.read_until(b'\n', &mut bytes).map_err(unreadable)? == 0;
        if stdin.limit() == 0 {
            let limit = human::bytes(WORD_BYTES_MAX as usize);
            return Err(unreadable(io::Error::other(format!("its first line is larger than {limit}"))));
        }
        let text = files::text(&bytes).map_err(unreadable)?;
        match text.split(['\n', '\r']).find(|line| !line.trim().is_empty()) {
            Some(line) => return Ok(line.to_owned()),
            None if ended => return Err(empty()),
            None => {}
        }
    }
}

/// A password, without the last line end. It can have several lines, as the key of a service account does.
pub(crate) fn password(stdin: impl Read) -> Result<String, OpError> {
    let text = files::read_at_most(stdin, WORD_BYTES_MAX).and_then(|bytes| files::text(&bytes)).map_err(unreadable)?;
    Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.is_empty()).ok_or_else(empty)
}

fn empty() -> OpError {
    OpError::invalid_argument("standard input is empty").hint("check the file or command that provides it")
}

fn unreadable(error: io::Error) -> OpError {
    OpError::invalid_argument(format!("cannot read standard input: {error}"))
}

/// Reads half as much again as the operation can take, which leaves room for base64. The node knows the exact limit.
fn data(spec: &Spec, field: &str, stdin: impl Read) -> Result<Vec<u8>, OpError> {
    let limit = if spec.name == "topic.produce" { LARGE_BATCH_BYTES_MAX } else { KV_VALUE_BYTES_MAX };
    let too_large = |what: &str, limit| {
        let message = format!("standard input is larger than {}, the limit for {what}", human::bytes(limit));
        OpError::new(ErrorCode::TooLarge, message)
    };
    files::read_at_most(stdin, limit as u64 / 2 * 3).map_err(|error| match (error.kind(), spec.name) {
        (ErrorKind::FileTooLarge, "topic.produce") => {
            too_large("one write to any topic", limit).hint("write it in parts, or use a Kafka producer such as kcat")
        }
        (ErrorKind::FileTooLarge, "secret.put") => too_large("a secret", metadata::limits::SECRET_BYTES_MAX),
        (ErrorKind::FileTooLarge, _) => operations::value_too_large(field, "more than 1.5 MiB"),
        _ => unreadable(error),
    })
}

/// Lines that end in LF or CRLF, without a byte order mark. UTF-16 becomes UTF-8, and all other bytes stay as they are.
fn with_plain_line_ends(bytes: Vec<u8>) -> Result<Vec<u8>, OpError> {
    let mut bytes = match &bytes[..] {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0xff, 0, 1..=0xff, 0, ..] | [0, 1..=0xff, 0, 1..=0xff, ..] => {
            files::text(&bytes).map_err(unreadable)?.into_bytes()
        }
        _ => bytes,
    };
    // Among lines that end in LF, a lone CR is content, such as a progress bar in a log.
    if !bytes.contains(&b'\n') {
        for byte in bytes.iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
    }
    // Files that were joined each begin with a mark.
    let with_ends = bytes.split_inclusive(|byte| *byte == b'\n');
    Ok(with_ends.map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).collect::<Vec<_>>().concat())
}

/// Splits as [`str::lines`] does.
fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let with_ends = bytes.split_inclusive(|byte| *byte == b'\n');
    with_ends.map(|line| line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line))
}

#[cfg(test)]
mod tests;
