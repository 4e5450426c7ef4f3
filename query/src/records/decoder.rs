//! Decodes keys and values by their registered schemas, with the rules of `topic consume`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use datafusion::error::Result;
use query_protocol::{Answer, Question, Topic};
use schemas::{FieldType, Reader};
use serde::{Deserialize, Serialize};
use stream::record::RecordRef;

use crate::node;

/// Binary data can seem to name any number of schemas.
const UNKNOWN_IDS_MAX: usize = 64;
const KEY_HEADER: &str = "__key_schema_id";

struct Schema {
    guid: [u8; 16],
    reader: OnceLock<Option<Box<Reader>>>,
}

/// The schemas that the caller may read.
static REGISTRY: OnceLock<BTreeMap<u32, Schema>> = OnceLock::new();

static SEES_ALL: OnceLock<bool> = OnceLock::new();

pub async fn load_registry() -> Result<()> {
    if REGISTRY.get().is_none() {
        let (Answer::Schemas { readable: all, are_all }, _) = node::ask(Question::Schemas).await? else {
            return node::wrong_answer();
        };
        SEES_ALL.get_or_init(|| are_all);
        REGISTRY
            .get_or_init(|| all.into_iter().map(|(id, guid)| (id, Schema { guid, reader: OnceLock::new() })).collect());
    }
    Ok(())
}

fn registry() -> &'static BTreeMap<u32, Schema> {
    REGISTRY.get_or_init(BTreeMap::new)
}

fn reader(id: u32) -> Option<&'static Reader> {
    let fetch = || {
        let (_, source) = futures::executor::block_on(node::ask(Question::Schema(id))).ok()?;
        Reader::new(&wire::decode(&source).ok()?).ok().map(Box::new)
    };
    registry().get(&id)?.reader.get_or_init(fetch).as_deref()
}

pub(super) fn declared_type(id: u32, selector: &[u8]) -> Option<FieldType> {
    reader(id)?.field_type(selector)
}

/// The facts about the registry on which the decoding of some records rested.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SchemaUse {
    /// Each with whether the registry had it.
    ids: BTreeMap<u32, bool>,
    unknown_guids: BTreeSet<[u8; 16]>,
    has_key_subject: bool,
    has_value_subject: bool,
    /// The latest version of the values' subject, whose fields records of other versions have got.
    #[serde(default)]
    resolved_as: Option<u32>,
}

impl SchemaUse {
    /// Whether this caller may read all schemas that were used.
    pub fn is_readable(&self) -> bool {
        self.ids.iter().all(|(id, was_known)| !was_known || registry().contains_key(id))
    }

    /// Whether the same records would be decoded differently now.
    pub fn is_outdated(&self, topic: &Topic) -> bool {
        (self.has_key_subject, self.has_value_subject) != (topic.has_key_subject, topic.value_schema.is_some())
            || registry()
                .iter()
                .any(|(id, it)| self.ids.get(id) == Some(&false) || self.unknown_guids.contains(&it.guid))
            || self.resolved_as != topic.value_schema
                && self.ids.iter().any(|(id, was_known)| *was_known && Some(*id) != topic.value_schema)
            || SEES_ALL.get() == Some(&true) && !self.is_readable()
    }
}

pub enum Decoded<'a> {
    Plain(&'a [u8]),
    Registered {
        id: u32,
        selector: &'a [u8],
        json: String,
        /// With the fields of the subject's latest version too, if that is another one.
        resolved: Option<schemas::Resolved>,
        is_json: bool,
    },
    /// With the schema's id, unless that is unknown.
    Failed(&'a [u8], Option<u32>),
}

impl Decoded<'_> {
    pub fn text(&self) -> Cow<'_, str> {
        match self {
            Decoded::Plain(bytes) | Decoded::Failed(bytes, _) => as_text(bytes),
            Decoded::Registered { json, .. } => json.into(),
        }
    }

    /// The JSON from which the columns of fields are read.
    pub fn fields(&self) -> Option<&[u8]> {
        match self {
            Decoded::Registered { resolved: Some(resolved), .. } => Some(resolved.json.as_bytes()),
            _ => self.json(),
        }
    }

    /// `None` if it is not even text.
    pub fn json(&self) -> Option<&[u8]> {
        match self {
            Decoded::Plain(bytes) if bytes.is_ascii() => Some(bytes),
            Decoded::Plain(bytes) => Some(std::str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}').as_bytes()),
            Decoded::Registered { json, .. } => Some(json.as_bytes()),
            Decoded::Failed(..) => None,
        }
    }
}

/// Binary data is written as `\x` and hexadecimal digits. So is text that looks like that, so that different keys stay different.
pub fn as_text(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) && !text.starts_with("\\x") => text.into(),
        _ => format!("\\x{}", data_encoding::HEXLOWER.encode(bytes)).into(),
    }
}

#[derive(Default)]
pub struct Decoder {
    pub used: SchemaUse,
}

impl Decoder {
    pub fn new(topic: &Topic) -> Decoder {
        Decoder {
            used: SchemaUse {
                has_key_subject: topic.has_key_subject,
                has_value_subject: topic.value_schema.is_some(),
                resolved_as: topic.value_schema,
                ..SchemaUse::default()
            },
        }
    }

    /// A key whose schema is a string has no quotes.
    pub fn key<'a>(&mut self, record: &RecordRef<'a>) -> Option<Cow<'a, str>> {
        Some(match self.decode(record, record.key?, KEY_HEADER, self.used.has_key_subject) {
            Decoded::Plain(bytes) | Decoded::Failed(bytes, _) => as_text(bytes),
            Decoded::Registered { json, .. } => serde_json::from_str(&json).unwrap_or(json).into(),
        })
    }

    pub fn value<'a>(&mut self, record: &RecordRef<'a>) -> Option<Decoded<'a>> {
        Some(self.decode(record, record.value?, "__value_schema_id", self.used.has_value_subject))
    }

    fn decode<'a>(&mut self, record: &RecordRef<'a>, bytes: &'a [u8], header: &str, has_subject: bool) -> Decoded<'a> {
        let latest = self.used.resolved_as.filter(|_| header != KEY_HEADER);
        let headers = if registry().is_empty() && bytes.starts_with(b"{") {
            Vec::new()
        } else {
            record.headers().unwrap_or_default()
        };
        let header = headers.into_iter().rfind(|(name, _)| name == header).and_then(|(_, value)| value);
        let (id, rest) = match header.unwrap_or(bytes) {
            _ if header.is_none() && bytes.len() == size_of::<i64>() && !has_subject => return Decoded::Plain(bytes),
            [0, a, b, c, d, rest @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]), rest),
            [1, guid @ ..] if header.is_some() => {
                match registry().iter().find_map(|(id, it)| Some((*id, guid.strip_prefix(&it.guid)?))) {
                    Some(found) => found,
                    None => {
                        if self.used.unknown_guids.len() < UNKNOWN_IDS_MAX {
                            self.used.unknown_guids.extend(guid.first_chunk::<16>());
                        }
                        return Decoded::Plain(bytes);
                    }
                }
            }
            _ => return Decoded::Plain(bytes),
        };
        let is_known = registry().contains_key(&id);
        if is_known || self.used.ids.len() < UNKNOWN_IDS_MAX {
            self.used.ids.insert(id, is_known);
        }
        let later = latest.filter(|latest| *latest != id).and_then(reader);
        let decoded = reader(id).and_then(|reader| {
            let data = if header.is_some() { Cow::Owned([rest, bytes].concat()) } else { Cow::Borrowed(rest) };
            Some(Decoded::Registered {
                id,
                selector: reader.selector(rest),
                json: reader.json(&data).ok()?,
                resolved: later
                    .filter(|_| !reader.is_json())
                    .and_then(|later| reader.resolved_json(&data, Some(later)).ok()),
                is_json: reader.is_json(),
            })
        });
        decoded.unwrap_or(Decoded::Failed(bytes, is_known.then_some(id)))
    }
}
