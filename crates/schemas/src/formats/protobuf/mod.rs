//! Protobuf, compiled by `protox`. Some serializers send the text of a `.proto` file, others its `FileDescriptorProto` in
//! base64, and each wants its own form back. Both are reduced to one printed text, so that they get the same id.

mod data;
mod field_type;
mod imports;
mod options;
mod print;
mod rules;

use protox::Compiler;
use protox::prost::Message;
use protox::prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage};

use self::imports::{Imports, ROOT, serialized};
use self::print::{Order, print};
use super::error::{Incompatibility, InvalidSchema};
use super::{Checked, Language, Source, digest};

pub(super) struct Protobuf {
    file: FileDescriptor,
    text: String,
}

impl Language for Protobuf {
    fn parse(source: &Source) -> Result<Protobuf, InvalidSchema> {
        let file = compile(source.clone())?;
        if serialized(&source.text).is_none() {
            return Ok(Protobuf { file, text: source.text.clone() });
        }
        // A descriptor can say what no text can, and later checks read the text.
        let text = print(&file, Order::Declared);
        Ok(Protobuf { file: compile(Source { text: text.clone(), ..source.clone() })?, text })
    }

    fn describe(&self, _: &Source) -> Checked {
        // Through a dynamic message, because the generated type drops custom options.
        let kind = self.file.file_descriptor_proto().descriptor();
        let mut descriptor = DynamicMessage::decode(kind, &self.file.encode_to_vec()[..]).expect("it was just encoded");
        descriptor.clear_field_by_name("source_code_info");
        Checked {
            text: self.text.clone(),
            descriptor: descriptor.encode_to_vec().into(),
            canonical: digest(print(&self.file, Order::Declared)),
            normalized: digest(print(&self.file, Order::Sorted)),
            incompatibilities: Vec::new(),
        }
    }

    fn reads(&self, writer: &Protobuf) -> Result<(), Incompatibility> {
        rules::compare(&writer.file, &self.file)
    }
}

fn compile(source: Source) -> Result<FileDescriptor, InvalidSchema> {
    let mut compiler = Compiler::with_file_resolver(Imports(source));
    compiler.open_file(ROOT).map_err(InvalidSchema::Protobuf)?;
    Ok(compiler.descriptor_pool().get_file_by_name(ROOT).expect("it was just compiled"))
}
