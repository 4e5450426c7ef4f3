//! One spelling for Avro schemas that mean the same. Serializers print a schema in their own way before they look it up.
//! The specification's Parsing Canonical Form does not serve: it drops defaults, documentation and logical types.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::formats::error::InvalidSchema;

/// The attribute that holds a field's default, except in [`Form::Whole`], so that the parser does not check it.
pub(super) const HAS_DEFAULT: &str = "muster.default";
const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// With every attribute.
    Whole,
    /// Without logical types and the values of defaults. Registries in use hold schemas in which these are invalid, such
    /// as `null` for a string, and it must be possible to import them.
    Wire,
    /// The same with logical types, to show data.
    Data,
}

/// The schema with full names and sorted keys. What is malformed is left for the parser to report.
pub(super) fn rewritten(mut schema: Value, form: Form) -> Result<Value, InvalidSchema> {
    Rewriter { form, defined: BTreeSet::new() }.schema(&mut schema, "")?;
    Ok(schema)
}

struct Rewriter {
    form: Form,
    defined: BTreeSet<String>,
}

impl Rewriter {
    fn schema(&mut self, schema: &mut Value, namespace: &str) -> Result<(), InvalidSchema> {
        match schema {
            Value::String(name) if !PRIMITIVES.contains(&name.as_str()) => {
                let full = self.full_name(name, namespace);
                let global = self.full_name(name, "");
                *name = if !self.defined.contains(&full) && self.defined.contains(&global) { global } else { full };
            }
            Value::Array(branches) => branches.iter_mut().try_for_each(|branch| self.schema(branch, namespace))?,
            Value::Object(object) => {
                if self.form == Form::Wire {
                    object.remove("logicalType");
                }
                let inner = match object.get("type").and_then(Value::as_str) {
                    Some("record" | "error" | "enum" | "fixed") => return self.definition(object, namespace),
                    Some("array") => "items",
                    Some("map") => "values",
                    _ => "type",
                };
                let alone = object.len() == 1;
                let Some(inner) = object.get_mut(inner) else { return Ok(()) };
                self.schema(inner, namespace)?;
                if alone {
                    *schema = inner.take();
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn definition(&mut self, object: &mut Map<String, Value>, enclosing: &str) -> Result<(), InvalidSchema> {
        let own = object.remove("namespace");
        let name = object.get("name").and_then(Value::as_str).ok_or(InvalidSchema::UnnamedType)?;
        let name = self.full_name(name, own.as_ref().and_then(Value::as_str).unwrap_or(enclosing));
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        if !self.defined.insert(name.clone()) {
            return Err(InvalidSchema::DefinedTwice { name: name.trim_start_matches('.').to_owned() });
        }
        object.insert("name".into(), name.as_str().into());
        if self.form != Form::Whole && object["type"] == "error" {
            object["type"] = "record".into();
        }
        self.drop_malformed_notes(object);
        sort_aliases(object, |alias| self.full_name(alias, namespace));
        let fields = object.get_mut("fields").and_then(Value::as_array_mut);
        for field in fields.into_iter().flatten() {
            self.field(field.as_object_mut().ok_or(InvalidSchema::FieldNotObject)?, namespace)?;
        }
        Ok(())
    }

    fn field(&mut self, field: &mut Map<String, Value>, namespace: &str) -> Result<(), InvalidSchema> {
        if let Some(Value::Array(aliases)) = field.get_mut("aliases").filter(|_| self.form != Form::Whole) {
            aliases.retain(Value::is_string);
        }
        self.drop_malformed_notes(field);
        sort_aliases(field, str::to_owned);
        field.retain(|key, value| !(key == "order" && value == "ascending" || key == "doc" && value.is_null()));
        if self.form != Form::Whole
            && let Some(default) = field.remove("default")
        {
            field.insert(HAS_DEFAULT.into(), default);
        }
        self.schema(field.get_mut("type").ok_or(InvalidSchema::FieldWithoutType)?, namespace)
    }

    /// The parser refuses a `doc` or `aliases` of the wrong type, but registered schemas have them.
    fn drop_malformed_notes(&self, object: &mut Map<String, Value>) {
        if self.form != Form::Whole {
            object.retain(|key, value| match key.as_str() {
                "doc" => value.is_string(),
                "aliases" => value.as_array().is_some_and(|aliases| aliases.iter().all(Value::is_string)),
                _ => true,
            });
        }
    }

    /// A name without a namespace begins with a dot.
    fn full_name(&self, name: &str, enclosing: &str) -> String {
        let (namespace, name) = name.rsplit_once('.').unwrap_or((enclosing, name));
        match self.form {
            Form::Whole => format!("{namespace}.{name}"),
            // Connectors derive namespaces from topic names, hyphens included.
            Form::Wire | Form::Data => format!("{}.{name}", namespace.replace('-', "_")),
        }
    }
}

fn sort_aliases(object: &mut Map<String, Value>, spell: impl Fn(&str) -> String) {
    let Some(aliases) = object.get("aliases").and_then(Value::as_array) else { return };
    match aliases.iter().map(|alias| alias.as_str().map(&spell)).collect::<Option<BTreeSet<_>>>() {
        Some(aliases) if aliases.is_empty() => drop(object.remove("aliases")),
        Some(aliases) => object["aliases"] = aliases.into_iter().collect(),
        None => {}
    }
}
