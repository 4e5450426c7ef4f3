//! Finds the registered schema of a record's key and value, and has them decoded.
//!
//! Confluent's serializers put a zero byte and the schema's id before the data, or name the schema in a header. Plain
//! numbers can begin the same way, so data of their size, and unknown ids, count only if the topic has a subject.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::schemas::Store;
use ports::Ports;
use records::{Decoded, DecodedRecord, plain_text};
use rpc::Call;
use stream::record::Record;

/// How many records of each partition are decoded at once. All partitions of a call hold their results at the same time.
pub(crate) fn decoded_at_once(partitions: usize) -> usize {
    (2_000 / partitions.max(1)).clamp(1, 500)
}

pub(crate) fn json_of(decoded: &Option<Decoded>) -> Option<&str> {
    decoded.as_ref()?.json.as_deref()
}

/// Returns one result for each of the topic's `records`.
pub(crate) async fn decode(call: &Call<Ports>, topic: &str, records: &[(i64, Record)]) -> Vec<DecodedRecord> {
    let store = call.context.core.metadata().schemas.clone();
    if store.schemas.is_empty() {
        return vec![DecodedRecord::default(); records.len()];
    }
    let mut finder = Finder { call, store: &store, topic, allowed: BTreeMap::new(), items: Vec::new() };
    let find = |(_, record): &(i64, Record)| DecodedRecord {
        decoded_key: record.key.as_ref().and_then(|key| finder.find(record, "key", key)),
        decoded_value: record.value.as_ref().and_then(|value| finder.find(record, "value", value)),
    };
    let mut all: Vec<_> = records.iter().map(find).collect();
    let items = finder.items;
    if items.is_empty() {
        return all;
    }
    let outcomes = call.context.decoder.decode(store, items).await;
    let parts = all.iter_mut().flat_map(|it| [&mut it.decoded_key, &mut it.decoded_value]).flatten();
    for (part, outcome) in parts.filter(|part| part.problem.is_none()).zip(outcomes) {
        match outcome {
            Ok(json) => part.json = Some(json),
            Err(reason) => {
                part.problem = Some(format!("schema {} cannot decode it: {reason}", part.schema_id.unwrap_or(0)))
            }
        }
    }
    all
}

struct Finder<'a> {
    call: &'a Call<Ports>,
    store: &'a Store,
    topic: &'a str,
    /// Whether the caller may read a schema, by id.
    allowed: BTreeMap<u32, bool>,
    /// One for each result of [`Finder::find`] that has no problem.
    items: Vec<(u32, Bytes)>,
}

impl Finder<'_> {
    fn find(&mut self, record: &Record, part: &str, bytes: &Bytes) -> Option<Decoded> {
        let is_id = |name: &str| name.strip_prefix("__").and_then(|it| it.strip_suffix("_schema_id")) == Some(part);
        let header = record.headers.iter().rfind(|(name, _)| is_id(name)).and_then(|(_, value)| value.as_ref());
        let framed = header.map_or_else(|| bytes.clone(), |header| [&header[..], bytes].concat().into());
        let (schema_id, data_at) = match framed[..] {
            [0, a, b, c, d, ..] => (Some(u32::from_be_bytes([a, b, c, d])), 5),
            [1, ref guid @ ..] if header.is_some() => {
                (self.store.schemas.iter().find(|(_, it)| guid.starts_with(&it.digest.0[..16])).map(|(id, _)| *id), 17)
            }
            _ => (None, 0),
        };
        let has_subject = || self.store.subjects.contains_key(&format!("{}-{part}", self.topic));
        if header.is_none() && bytes.len() == size_of::<i64>() && !has_subject() {
            return None;
        }
        let refused = |problem| Some(Decoded { schema_id, problem: Some(problem), ..Decoded::default() });
        let Some((id, schema)) = schema_id.and_then(|id| Some((id, self.store.schemas.get(&id)?))) else {
            if plain_text(bytes).is_some() || !has_subject() {
                return None;
            }
            return refused(
                schema_id.map_or("it names no registered schema".to_owned(), |id| {
                    format!("the registry has no schema {id}")
                }),
            );
        };
        let sees = |subject| self.call.principal.sees(subject);
        let is_allowed = || sees("") || self.store.versions().any(|(subject, _, it)| it.id == id && sees(subject));
        if !*self.allowed.entry(id).or_insert_with(is_allowed) {
            return refused(format!("schema {id} is in no subject that you may read"));
        }
        self.items.push((id, framed.slice(data_at..)));
        Some(Decoded { schema_id, schema_type: Some(schema.format.name().to_owned()), ..Decoded::default() })
    }
}
