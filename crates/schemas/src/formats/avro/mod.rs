//! Avro. `apache-avro` parses schemas and decides about primitive types, enums and fixed types. Its check does not follow
//! named types or their aliases, so records and unions are walked here (specification, "Schema Resolution").

mod canonical;
mod data;
mod field_type;

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::schema::{EnumSchema, FixedSchema, RecordSchema, SchemaKind};
use apache_avro::schema_compatibility::{Compatibility, SchemaCompatibility};
use serde_json::json;

use self::canonical::{Form, HAS_DEFAULT, rewritten};
use super::assumed::{Assumed, any_of};
use super::error::{Incompatibility, InvalidSchema, Mismatch};
use super::{Checked, Language, Source, digest, minified, parse_json};

pub(super) struct Avro {
    /// A record with the imports and the schema as its fields.
    all: Schema,
    root: Schema,
    /// Definitions by full name.
    named: BTreeMap<String, Schema>,
    canonical: String,
}

impl Language for Avro {
    fn parse(source: &Source) -> Result<Avro, InvalidSchema> {
        Avro::parse_as(source, Form::Wire)
    }

    fn describe(&self, source: &Source) -> Checked {
        let canonical = digest(&self.canonical);
        // `{"type": "string"}` is returned as `"string"`, as by Confluent's registry.
        let primitive = self.canonical.starts_with('"') && self.root.name().is_none();
        let text = if primitive { self.canonical.clone() } else { minified(&source.text) };
        Checked { text, canonical, normalized: canonical, ..Checked::default() }
    }

    fn reads(&self, writer: &Avro) -> Result<(), Incompatibility> {
        Resolution { writer, reader: self, assumed: Assumed::default() }.compare(&writer.root, &self.root, "#")
    }
}

impl Avro {
    /// A schema with an invalid logical type is read without any.
    pub(super) fn for_data(source: &Source) -> Result<Avro, InvalidSchema> {
        Avro::parse_as(source, Form::Data).or_else(|_| Avro::parse(source))
    }

    fn parse_as(source: &Source, form: Form) -> Result<Avro, InvalidSchema> {
        // As fields of one record, each schema sees all names of those before it, whatever their own type is.
        let mut fields = Vec::new();
        for text in source.imports.iter().map(|(_, text)| text).chain([&source.text]) {
            fields.push(json!({ "name": format!("f{}", fields.len()), "type": rewritten(parse_json(text)?, form)? }));
        }
        let all = Schema::parse(json!({ "type": "record", "name": "__imports", "fields": fields }))?;
        let mut named = BTreeMap::new();
        collect(&all, &mut named);
        let Schema::Record(record) = &all else { unreachable!("a record was parsed") };
        let root = record.fields.last().expect("the schema itself is the last field").schema.clone();
        Ok(Avro { all, root, named, canonical: rewritten(parse_json(&source.text)?, Form::Whole)?.to_string() })
    }

    fn definition<'a>(&'a self, schema: &'a Schema) -> &'a Schema {
        schema.name().and_then(|name| self.named.get(&name.fullname(None))).unwrap_or(schema)
    }
}

fn collect(schema: &Schema, named: &mut BTreeMap<String, Schema>) {
    match schema {
        Schema::Ref { .. } => return,
        Schema::Record(record) => record.fields.iter().for_each(|field| collect(&field.schema, named)),
        Schema::Union(union) => union.variants().iter().for_each(|branch| collect(branch, named)),
        Schema::Array(array) => collect(&array.items, named),
        Schema::Map(map) => collect(&map.types, named),
        _ => {}
    }
    named.extend(schema.name().map(|name| (name.fullname(None), schema.clone())));
}

struct Resolution<'a> {
    writer: &'a Avro,
    reader: &'a Avro,
    assumed: Assumed<(String, String)>,
}

impl Resolution<'_> {
    fn compare(&self, writer: &Schema, reader: &Schema, path: &str) -> Result<(), Incompatibility> {
        let (writer, reader) = (self.writer.definition(writer), self.reader.definition(reader));
        let mismatch = || Mismatch::Types { writer: label(writer), reader: label(reader) }.at(path);
        match (writer, reader) {
            (Schema::Union(union), _) => union.variants().iter().try_for_each(|one| self.compare(one, reader, path)),
            (_, Schema::Union(union)) => {
                any_of(union.variants().iter().map(|one| self.compare(writer, one, path)), path)
            }
            (Schema::Array(from), Schema::Array(to)) => self.compare(&from.items, &to.items, &format!("{path}/items")),
            (Schema::Map(from), Schema::Map(to)) => self.compare(&from.types, &to.types, &format!("{path}/values")),
            _ if !names_match(writer, reader) => Err(mismatch()),
            (Schema::Record(from), Schema::Record(to)) => {
                self.assumed.once((label(writer), label(reader)), || self.fields(from, to, path))
            }
            (Schema::Enum(from), Schema::Enum(to)) => {
                let renamed = Schema::Enum(EnumSchema { name: to.name.clone(), ..from.clone() });
                can_read(&renamed, reader).ok_or_else(|| Mismatch::EnumSymbols.at(path))
            }
            (Schema::Fixed(from), Schema::Fixed(to)) => {
                let renamed = Schema::Fixed(FixedSchema { name: to.name.clone(), ..from.clone() });
                can_read(&renamed, reader).ok_or_else(|| Mismatch::FixedSize.at(path))
            }
            _ => can_read(writer, reader).ok_or_else(mismatch),
        }
    }

    fn fields(&self, writer: &RecordSchema, reader: &RecordSchema, path: &str) -> Result<(), Incompatibility> {
        let written: BTreeMap<_, _> = writer.fields.iter().map(|field| (&field.name, &field.schema)).collect();
        reader.fields.iter().try_for_each(|field| {
            let path = format!("{path}/{}", field.name);
            match [&field.name].into_iter().chain(&field.aliases).find_map(|name| written.get(name)) {
                Some(written) => self.compare(written, &field.schema, &path),
                None if field.custom_attributes.contains_key(HAS_DEFAULT) => Ok(()),
                None => Err(Mismatch::FieldWithoutDefault.at(&path)),
            }
        })
    }
}

fn can_read(writer: &Schema, reader: &Schema) -> Option<()> {
    matches!(SchemaCompatibility::can_read(writer, reader), Ok(Compatibility::Full)).then_some(())
}

/// Namespaces may differ, but an alias has to give the full name.
fn names_match(writer: &Schema, reader: &Schema) -> bool {
    let (Some(written), Some(read)) = (writer.name(), reader.name()) else { return writer.name() == reader.name() };
    let mut aliases = reader.aliases().into_iter().flatten();
    written.name() == read.name() || aliases.any(|alias| alias.fullname(None) == written.fullname(None))
}

fn label(schema: &Schema) -> String {
    schema.name().map_or_else(|| format!("{:?}", SchemaKind::from(schema)).to_lowercase(), |name| name.fullname(None))
}
