//! The type of a schema's data, as a table sees it.

use serde::{Deserialize, Serialize};

/// Deeper levels are [`FieldType::Json`]. This also ends a schema that contains itself.
pub const TYPE_DEPTH_MAX: usize = 6;

/// A schema with more types than this gets fewer levels. One that contains itself many times would have millions.
const TYPES_MAX: usize = 2_000;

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
    /// Text that is a number, and is compared as one: a union of numeric types, or a decimal without a bound.
    Number,
    Date,
    Timestamp,
    /// Any value: a map, a union, or anything else without fixed fields.
    Json,
    /// Of a field in which only null was seen. No schema has it.
    Unknown,
    List(Box<FieldType>),
    Record(Vec<(String, FieldType)>),
}

impl FieldType {
    /// Parquet has no records without fields.
    pub fn record(fields: impl IntoIterator<Item = (String, FieldType)>) -> FieldType {
        let fields: Vec<_> = fields.into_iter().collect();
        if fields.is_empty() { FieldType::Json } else { FieldType::Record(fields) }
    }

    /// Calls `from_depth` with ever more levels left, while the result is of bounded size.
    pub(super) fn bounded(from_depth: impl Fn(usize) -> FieldType) -> FieldType {
        let deeper = (0..TYPE_DEPTH_MAX - 1).rev().map(&from_depth).take_while(|it| it.count() <= TYPES_MAX);
        deeper.last().unwrap_or_else(|| from_depth(TYPE_DEPTH_MAX - 1))
    }

    /// The number of types in it, with itself.
    #[must_use]
    pub fn count(&self) -> usize {
        1 + match self {
            FieldType::List(item) => item.count(),
            FieldType::Record(fields) => fields.iter().map(|(_, it)| it.count()).sum(),
            _ => 0,
        }
    }

    /// The type that all alternatives have, or else [`FieldType::Number`] or [`FieldType::Json`].
    pub(super) fn common(alternatives: impl Iterator<Item = FieldType>) -> FieldType {
        let is_number =
            |it: &FieldType| matches!(it, Self::Integer | Self::Double | Self::Decimal { .. } | Self::Number);
        let either = |one, other| match one {
            _ if one == other => one,
            _ if is_number(&one) && is_number(&other) => FieldType::Number,
            _ => FieldType::Json,
        };
        alternatives.reduce(either).unwrap_or(FieldType::Json)
    }
}
