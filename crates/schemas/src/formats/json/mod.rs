//! JSON Schema, drafts 4 to 2020-12. References are resolved among the registered schemas only: nothing is fetched.

mod bounds;
mod containers;
mod field_type;
mod inclusion;
mod node;
mod unevaluated;

use serde_json::Value;

use self::node::{LISTS, MAPS, Node, SINGLE};
use super::error::{Incompatibility, InvalidSchema, Mismatch};
use super::{Checked, Language, Source, digest, minified, parse_json};

/// Where it is the type of a value, `number` means a number that is no integer.
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

/// Each draft, with the validating keywords that it added.
const DRAFTS: &[(&str, &[&str])] = &[
    ("draft-04", &[]),
    ("draft-06", &["const", "contains", "propertyNames"]),
    ("draft-07", &["if"]),
    (
        "2019-09",
        &[
            "unevaluatedItems",
            "unevaluatedProperties",
            "dependentRequired",
            "dependentSchemas",
            "minContains",
            "maxContains",
        ],
    ),
    ("2020-12", &["prefixItems", "$dynamicRef"]),
];
const DRAFT_7: usize = 2;

/// Keywords without a `$` that validate nothing.
const ANNOTATIONS: &[&str] =
    &["id", "title", "description", "default", "examples", "definitions", "deprecated", "readOnly", "writeOnly"];

pub(super) struct JsonSchema {
    root: Value,
    imports: Vec<(String, Value)>,
}

impl Language for JsonSchema {
    fn parse(source: &Source) -> Result<JsonSchema, InvalidSchema> {
        let imports = source.imports.iter().map(|(name, text)| Ok((name.clone(), parse_json(text)?)));
        let schema =
            JsonSchema { root: parse_json(&source.text)?, imports: imports.collect::<Result<_, InvalidSchema>>()? };
        if !is_schema(&schema.root) {
            return Err(InvalidSchema::NotASchema);
        }
        for node in Node::root(&schema).descendants() {
            let mut keywords = node.value.as_object().into_iter().flatten();
            if let Some((keyword, value)) = keywords.find(|(keyword, value)| !is_valid(keyword, value)) {
                return Err(InvalidSchema::KeywordValue { keyword: keyword.clone(), value: value.clone() });
            }
            node.target()?;
        }
        Ok(schema)
    }

    fn describe(&self, source: &Source) -> Checked {
        let text = minified(&source.text);
        Checked { canonical: digest(&text), normalized: digest(self.root.to_string()), text, ..Checked::default() }
    }

    fn reads(&self, writer: &JsonSchema) -> Result<(), Incompatibility> {
        if let Some(keyword) = self.reinterprets(writer) {
            return Err(Mismatch::Drafts { keyword }.at("#/$schema"));
        }
        if self.may_evaluate_less(writer) {
            return Err(Mismatch::DynamicDefinition.at("#/$defs"));
        }
        let inclusion = inclusion::Inclusion::default();
        // Any definition may be the target of a dynamic reference.
        if self.uses("$dynamicRef") {
            for (name, read) in Node::root(self).entries("$defs") {
                let anchor = read.value.get("$dynamicAnchor");
                let is_same = |(other, written): &(&str, Node)| {
                    *other == name || anchor.is_some() && written.value.get("$dynamicAnchor") == anchor
                };
                for (_, written) in Node::root(writer).entries("$defs").filter(is_same) {
                    inclusion.includes(&[written], read, &format!("#/$defs/{name}"))?;
                }
            }
        }
        inclusion.includes(&[Node::root(writer)], Node::root(self), "#")
    }
}

impl JsonSchema {
    fn uses(&self, keyword: &str) -> bool {
        Node::root(self).descendants().into_iter().any(|node| node.get(keyword).is_some())
    }

    /// Whether `unevaluated*` may refuse more because of what a dynamic reference leads to, which is not followed.
    fn may_evaluate_less(&self, writer: &JsonSchema) -> bool {
        let is_closed = self.uses("unevaluatedProperties") || self.uses("unevaluatedItems");
        is_closed && writer.uses("$dynamicRef") && !Node::root(self).has_same(Node::root(writer), "$defs")
    }

    /// Whether a `$ref` has keywords beside it that may validate. They are ignored up to draft 7.
    fn has_ref_with_siblings(&self) -> bool {
        let is_sibling = |keyword: &String| !keyword.starts_with('$') && !ANNOTATIONS.contains(&keyword.as_str());
        let mut objects = Node::root(self).descendants().filter_map(|node| node.value.as_object());
        objects.any(|object| object.contains_key("$ref") && object.keys().any(is_sibling))
    }

    /// The position in [`DRAFTS`] of the draft that `$schema` names. Confluent's clients take draft 7 for any other.
    fn draft(&self) -> usize {
        let named = self.root["$schema"].as_str().unwrap_or_default();
        DRAFTS.iter().position(|(name, _)| named.contains(name)).unwrap_or(DRAFT_7)
    }

    /// Something in both schemas that only one of their drafts knows.
    fn reinterprets(&self, other: &JsonSchema) -> Option<&'static str> {
        let own = self.draft();
        let theirs = other.draft();
        if (own > DRAFT_7) != (theirs > DRAFT_7) && self.has_ref_with_siblings() && other.has_ref_with_siblings() {
            return Some("keywords beside $ref");
        }
        let between = DRAFTS.iter().skip(own.min(theirs) + 1).take(own.abs_diff(theirs));
        between.flat_map(|(_, added)| added.iter().copied()).find(|keyword| self.uses(keyword) && other.uses(keyword))
    }
}

fn is_schema(value: &Value) -> bool {
    value.is_object() || value.is_boolean()
}

/// Whether any draft allows this value. Unknown keywords are annotations.
fn is_valid(keyword: &str, value: &Value) -> bool {
    let list_of = |value: &Value, item: fn(&Value) -> bool| value.as_array().is_some_and(|all| all.iter().all(item));
    let map_of = |item: &dyn Fn(&Value) -> bool| value.as_object().is_some_and(|all| all.values().all(item));
    let is_type = |value: &Value| value.as_str().is_some_and(|name| TYPES.contains(&name));
    match keyword {
        "type" => is_type(value) || list_of(value, is_type),
        "items" => is_schema(value) || list_of(value, is_schema),
        "required" => list_of(value, Value::is_string),
        "dependencies" | "dependentRequired" => map_of(&|one| is_schema(one) || list_of(one, Value::is_string)),
        "enum" => value.is_array(),
        "$ref" | "$id" | "$schema" | "pattern" => value.is_string(),
        "uniqueItems" => value.is_boolean(),
        "minimum" | "maximum" => value.is_number(),
        "exclusiveMinimum" | "exclusiveMaximum" => value.is_number() || value.is_boolean(),
        "multipleOf" => value.as_f64().is_some_and(|factor| factor > 0.0),
        "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties" | "maxProperties" => {
            value.as_f64().is_some_and(|count| count >= 0.0 && count.fract() == 0.0)
        }
        _ if SINGLE.contains(&keyword) => is_schema(value),
        _ if LISTS.contains(&keyword) => list_of(value, is_schema),
        _ if MAPS.contains(&keyword) => map_of(&is_schema),
        _ => true,
    }
}
