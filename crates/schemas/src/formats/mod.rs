//! The three schema languages: whether a schema is valid, which texts mean the same, and what can read what.
//!
//! Nothing here bounds its own stack, memory or time: a node runs it in a [worker](crate::worker).

mod assumed;
mod avro;
mod error;
mod field_type;
mod json;
mod protobuf;

use bytes::Bytes;
use metadata::schemas::{Digest, Format};
use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use self::error::{Incompatibility, InvalidSchema};
pub use self::field_type::{FieldType, TYPE_DEPTH_MAX};
use crate::limits::{SCHEMA_MESSAGE_CHARS_MAX, SCHEMA_MESSAGES_MAX};

/// A schema with everything that it refers to.
#[derive(Clone, Debug, Encode, Decode)]
pub struct Source {
    #[n(0)]
    pub format: Format,
    #[n(1)]
    pub text: String,
    /// Names and texts, each after those that it refers to.
    #[n(2)]
    pub imports: Vec<(String, String)>,
}

impl Source {
    /// The registered schema with this id.
    #[must_use]
    pub fn of(store: &metadata::schemas::Store, id: u32) -> Option<Source> {
        let schema = store.schemas.get(&id)?;
        crate::api::candidate::source(store, schema.format, &schema.text, &schema.references).ok()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.imports.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
    }
}

/// A schema to parse, and to compare with earlier versions.
#[derive(Clone, Debug, Encode, Decode)]
pub struct Check {
    #[n(0)]
    pub new: Source,
    /// With their version numbers.
    #[n(1)]
    pub earlier: Vec<(u32, Source)>,
    /// The new schema must read their data.
    #[n(2)]
    pub backward: bool,
    /// They must read the new schema's data.
    #[n(3)]
    pub forward: bool,
}

/// What is known of a valid schema. The fields are those of [`metadata::schemas::Schema`].
#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Checked {
    #[n(0)]
    pub text: String,
    #[cbor(n(1), with = "wire::blob")]
    pub descriptor: Bytes,
    #[n(2)]
    pub canonical: Digest,
    #[n(3)]
    pub normalized: Digest,
    /// The first one for each earlier version and direction.
    #[n(4)]
    pub incompatibilities: Vec<String>,
}

/// A parsed schema of one language.
trait Language: Sized {
    fn parse(source: &Source) -> Result<Self, InvalidSchema>;
    /// The forms in which it is stored and recognized; `source` is what it was parsed from.
    fn describe(&self, source: &Source) -> Checked;
    /// Whether it reads all that `writer` can write; otherwise where and why not.
    fn reads(&self, writer: &Self) -> Result<(), Incompatibility>;
}

impl Check {
    /// Runs the check on this thread, without limits.
    ///
    /// # Errors
    /// Why the schema is invalid, as the text that a worker sends to its node.
    pub fn run(&self) -> Result<Checked, String> {
        match self.new.format {
            Format::Avro => self.run_in::<avro::Avro>(),
            Format::Json => self.run_in::<json::JsonSchema>(),
            Format::Protobuf => self.run_in::<protobuf::Protobuf>(),
        }
        .map_err(|error| shortened(&error.to_string()))
    }

    fn run_in<L: Language>(&self) -> Result<Checked, InvalidSchema> {
        let new = L::parse(&self.new)?;
        let mut found = Vec::new();
        for (version, source) in &self.earlier {
            if source.format != self.new.format {
                found.push(format!("version {version} has another schema type, {}", source.format.name()));
                continue;
            }
            let old = L::parse(source)
                .map_err(|error| InvalidSchema::EarlierVersion { version: *version, error: Box::new(error) })?;
            if self.backward
                && let Err(reason) = new.reads(&old)
            {
                found.push(format!("the new schema cannot read data of version {version}: {reason}"));
            }
            if self.forward
                && let Err(reason) = old.reads(&new)
            {
                found.push(format!("version {version} cannot read data of the new schema: {reason}"));
            }
        }
        let incompatibilities = found.iter().take(SCHEMA_MESSAGES_MAX).map(|text| shortened(text)).collect();
        Ok(Checked { incompatibilities, ..new.describe(&self.new) })
    }
}

/// Turns the data of one schema into JSON. Like a check, it bounds neither stack, memory nor time.
pub struct Reader(ReaderOf);

enum ReaderOf {
    Avro(Box<avro::Avro>),
    Json(String),
    Protobuf(protobuf::Protobuf),
}

/// Why data does not fit its schema.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("its schema cannot be used: {0}")]
    Schema(String),
    #[error("it ends too early")]
    Truncated,
    #[error("{0} bytes are left over at its end")]
    TrailingBytes(usize),
    #[error("it names a message that its schema does not have")]
    NoSuchMessage,
    #[error("it has a field {number}, which {message} does not have")]
    UnknownField { message: String, number: u32 },
    #[error("as JSON it is larger than {} MiB", crate::limits::DECODED_BYTES_MAX >> 20)]
    TooLarge,
    #[error(transparent)]
    Avro(#[from] apache_avro::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Protobuf(#[from] prost_reflect::prost::DecodeError),
}

/// A record as a reader with a later schema sees it.
pub struct Resolved {
    pub json: String,
    /// That schema has a field without a default that the record lacks, so Avro's own readers would fail.
    pub lacks_field: bool,
}

impl Reader {
    /// # Errors
    /// If the schema is not valid.
    pub fn new(source: &Source) -> Result<Reader, DataError> {
        let reader = match source.format {
            Format::Avro => avro::Avro::for_data(source).map(|avro| ReaderOf::Avro(Box::new(avro))),
            Format::Json => Ok(ReaderOf::Json(source.text.clone())),
            Format::Protobuf => protobuf::Protobuf::parse(source).map(ReaderOf::Protobuf),
        };
        reader.map(Reader).map_err(|error| DataError::Schema(error.to_string()))
    }

    /// Whether the data is JSON itself, and so may have more fields than the schema.
    #[must_use]
    pub fn is_json(&self) -> bool {
        matches!(self.0, ReaderOf::Json(_))
    }

    /// The beginning of `data` that chooses among the schema's types. Only Protobuf has one.
    #[must_use]
    pub fn selector<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        match &self.0 {
            ReaderOf::Protobuf(protobuf) => protobuf.message_indexes(data),
            _ => &[],
        }
    }

    /// The type of data with this [`selector`](Self::selector).
    #[must_use]
    pub fn field_type(&self, selector: &[u8]) -> Option<FieldType> {
        match &self.0 {
            ReaderOf::Avro(avro) => Some(avro.field_type()),
            ReaderOf::Json(text) => Some(FieldType::of_json_schema(&parse_json(text).ok()?)),
            ReaderOf::Protobuf(protobuf) => protobuf.field_type(selector),
        }
    }

    /// `data` is what follows the schema's id in a record.
    ///
    /// # Errors
    /// Unless the schema accounts for all of the data.
    pub fn json(&self, data: &[u8]) -> Result<String, DataError> {
        Ok(self.resolved_json(data, None)?.json)
    }

    /// The same, with the fields that a reader with a `later` schema sees added: renamed ones, and new ones with their defaults.
    ///
    /// # Errors
    /// Unless the schema accounts for all of the data.
    pub fn resolved_json(&self, data: &[u8], later: Option<&Reader>) -> Result<Resolved, DataError> {
        let whole = |json| Resolved { json, lacks_field: false };
        let resolved = match (&self.0, later.map(|later| &later.0)) {
            (ReaderOf::Avro(avro), Some(ReaderOf::Avro(later))) => avro.json(data, Some(later))?,
            (ReaderOf::Avro(avro), _) => avro.json(data, None)?,
            (ReaderOf::Json(_), _) => whole(
                serde_json::from_slice::<serde_json::Value>(data).map(|_| minified(&String::from_utf8_lossy(data)))?,
            ),
            (ReaderOf::Protobuf(protobuf), Some(ReaderOf::Protobuf(later))) => whole(protobuf.json(data, Some(later))?),
            (ReaderOf::Protobuf(protobuf), _) => whole(protobuf.json(data, None)?),
        };
        if resolved.json.len() > crate::limits::DECODED_BYTES_MAX { Err(DataError::TooLarge) } else { Ok(resolved) }
    }
}

pub(crate) fn digest(bytes: impl AsRef<[u8]>) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// Messages quote their input, which can be long.
pub(crate) fn shortened(message: &str) -> String {
    match message.char_indices().nth(SCHEMA_MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &message[..end]),
        None => message.to_owned(),
    }
}

fn parse_json(text: &str) -> Result<serde_json::Value, InvalidSchema> {
    serde_json::from_str(text).map_err(InvalidSchema::Json)
}

/// Valid JSON without white space. Unlike parsing and printing, this keeps the order of keys and all digits of numbers.
fn minified(json: &str) -> String {
    let (mut quoted, mut escaped) = (false, false);
    let kept = json.chars().filter(|&c| {
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        quoted || !c.is_ascii_whitespace()
    });
    kept.collect()
}
