//! Keywords of objects and arrays.

use std::collections::BTreeSet;

use regex::bytes::RegexBuilder;

use super::inclusion::{Case, Inclusion};
use super::node::Node;
use crate::formats::assumed::any_of;
use crate::formats::error::{Incompatibility, Mismatch};

const DEPENDENCIES: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
/// Keywords that apply further schemas to the same value, whatever its type.
const IN_PLACE: [&str; 7] = ["$ref", "$dynamicRef", "$recursiveRef", "allOf", "anyOf", "oneOf", "if"];

impl Inclusion {
    pub fn object(&self, case: &Case, reader: Node, path: &str) -> Result<(), Incompatibility> {
        let required: BTreeSet<_> = case.parts.iter().flat_map(|part| required_by(*part)).collect();
        let has_default = |name: &str| reader.value["properties"][name].get("default").is_some();
        if let Some(name) = required_by(reader).find(|name| !required.contains(name) && !has_default(name)) {
            return Err(Mismatch::RequiredProperty.at(&format!("{path}/{name}")));
        }
        let declared = case.parts.iter().chain([&reader]).flat_map(|part| part.entries("properties"));
        for name in declared.map(|(name, _)| name).collect::<BTreeSet<_>>() {
            let written: Vec<_> = case.parts.iter().flat_map(|part| self.property(*part, name)).collect();
            let path = format!("{path}/{name}");
            self.property(reader, name).into_iter().try_for_each(|read| self.includes(&written, read, &path))?;
        }
        any_of(case.parts.iter().map(|part| self.undeclared(*part, reader, path)), path)?;
        let names: Vec<_> = case.parts.iter().map(|part| part.or_anything("propertyNames")).collect();
        self.includes(&names, reader.or_anything("propertyNames"), &format!("{path}/propertyNames"))?;
        let mut dependencies = DEPENDENCIES.iter().flat_map(|keyword| reader.entries(keyword));
        dependencies
            .try_for_each(|(name, read)| self.dependency(case, name, read, &format!("{path}/dependencies/{name}")))
    }

    /// The schemas that apply to a property; at least one.
    fn property<'a>(&self, object: Node<'a>, name: &str) -> Vec<Node<'a>> {
        let matching = object.entries("patternProperties").filter(|(pattern, _)| self.matches(pattern, name));
        let declared = object.get("properties").and_then(|properties| properties.get(name));
        let found: Vec<_> = matching.map(|(_, schema)| schema).chain(declared).collect();
        if found.is_empty() { vec![additional(object)] } else { found }
    }

    /// A pattern that needs more than `regex` offers, such as look-ahead, matches nothing.
    pub fn matches(&self, pattern: &str, name: &str) -> bool {
        let mut compiled = self.patterns.borrow_mut();
        let regex =
            compiled.entry(pattern.into()).or_insert_with(|| RegexBuilder::new(pattern).unicode(false).build().ok());
        regex.as_ref().is_some_and(|regex| regex.is_match(name.as_bytes()))
    }

    /// Properties that neither side names. Different patterns are assumed to overlap.
    fn undeclared(&self, writer: Node, reader: Node, path: &str) -> Result<(), Incompatibility> {
        let (patterns, path) = ("patternProperties", format!("{path}/*"));
        for (pattern, read) in reader.entries(patterns) {
            let candidates = match writer.get(patterns).and_then(|all| all.get(pattern)) {
                Some(same) => vec![same],
                None => writer.entries(patterns).map(|(_, schema)| schema).chain([additional(writer)]).collect(),
            };
            candidates.into_iter().try_for_each(|written| self.includes(&[written], read, &path))?;
        }
        let dropped = writer.entries(patterns).filter(|(pattern, _)| reader.value[patterns].get(pattern).is_none());
        let mut others = dropped.map(|(_, schema)| schema).chain([additional(writer)]);
        others.try_for_each(|written| self.includes(&[written], additional(reader), &path))
    }

    fn dependency(&self, case: &Case, name: &str, read: Node, path: &str) -> Result<(), Incompatibility> {
        let written = case.parts.iter().flat_map(|part| DEPENDENCIES.map(|keyword| part.get(keyword)?.get(name)));
        let attempts = written.flatten().map(|written| match (written.value.as_array(), read.value.as_array()) {
            (None, None) => self.includes(&[written], read, path),
            (Some(written), Some(read)) if read.iter().all(|name| written.contains(name)) => Ok(()),
            _ => Err(Mismatch::Dependency.at(path)),
        });
        any_of(attempts, path)
    }

    pub fn array(&self, case: &Case, reader: Node, path: &str) -> Result<(), Incompatibility> {
        let unique = |node: &Node| node.value["uniqueItems"] == true;
        if unique(&reader) && !case.parts.iter().any(unique) {
            return Err(Mismatch::UniqueItems.at(path));
        }
        let (written, read): (Vec<_>, _) = (case.parts.iter().map(|part| items(*part)).collect(), items(reader));
        let positions = written.iter().map(Vec::len).fold(read.len(), usize::max);
        (0..positions).try_for_each(|at| {
            let written: Vec<_> = written.iter().map(|items| items[at.min(items.len() - 1)]).collect();
            self.includes(&written, read[at.min(read.len() - 1)], &format!("{path}/{at}"))
        })
    }
}

fn required_by(object: Node<'_>) -> impl Iterator<Item = &str> {
    object.list("required").filter_map(|name| name.value.as_str())
}

/// Where no other schema can evaluate properties, the unevaluated ones are the additional ones.
fn additional(object: Node) -> Node {
    let others = ["additionalProperties", "dependentSchemas"];
    let alone = others.iter().chain(&IN_PLACE).all(|keyword| object.get(keyword).is_none());
    object.or_anything(if alone { "unevaluatedProperties" } else { "additionalProperties" })
}

/// The schema for each position; the last is for all further ones.
fn items(array: Node) -> Vec<Node> {
    let (first, rest) = item_keywords(array);
    let others = [rest, "contains"];
    let alone = others.iter().chain(&IN_PLACE).all(|keyword| array.get(keyword).is_none());
    array.list(first).chain([array.or_anything(if alone { "unevaluatedItems" } else { rest })]).collect()
}

/// The keywords for the first positions and for all further ones, which differ between drafts.
pub(super) fn item_keywords(array: Node) -> (&'static str, &'static str) {
    if array.value["items"].is_array() { ("items", "additionalItems") } else { ("prefixItems", "items") }
}
