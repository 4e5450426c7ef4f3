//! The type of a schema's data, as a table sees it.

use serde::{Deserialize, Serialize};

/// Deeper levels are [`FieldType::Json`]. This also ends a schema that contains itself.
pub const TYPE_DEPTH_MAX: usize = 6;

/// Describes the JSON of [`Reader::json`](super::Reader::json). Every type also allows null.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FieldType {
    Boolean,
    /// Signed, with 64 bits.
    Integer,
    Double,
    /// Of up to 38 digits.
    Decimal {
        scale: i8,
    },
    Text,
    Date,
    Timestamp,
    /// Any value: a map, a union, or anything else without fixed fields.
    Json,
    List(Box<FieldType>),
    Record(Vec<(String, FieldType)>),
}

impl FieldType {
    /// Parquet has no records without fields.
    pub fn record(fields: impl IntoIterator<Item = (String, FieldType)>) -> FieldType {
        let fields: Vec<_> = fields.into_iter().collect();
        if fields.is_empty() { FieldType::Json } else { FieldType::Record(fields) }
    }

    /// The type that all alternatives have, or else [`FieldType::Json`].
    pub(super) fn common(mut alternatives: impl Iterator<Item = FieldType>) -> FieldType {
        let first = alternatives.next().unwrap_or(FieldType::Json);
        if alternatives.all(|other| other == first) { first } else { FieldType::Json }
    }
}
