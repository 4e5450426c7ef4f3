//! Whether the reader's schema accepts every document that the writer's accepts.
//!
//! The writer's documents are split into cases: by the branches of its unions, then by type or enumerated value. Each
//! keyword of the reader must follow from what is known in each case. What cannot be shown counts as incompatible, with two
//! exceptions that Confluent's registry makes too: a property with a default may become required, and the branches of a
//! `oneOf` are trusted not to overlap.

use std::cell::RefCell;
use std::collections::BTreeMap;

use regex::bytes::Regex;
use serde_json::Value;

use super::node::Node;
use super::{TYPES, bounds};
use crate::formats::assumed::{Assumed, any_of};
use crate::formats::error::{Incompatibility, Mismatch};

pub(super) const UNIONS: [&str; 2] = ["anyOf", "oneOf"];
/// Keywords that can be kept or dropped, but not changed: the type that they apply to, and those that work together.
const UNCHANGEABLE: &[(Option<&str>, &[&str])] = &[
    (None, &["if", "then", "else"]),
    (None, &["$dynamicRef", "$recursiveRef"]),
    (Some("string"), &["pattern"]),
    (Some("array"), &["contains", "minContains", "maxContains"]),
    (Some("array"), &["unevaluatedItems"]),
    (Some("object"), &["unevaluatedProperties"]),
];

/// Some of the writer's documents.
pub(super) struct Case<'a> {
    /// They are valid against all of these.
    pub parts: &'a [Node<'a>],
    /// One of [`TYPES`].
    pub kind: &'static str,
    /// The only one, if the writer enumerates them.
    pub value: Option<&'a Value>,
}

#[derive(Default)]
pub(super) struct Inclusion {
    assumed: Assumed<Vec<usize>>,
    pub patterns: RefCell<BTreeMap<String, Option<Regex>>>,
}

impl Inclusion {
    /// Whether `reader` accepts what is valid against all of `writer`.
    pub fn includes(&self, writer: &[Node], reader: Node, path: &str) -> Result<(), Incompatibility> {
        if reader.value == true {
            return Ok(());
        }
        let mut parts = Vec::new();
        writer.iter().try_for_each(|node| node.conjoin(&mut parts))?;
        let pair = parts.iter().map(|part| part.address()).chain([reader.address()]).collect();
        self.assumed.once(pair, || self.split(&parts, 0, reader, path))
    }

    /// A branch has been chosen of the first `chosen` unions in `parts`.
    fn split(&self, parts: &[Node], chosen: usize, reader: Node, path: &str) -> Result<(), Incompatibility> {
        if parts.iter().any(|part| part.value == false) {
            return Ok(());
        }
        let unions = parts.iter().flat_map(|part| UNIONS.map(|keyword| (part, keyword)));
        if let Some((part, keyword)) = unions.filter(|(part, keyword)| part.get(keyword).is_some()).nth(chosen) {
            return part.list(keyword).try_for_each(|branch| {
                let mut parts = parts.to_vec();
                branch.conjoin(&mut parts)?;
                self.split(&parts, chosen + 1, reader, path)
            });
        }
        let values = parts.iter().find_map(|part| match part.value.get("const") {
            Some(value) => Some(std::slice::from_ref(value)),
            None => part.value["enum"].as_array().map(Vec::as_slice),
        });
        let cases: Vec<_> = match values {
            Some(values) => {
                values.iter().map(|value| Case { parts, kind: kind_of(value), value: Some(value) }).collect()
            }
            None => TYPES.map(|kind| Case { parts, kind, value: None }).into(),
        };
        let mut possible = cases.iter().filter(|case| parts.iter().all(|part| admits(part.value, case)));
        possible.try_for_each(|case| self.accepts(case, reader, path))
    }

    pub fn accepts(&self, case: &Case, reader: Node, path: &str) -> Result<(), Incompatibility> {
        let mut parts = Vec::new();
        reader.conjoin(&mut parts)?;
        parts.into_iter().try_for_each(|part| self.keywords(case, part, path))
    }

    fn keywords(&self, case: &Case, reader: Node, path: &str) -> Result<(), Incompatibility> {
        if !admits(reader.value, case) {
            let mismatch = match case.value {
                _ if reader.value == false => Mismatch::Forbidden,
                _ if case.parts.iter().all(|part| part.value == true) => Mismatch::OpenContent,
                Some(value) => Mismatch::Value(value.clone()),
                None => Mismatch::Kind(case.kind),
            };
            return Err(mismatch.at(path));
        }
        for keyword in UNIONS.into_iter().filter(|keyword| reader.get(keyword).is_some()) {
            any_of(reader.list(keyword).map(|branch| self.accepts(case, branch, path)), path)?;
        }
        if let Some(excluded) = reader.get("not") {
            let (path, written) = (format!("{path}/not"), case.parts.iter().filter_map(|part| part.get("not")));
            any_of(written.map(|written| self.includes(&[excluded], written, &path)), &path)?;
        }
        for (_, group) in UNCHANGEABLE.iter().filter(|(kind, _)| kind.is_none_or(|kind| kind == case.kind)) {
            let same = |part: &Node| group.iter().all(|keyword| part.value[keyword] == reader.value[keyword]);
            if group.iter().all(|keyword| reader.get(keyword).is_none()) {
                continue;
            }
            if !case.parts.iter().any(same) {
                return Err(Mismatch::ChangedKeywords(group).at(path));
            }
            let kept = |writer| group.iter().try_for_each(|keyword| self.kept(case, writer, reader, keyword, path));
            any_of(case.parts.iter().copied().filter(same).map(kept), path)?;
        }
        if let Some(keyword) = bounds::narrowed(case, reader.value) {
            return Err(Mismatch::StricterBound { keyword }.at(path));
        }
        match case.kind {
            "object" => self.object(case, reader, path),
            "array" => self.array(case, reader, path),
            _ => Ok(()),
        }
    }

    /// Checks that a keyword with the same text is no stricter in the reader: the target of a `$ref` within it may differ, and
    /// so may the neighbours that it depends on.
    fn kept(&self, case: &Case, writer: Node, reader: Node, keyword: &str, path: &str) -> Result<(), Incompatibility> {
        if !writer.has_same(reader, keyword) {
            let path = format!("{path}/{keyword}");
            self.includes(&[writer.or_anything(keyword)], reader.or_anything(keyword), &path)?;
            // These two also become stricter by matching more.
            if keyword == "if" || keyword == "contains" && reader.get("maxContains").is_some() {
                self.includes(&[reader.or_anything(keyword)], writer.or_anything(keyword), &path)?;
            }
        }
        if keyword.starts_with("unevaluated") { self.unevaluated(case, writer, reader, keyword, path) } else { Ok(()) }
    }
}

/// By `type`, `enum` and `const` alone.
fn admits(schema: &Value, case: &Case) -> bool {
    let covers = |name: &Value| name == case.kind || (name == "number" && case.kind == "integer");
    let is_it = |value: &Value| case.value == Some(value);
    schema != false
        && schema.get("type").is_none_or(|types| types.as_array().map_or(covers(types), |all| all.iter().any(covers)))
        && schema["enum"].as_array().is_none_or(|values| values.iter().any(is_it))
        && schema.get("const").is_none_or(is_it)
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.as_f64().is_some_and(|number| number.fract() == 0.0) => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
