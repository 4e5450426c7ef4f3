//! Avro's types as those of columns.

use apache_avro::Schema;

use super::Avro;
use crate::formats::{FieldType, TYPE_DEPTH_MAX};

impl Avro {
    pub(in crate::formats) fn field_type(&self) -> FieldType {
        FieldType::bounded(|depth| self.type_of(&self.root, depth))
    }

    fn type_of(&self, schema: &Schema, depth: usize) -> FieldType {
        match self.definition(schema) {
            Schema::Boolean => FieldType::Boolean,
            Schema::Int | Schema::Long => FieldType::Integer,
            Schema::Float | Schema::Double => FieldType::Double,
            Schema::Decimal(decimal) if decimal.precision.get() <= 38 => {
                FieldType::Decimal { scale: decimal.scale as i8 }
            }
            Schema::Decimal(_) | Schema::BigDecimal => FieldType::Number,
            Schema::Date => FieldType::Date,
            Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => FieldType::Timestamp,
            Schema::Union(union) => {
                let branches = union.variants().iter().filter(|branch| !matches!(branch, Schema::Null));
                FieldType::common(branches.map(|branch| self.type_of(branch, depth)))
            }
            Schema::Array(array) if depth < TYPE_DEPTH_MAX => {
                FieldType::List(Box::new(self.type_of(&array.items, depth + 1)))
            }
            Schema::Record(record) if depth < TYPE_DEPTH_MAX => FieldType::record(
                record.fields.iter().map(|field| (field.name.clone(), self.type_of(&field.schema, depth + 1))),
            ),
            Schema::Array(_) | Schema::Record(_) | Schema::Map(_) | Schema::Duration(_) => FieldType::Json,
            _ => FieldType::Text,
        }
    }
}
