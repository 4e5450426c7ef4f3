//! Which changes keep Protobuf data readable. Beyond the wire format, the package and the names of messages must stay:
//! deserializers find their classes by them.

use protox::prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use crate::formats::assumed::Assumed;
use crate::formats::error::{Incompatibility, Mismatch};

pub(super) fn compare(writer: &FileDescriptor, reader: &FileDescriptor) -> Result<(), Incompatibility> {
    if writer.package_name() != reader.package_name() {
        return Err(Incompatibility::Packages {
            writer: writer.package_name().into(),
            reader: reader.package_name().into(),
        });
    }
    let assumed = Assumed::default();
    let own = |message: &MessageDescriptor| message.parent_file() == *writer && !message.is_map_entry();
    writer.parent_pool().all_messages().filter(own).try_for_each(|written| {
        let read = reader.parent_pool().get_message_by_name(written.full_name());
        message(&written, &read.ok_or_else(|| Mismatch::MessageRemoved.at(written.full_name()))?, &assumed)
    })
}

fn message(
    writer: &MessageDescriptor,
    reader: &MessageDescriptor,
    assumed: &Assumed<[String; 2]>,
) -> Result<(), Incompatibility> {
    assumed.once([writer, reader].map(|message| message.full_name().to_owned()), || {
        for written in writer.fields() {
            match reader.get_field(written.number()) {
                Some(read) => field(&written, &read, assumed)?,
                None if is_required(&written) => return fails(&written, Mismatch::RequiredFieldRemoved),
                None if declared_oneof(&written).is_some_and(|own| keeps_part_of(reader, &own)) => {
                    return fails(&written, Mismatch::OneofFieldRemoved);
                }
                None => {}
            }
        }
        for read in reader.fields().filter(is_required) {
            if !writer.get_field(read.number()).is_some_and(|written| is_required(&written)) {
                return fails(&read, Mismatch::RequiredFieldAdded);
            }
        }
        for oneof in reader.oneofs() {
            let mut written = oneof.fields().filter_map(|read| writer.get_field(read.number()));
            let first = written.next().and_then(|first| first.containing_oneof());
            if let Some(other) = written.find(|other| first.is_none() || other.containing_oneof() != first) {
                return fails(&other, Mismatch::MovedIntoOneof);
            }
        }
        Ok(())
    })
}

/// Whether the reader has the oneof's name or one of its fields. A oneof can only be dropped as a whole.
fn keeps_part_of(reader: &MessageDescriptor, oneof: &OneofDescriptor) -> bool {
    reader.oneofs().any(|kept| kept.name() == oneof.name())
        || oneof.fields().any(|field| reader.get_field(field.number()).is_some())
}

fn field(
    writer: &FieldDescriptor,
    reader: &FieldDescriptor,
    assumed: &Assumed<[String; 2]>,
) -> Result<(), Incompatibility> {
    let (written, read) = (writer.kind(), reader.kind());
    if let (Kind::Message(from), Kind::Message(to)) = (&written, &read)
        && (from.full_name() == to.full_name() || (writer.is_map() && reader.is_map()))
        && writer.is_group() == reader.is_group()
    {
        return message(from, to, assumed);
    }
    match encoding(&written).filter(|same| Some(same) == encoding(&read).as_ref()) {
        None => fails(reader, Mismatch::Types { writer: type_name(&written), reader: type_name(&read) }),
        // Repeated numbers may be packed.
        Some(kind) if kind != Kind::Bytes && writer.is_list() != reader.is_list() => {
            fails(reader, Mismatch::Cardinality)
        }
        Some(_) => Ok(()),
    }
}

/// One scalar type for all that are encoded alike.
fn encoding(kind: &Kind) -> Option<Kind> {
    Some(match kind {
        Kind::Message(_) => return None,
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    })
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn fails(field: &FieldDescriptor, mismatch: Mismatch) -> Result<(), Incompatibility> {
    Err(mismatch.at(field.full_name()))
}

/// Not the one that `optional` implies in proto3.
pub(super) fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// As a `.proto` file writes it.
pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(entry) if entry.is_map_entry() => {
            let [key, value] =
                [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|part| type_name(&part.kind()));
            format!("map<{key}, {value}>")
        }
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(values) => format!(".{}", values.full_name()),
        scalar => format!("{scalar:?}"),
    }
}
