//! A place in a JSON Schema, and where its `$ref` leads.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{JsonSchema, is_schema};
use crate::formats::error::UnresolvedRef;
use crate::request::percent_decoded;

/// Keywords whose value is a schema, ...
pub(super) const SINGLE: &[&str] = &[
    "additionalItems",
    "additionalProperties",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
/// ... a list of schemas, ...
pub(super) const LISTS: &[&str] = &["allOf", "anyOf", "items", "oneOf", "prefixItems"];
/// ... and schemas by name.
pub(super) const MAPS: &[&str] =
    &["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

static ANYTHING: Value = Value::Bool(true);

#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub value: &'a Value,
    /// The nearest enclosing schema with an `$id`.
    resource: &'a Value,
    document: &'a Value,
    schema: &'a JsonSchema,
}

impl<'a> Node<'a> {
    pub fn root(schema: &'a JsonSchema) -> Node<'a> {
        Node::top(schema, &schema.root)
    }

    fn top(schema: &'a JsonSchema, document: &'a Value) -> Node<'a> {
        Node { value: document, resource: document, document, schema }
    }

    fn at(self, value: &'a Value) -> Node<'a> {
        let is_resource = id(value).is_some_and(|id| !id.starts_with('#'));
        Node { value, resource: if is_resource { value } else { self.resource }, ..self }
    }

    /// Tells this place from all others.
    pub fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
    }

    pub fn get(self, keyword: &str) -> Option<Node<'a>> {
        self.value.get(keyword).map(|value| self.at(value))
    }

    /// The keyword's schema; if there is none, the one that accepts anything.
    pub fn or_anything(self, keyword: &str) -> Node<'a> {
        self.get(keyword).unwrap_or(self.at(&ANYTHING))
    }

    pub fn list(self, keyword: &str) -> impl Iterator<Item = Node<'a>> + use<'a> {
        self.value[keyword].as_array().into_iter().flatten().map(move |value| self.at(value))
    }

    pub fn entries(self, keyword: &str) -> impl Iterator<Item = (&'a str, Node<'a>)> + use<'a> {
        self.value[keyword].as_object().into_iter().flatten().map(move |(name, value)| (name.as_str(), self.at(value)))
    }

    /// The schemas of a keyword, whether it has one, a list of them, or some by name.
    pub fn schemas_of(self, keyword: &str) -> Vec<Node<'a>> {
        match &self.value[keyword] {
            Value::Array(_) => self.list(keyword).collect(),
            _ if MAPS.contains(&keyword) => self.entries(keyword).map(|(_, inner)| inner).collect(),
            _ => self.get(keyword).into_iter().collect(),
        }
    }

    /// Whether both have the same for a keyword, including all that a `$ref` within it leads to.
    pub fn has_same(self, other: Node, keyword: &str) -> bool {
        let mut pending: Vec<_> = self.schemas_of(keyword).into_iter().zip(other.schemas_of(keyword)).collect();
        let mut seen = BTreeSet::new();
        while let Some((one, other)) = pending.pop() {
            if !seen.insert((one.address(), other.address())) {
                continue;
            }
            if one.value != other.value {
                return false;
            }
            let pairs = one.descendants().zip(other.descendants());
            pending.extend(pairs.filter_map(|(one, other)| one.target().ok()?.zip(other.target().ok()?)));
        }
        self.value[keyword] == other.value[keyword]
    }

    /// This schema and all within it.
    pub fn descendants(self) -> impl Iterator<Item = Node<'a>> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(SINGLE.iter().filter_map(|keyword| node.get(keyword)));
            pending.extend(LISTS.iter().flat_map(|keyword| node.list(keyword)));
            pending.extend(MAPS.iter().flat_map(|keyword| node.entries(keyword)).map(|(_, inner)| inner));
            Some(node)
        })
    }

    /// Adds this schema and those that apply with it, through `$ref` and `allOf`, unless they are there.
    pub fn conjoin(self, parts: &mut Vec<Node<'a>>) -> Result<(), UnresolvedRef> {
        if parts.iter().any(|part| part.address() == self.address()) {
            return Ok(());
        }
        parts.push(self);
        self.target()?.into_iter().chain(self.list("allOf")).try_for_each(|part| part.conjoin(parts))
    }

    /// Where its `$ref` leads, if it has one.
    pub fn target(self) -> Result<Option<Node<'a>>, UnresolvedRef> {
        let Some(reference) = self.value["$ref"].as_str() else { return Ok(None) };
        let (base, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let found = if base.is_empty() {
            self.at(self.resource)
                .fragment(fragment)
                .or_else(|| Node::top(self.schema, self.document).fragment(fragment))
        } else if base.contains("://json-schema.org/draft") {
            Some(self.at(&ANYTHING))
        } else {
            self.find(|name| name == base)
                .or_else(|| self.find(|name| same_file(name, base)))
                .and_then(|top| top.fragment(fragment))
        };
        let unresolved = || UnresolvedRef(reference.to_owned());
        found.filter(|found| is_schema(found.value)).map(Some).ok_or_else(unresolved)
    }

    /// By the name of a reference, or else by `$id`.
    fn find(self, matches: impl Fn(&str) -> bool) -> Option<Node<'a>> {
        let imports = &self.schema.imports;
        if let Some((_, document)) = imports.iter().find(|(name, _)| matches(name)) {
            return Some(Node::top(self.schema, document));
        }
        let documents = [self.document].into_iter().chain(imports.iter().map(|(_, document)| document));
        let mut nodes = documents.flat_map(|document| Node::top(self.schema, document).descendants());
        nodes.find(|node| id(node.value).is_some_and(|id| matches(id.trim_end_matches('#'))))
    }

    fn fragment(self, fragment: &str) -> Option<Node<'a>> {
        let anchored = |node: &Node| {
            node.value["$anchor"] == fragment || id(node.value).and_then(|id| id.strip_prefix('#')) == Some(fragment)
        };
        let pointed = self.value.pointer(&percent_decoded(fragment)?);
        pointed.map(|value| self.at(value)).or_else(|| self.descendants().find(anchored))
    }
}

fn id(schema: &Value) -> Option<&str> {
    schema["$id"].as_str().or(schema["id"].as_str())
}

/// Whether one URL can be a relative form of the other.
fn same_file(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|url| format!("/{}", url.trim_start_matches(['.', '/'])));
    one.ends_with(&other) || other.ends_with(&one)
}
