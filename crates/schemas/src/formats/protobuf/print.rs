//! A compiled file as text. Messages keep their order, including those that maps and groups imply: records name their
//! message by its position.

use protox::prost_reflect::prost_types::FieldDescriptorProto;
use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax,
};

use super::options::{assignments, of_field, quoted};
use super::rules::{declared_oneof, type_name};

/// Of imports and fields.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    Declared,
    Sorted,
}

pub(super) fn print(file: &FileDescriptor, order: Order) -> String {
    let proto2 = file.syntax() == Syntax::Proto2;
    let mut out = Printer { text: String::new(), depth: 0, proto2, order };
    out.line(&format!("syntax = \"proto{}\";", if proto2 { 2 } else { 3 }));
    if !file.package_name().is_empty() {
        out.line(&format!("package {};", file.package_name()));
    }
    let raw = file.file_descriptor_proto();
    let mut imports: Vec<_> = raw.dependency.iter().zip(0..).collect();
    if order == Order::Sorted {
        imports.sort();
    }
    for (name, at) in imports {
        let public = if raw.public_dependency.contains(&at) { "public " } else { "" };
        out.line(&format!("import {public}{};", quoted(name)));
    }
    out.options(&file.options());
    out.line("");
    file.messages().for_each(|message| out.message(&message));
    file.enums().for_each(|values| out.enumeration(&values));
    file.extensions().for_each(|extension| out.extension(&extension));
    file.services().for_each(|service| out.service(&service));
    out.text
}

struct Printer {
    text: String,
    depth: usize,
    proto2: bool,
    order: Order,
}

impl Printer {
    fn line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.depth), line, "\n"]);
    }

    fn block(&mut self, head: &str, options: Option<DynamicMessage>, body: impl FnOnce(&mut Printer)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        options.iter().for_each(|options| self.options(options));
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn options(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|option| self.line(&format!("option {option};")));
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(&format!("message {}", message.name()), Some(message.options()), |out| out.members(message));
    }

    fn members(&mut self, message: &MessageDescriptor) {
        let declared = &message.descriptor_proto().field;
        let fields: Vec<_> = match self.order {
            Order::Sorted => message.fields().collect(),
            Order::Declared => declared.iter().filter_map(|raw| message.get_field_by_name(raw.name())).collect(),
        };
        let implied: Vec<_> = fields.iter().filter_map(implied_message).collect();
        let mut nested = message.child_messages();
        for field in &fields {
            let oneof = declared_oneof(field);
            let members: Vec<_> = match oneof {
                Some(_) => fields.iter().filter(|other| other.containing_oneof() == oneof).collect(),
                None => vec![field],
            };
            if members[0] != field {
                continue;
            }
            for own in members.iter().filter_map(|member| implied_message(member)) {
                let earlier = nested.by_ref().take_while(|child| *child != own);
                earlier.filter(|child| !implied.contains(child)).for_each(|child| self.message(&child));
            }
            let print = |out: &mut Printer| {
                members.iter().for_each(|one| out.field(one.field_descriptor_proto(), &one.kind(), &one.options()));
            };
            match oneof {
                Some(oneof) => self.block(&format!("oneof {}", oneof.name()), Some(oneof.options()), print),
                None => print(self),
            }
        }
        nested.filter(|child| !implied.contains(child)).for_each(|child| self.message(&child));
        message.child_enums().for_each(|values| self.enumeration(&values));
        message.child_extensions().for_each(|extension| self.extension(&extension));
        message.extension_ranges().for_each(|range| self.range("extensions", range.start, range.end - 1));
        message.reserved_ranges().for_each(|range| self.range("reserved", range.start, range.end - 1));
        message.reserved_names().for_each(|name| self.line(&format!("reserved {};", quoted(name))));
    }

    fn range(&mut self, keyword: &str, first: impl Into<i64>, last: impl Into<i64>) {
        match (first.into(), last.into()) {
            (first, last) if first == last => self.line(&format!("{keyword} {first};")),
            (first, last) => self.line(&format!("{keyword} {first} to {last};")),
        }
    }

    fn field(&mut self, field: &FieldDescriptorProto, kind: &Kind, options: &DynamicMessage) {
        let label = match field.label() {
            Label::Repeated if kind.as_message().is_some_and(MessageDescriptor::is_map_entry) => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() || (self.proto2 && field.oneof_index.is_none()) => "optional ",
            Label::Optional => "",
        };
        let tail = format!("= {}{}", field.number(), bracketed(&of_field(field, options)));
        match kind.as_message().filter(|_| field.r#type() == Type::Group) {
            Some(group) => {
                self.block(&format!("{label}group {} {tail}", group.name()), Some(group.options()), |out| {
                    out.members(group)
                });
            }
            None => self.line(&format!("{label}{} {} {tail};", type_name(kind), field.name())),
        }
    }

    fn enumeration(&mut self, values: &EnumDescriptor) {
        self.block(&format!("enum {}", values.name()), Some(values.options()), |out| {
            // As declared, because the first is the default.
            for value in
                values.enum_descriptor_proto().value.iter().filter_map(|raw| values.get_value_by_name(raw.name()))
            {
                let options = bracketed(&assignments(&value.options()));
                out.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
            values.reserved_ranges().for_each(|range| out.range("reserved", *range.start(), *range.end()));
            values.reserved_names().for_each(|name| out.line(&format!("reserved {};", quoted(name))));
        });
    }

    fn extension(&mut self, extension: &ExtensionDescriptor) {
        self.block(&format!("extend .{}", extension.containing_message().full_name()), None, |out| {
            out.field(extension.field_descriptor_proto(), &extension.kind(), &extension.options());
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let side = |streams, message: MessageDescriptor| {
            format!("({}.{})", if streams { "stream " } else { "" }, message.full_name())
        };
        self.block(&format!("service {}", service.name()), Some(service.options()), |out| {
            for method in service.methods() {
                let input = side(method.is_client_streaming(), method.input());
                let output = side(method.is_server_streaming(), method.output());
                out.block(&format!("rpc {}{input} returns {output}", method.name()), Some(method.options()), |_| {});
            }
        });
    }
}

fn implied_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    field.kind().as_message().filter(|_| field.is_map() || field.is_group()).cloned()
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}
