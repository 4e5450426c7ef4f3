//! Protobuf data in its standard JSON form, with the field names of the schema.

use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};

use super::Protobuf;
use crate::formats::DataError;

impl Protobuf {
    pub(in crate::formats) fn json(&self, mut data: &[u8]) -> Result<String, DataError> {
        let descriptor = self.message(&mut data).ok_or(DataError::NoSuchMessage)?;
        let message = DynamicMessage::decode(descriptor, data)?;
        check_message(&message)?;
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        let mut json = Vec::new();
        message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)?;
        Ok(String::from_utf8(json).expect("JSON is text"))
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
