//! Protobuf's types as those of columns.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::formats::{FieldType, TYPE_DEPTH_MAX};

pub(super) fn of_message(message: &MessageDescriptor, depth: usize) -> FieldType {
    // The well-known types have JSON forms of their own.
    match message.full_name().strip_prefix("google.protobuf.") {
        Some("Timestamp") => FieldType::Timestamp,
        Some(name) if name.ends_with("Value") => {
            message.get_field_by_name("value").map_or(FieldType::Json, |field| of_field(&field, depth))
        }
        None if depth < TYPE_DEPTH_MAX => {
            FieldType::record(message.fields().map(|field| (field.name().to_owned(), of_field(&field, depth + 1))))
        }
        _ => FieldType::Json,
    }
}

fn of_field(field: &FieldDescriptor, depth: usize) -> FieldType {
    let item = match field.kind() {
        _ if field.is_map() => return FieldType::Json,
        Kind::Bool => FieldType::Boolean,
        Kind::Double | Kind::Float => FieldType::Double,
        Kind::Uint64 | Kind::Fixed64 => FieldType::Decimal { scale: 0 },
        Kind::String | Kind::Bytes | Kind::Enum(_) => FieldType::Text,
        Kind::Message(message) => of_message(&message, depth),
        _ => FieldType::Integer,
    };
    if field.is_list() { FieldType::List(Box::new(item)) } else { item }
}
