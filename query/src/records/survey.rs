//! Finds the fields of a topic from some of its records: those of their schemas, and those of their plain JSON.

use std::collections::BTreeSet;

use jiter::Jiter;
use query_protocol::limits::QUERY_FIELDS_MAX;
use schemas::FieldType;
use serde::{Deserialize, Serialize};

use super::connect;
use super::decoder::{Decoded, declared_type};
use super::shape::Shape;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    plain: Shape,
    nested_fields: usize,
    /// The ids of schemas, each with the selector of a type.
    declared: BTreeSet<(u32, Vec<u8>)>,
    /// The fields of [Kafka Connect's schemas](connect).
    #[serde(default)]
    connected: Vec<(String, FieldType)>,
}

impl Survey {
    pub fn observe(&mut self, value: &Decoded<'_>) {
        if let Decoded::Registered { id, selector, is_json, .. } = value {
            self.declared.insert((*id, selector.to_vec()));
            if !is_json {
                return;
            }
        }
        if let Some(json) = value.json().filter(|json| json.trim_ascii_start().starts_with(b"{") && is_valid(json)) {
            let _ = self.plain.observe(&mut lenient(json), 0, &mut self.nested_fields);
            self.add_connected(connect::fields(json).unwrap_or_default());
        }
    }

    pub fn add(&mut self, other: &Survey) {
        self.plain.add(&other.plain, 0, &mut self.nested_fields);
        self.declared.extend(other.declared.iter().cloned());
        self.add_connected(other.connected.clone());
    }

    fn add_connected(&mut self, fields: Vec<(String, FieldType)>) {
        if self.connected.iter().map(|(_, it)| it.count()).sum::<usize>() < QUERY_FIELDS_MAX {
            complete(&mut self.connected, fields.into_iter().take(QUERY_FIELDS_MAX).collect());
        }
    }

    /// Whether records may be those of Kafka Connect.
    pub fn has_envelopes(&self) -> bool {
        connect::OWN_FIELDS.iter().all(|field| !self.plain.lacks(field))
    }

    pub fn is_overfull(&self) -> bool {
        self.plain.is_overfull
    }

    /// Whether the field is null in all records that were seen.
    pub fn lacks(&self, field: &str) -> bool {
        self.plain.lacks(field)
            && self.declared_fields(None).iter().chain(&self.connected).all(|(name, _)| name != field)
    }

    /// The `latest` schema of the topic decides on order and types, then the others from the newest, then the plain JSON.
    pub fn fields(&self, latest: Option<u32>) -> Vec<(String, FieldType)> {
        let mut fields = self.declared_fields(latest);
        complete(&mut fields, self.plain.field_types());
        complete(&mut fields, self.connected.clone());
        fields
    }

    fn declared_fields(&self, latest: Option<u32>) -> Vec<(String, FieldType)> {
        // In Protobuf, this selects the first message.
        let usual_selector = self.declared.last().map_or(&[0][..], |(_, selector)| selector);
        let seen = self.declared.iter().rev().map(|(id, selector)| (*id, &selector[..]));
        let mut fields = Vec::new();
        for (id, selector) in latest.map(|id| (id, usual_selector)).into_iter().chain(seen) {
            if let Some(FieldType::Record(more)) = declared_type(id, selector) {
                complete(&mut fields, more);
            }
        }
        fields
    }
}

/// A parser that also takes `NaN` and `Infinity`, which Python writes.
pub fn lenient(json: &[u8]) -> Jiter<'_> {
    Jiter::new(json).with_allow_inf_nan()
}

/// Whether JSON begins with such a value.
pub(super) fn is_not_finite(json: &[u8]) -> bool {
    matches!(json, [b'N' | b'I', ..] | [b'-', b'I', ..])
}

pub fn is_valid(json: &[u8]) -> bool {
    let mut json = lenient(json);
    json.next_skip().is_ok() && json.finish().is_ok()
}

fn complete(fields: &mut Vec<(String, FieldType)>, more: Vec<(String, FieldType)>) {
    for (name, new) in more {
        match fields.iter_mut().find(|(known, _)| *known == name) {
            Some((_, known)) => complete_type(known, new),
            None => fields.push((name, new)),
        }
    }
}

fn complete_type(known: &mut FieldType, new: FieldType) {
    match (known, new) {
        (FieldType::Record(fields), FieldType::Record(more)) => complete(fields, more),
        (known @ FieldType::Unknown, new) => *known = new,
        (FieldType::List(item), FieldType::List(new)) => complete_type(item, *new),
        _ => {}
    }
}
