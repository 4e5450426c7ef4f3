//! Protobuf data in its standard JSON form, with the field names of the schema.

use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};

use super::Protobuf;
use crate::formats::DataError;

impl Protobuf {
    /// With a `later` schema, messages also get its fields, which go by their numbers.
    pub(in crate::formats) fn json(&self, mut data: &[u8], later: Option<&Protobuf>) -> Result<String, DataError> {
        let descriptor = self.message(&mut data).ok_or(DataError::NoSuchMessage)?;
        let message = DynamicMessage::decode(descriptor.clone(), data)?;
        check_message(&message)?;
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        // The later schema may have changed in a way that cannot read this message.
        let resolved = later.and_then(|later| DynamicMessage::decode(later.counterpart(self, &descriptor)?, data).ok());
        if let Some(resolved) = resolved {
            let mut json = resolved.serialize_with_options(serde_json::value::Serializer, &options)?;
            complete(&mut json, message.serialize_with_options(serde_json::value::Serializer, &options)?);
            return Ok(json.to_string());
        }
        let mut json = Vec::new();
        message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)?;
        Ok(String::from_utf8(json).expect("JSON is text"))
    }

    /// This schema's version of a message of an `earlier` one. A schema's only message may have been renamed.
    fn counterpart(&self, earlier: &Protobuf, message: &MessageDescriptor) -> Option<MessageDescriptor> {
        let are_single = [self, earlier].iter().all(|schema| schema.file.messages().len() == 1)
            && message.parent_message().is_none();
        self.file
            .parent_pool()
            .get_message_by_name(message.full_name())
            .or_else(|| self.file.messages().next().filter(|_| are_single))
    }

    pub(in crate::formats) fn field_type(&self, mut data: &[u8]) -> Option<crate::FieldType> {
        let message = self.message(&mut data)?;
        Some(crate::FieldType::bounded(|depth| super::field_type::of_message(&message, depth)))
    }

    pub(in crate::formats) fn message_indexes<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        let mut rest = data;
        self.message(&mut rest).map_or(&[], |_| &data[..data.len() - rest.len()])
    }

    /// Confluent's serializers name the message by its indexes in the file, after their count. No index means the first one.
    fn message(&self, data: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next = || usize::try_from(decode_varint(data).ok().filter(|zigzag| zigzag % 2 == 0)? / 2).ok();
        let count = next()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { next()? })?;
        for _ in 1..count {
            let child = message.child_messages().nth(next()?)?;
            message = child;
        }
        Some(message)
    }
}

/// Adds the fields that a message was written with and that have since been renamed or removed.
fn complete(resolved: &mut serde_json::Value, written: serde_json::Value) {
    use serde_json::Value::{Array, Object};
    match (resolved, written) {
        (Object(fields), Object(written)) => {
            for (name, value) in written {
                match fields.get_mut(&name) {
                    Some(field) => complete(field, value),
                    None => drop(fields.insert(name, value)),
                }
            }
        }
        (Array(items), Array(written)) => {
            items.iter_mut().zip(written).for_each(|(item, written)| complete(item, written))
        }
        _ => {}
    }
}

/// JSON would drop unknown fields without a word.
fn check_message(message: &DynamicMessage) -> Result<(), DataError> {
    if let Some(field) = message.unknown_fields().next() {
        return Err(DataError::UnknownField {
            message: message.descriptor().full_name().to_owned(),
            number: field.number(),
        });
    }
    message.fields().try_for_each(|(_, value)| check_value(value))
}

fn check_value(value: &Value) -> Result<(), DataError> {
    match value {
        Value::Message(message) => check_message(message),
        Value::List(items) => items.iter().try_for_each(check_value),
        Value::Map(entries) => entries.values().try_for_each(check_value),
        _ => Ok(()),
    }
}
