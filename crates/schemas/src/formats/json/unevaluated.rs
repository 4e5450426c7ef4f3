//! `unevaluatedProperties` and `unevaluatedItems`. They apply to whatever no neighbouring schema has looked at, so the same
//! keyword becomes stricter when the reader drops a property or an item, also within `allOf`, a union or a `$ref`.

use super::containers::item_keywords;
use super::inclusion::{Case, Inclusion, UNIONS};
use super::node::Node;
use crate::formats::error::{Incompatibility, UnresolvedRef};

/// Keywords whose schemas evaluate only some documents, with those that work together.
const CONDITIONAL: [&[&str]; 4] = [&["anyOf"], &["oneOf"], &["if", "then", "else"], &["dependentSchemas"]];

impl Inclusion {
    /// Checks that the reader's `keyword` accepts all that only the writer evaluates. Both have that keyword.
    pub fn unevaluated(
        &self,
        case: &Case,
        writer: Node,
        reader: Node,
        keyword: &str,
        path: &str,
    ) -> Result<(), Incompatibility> {
        let read = self.surely_applied(case, reader, path)?;
        if read[1..].iter().any(|part| part.get(keyword).is_some()) {
            return Ok(());
        }
        let written = possibly_applied(case, writer, &read)?;
        let dropped = match case.kind {
            "object" => self.dropped_properties(&written, &read),
            _ => dropped_items(&written, &read),
        };
        let Some(dropped) = dropped else { return Ok(()) };
        let nested = written[1..].iter().filter_map(|part| Some(("*".to_owned(), part.get(keyword)?)));
        dropped.into_iter().chain(nested).try_for_each(|(name, schema)| {
            self.includes(&[schema], reader.or_anything(keyword), &format!("{path}/{name}"))
        })
    }

    /// The reader, and the schemas within it that every document of the case is valid against.
    fn surely_applied<'a>(&self, case: &Case, reader: Node<'a>, path: &str) -> Result<Vec<Node<'a>>, UnresolvedRef> {
        gather(reader, |part| {
            let branches = UNIONS.iter().flat_map(|keyword| part.list(keyword));
            branches.filter(|branch| self.accepts(case, *branch, path).is_ok()).collect()
        })
    }

    /// The writer's schemas of the properties that the reader does not evaluate. `None` if the reader evaluates all.
    fn dropped_properties<'a>(&self, written: &[Node<'a>], read: &[Node]) -> Option<Vec<(String, Node<'a>)>> {
        if read.iter().any(|part| part.get("additionalProperties").is_some()) {
            return None;
        }
        let keys = |keyword: &'static str| read.iter().flat_map(move |part| part.entries(keyword)).map(|(key, _)| key);
        let is_evaluated = |name: &str| {
            keys("properties").any(|key| key == name) || keys("patternProperties").any(|key| self.matches(key, name))
        };
        let dropped = written.iter().flat_map(|part| {
            let named = part.entries("properties").filter(|(name, _)| !is_evaluated(name));
            let patterns = part.entries("patternProperties");
            let patterns = patterns.filter(|(pattern, _)| keys("patternProperties").all(|key| key != *pattern));
            named.chain(patterns).chain(part.get("additionalProperties").map(|schema| ("*", schema)))
        });
        Some(dropped.map(|(name, schema)| (name.to_owned(), schema)).collect())
    }
}

/// The writer's schemas of the items that the reader does not evaluate. `None` if the reader evaluates all.
fn dropped_items<'a>(written: &[Node<'a>], read: &[Node]) -> Option<Vec<(String, Node<'a>)>> {
    if read.iter().any(|part| part.get(item_keywords(*part).1).is_some()) {
        return None;
    }
    let evaluated = read.iter().map(|part| part.list(item_keywords(*part).0).count()).max().unwrap_or(0);
    let dropped = written.iter().flat_map(|part| {
        let (first, rest) = item_keywords(*part);
        let positions = part.list(first).enumerate().skip(evaluated).map(|(at, schema)| (at.to_string(), schema));
        let contains = part.get("contains").filter(|_| !read.iter().any(|other| part.has_same(*other, "contains")));
        positions.chain(part.get(rest).into_iter().chain(contains).map(|schema| ("*".to_owned(), schema)))
    });
    Some(dropped.collect())
}

/// The writer, and the schemas within it that may evaluate a document of the case. Those that the reader has unchanged are
/// left out, because they evaluate the same there.
fn possibly_applied<'a>(case: &Case, writer: Node<'a>, read: &[Node]) -> Result<Vec<Node<'a>>, UnresolvedRef> {
    let is_chosen = |branch: &Node| case.parts.iter().any(|part| part.address() == branch.address());
    gather(writer, |part| {
        let is_kept = |group: &[&str]| read.iter().any(|other| group.iter().all(|it| part.has_same(*other, it)));
        let changed = CONDITIONAL.into_iter().filter(|group| !is_kept(group)).flatten();
        let inner = changed.flat_map(|keyword| match *keyword {
            "oneOf" if is_chosen(&part) => part.list(keyword).filter(is_chosen).collect(),
            _ => part.schemas_of(keyword),
        });
        inner.collect()
    })
}

/// `root`, followed by all that `$ref`, `allOf` and `more` lead to.
fn gather<'a>(root: Node<'a>, more: impl Fn(Node<'a>) -> Vec<Node<'a>>) -> Result<Vec<Node<'a>>, UnresolvedRef> {
    let mut parts = Vec::new();
    root.conjoin(&mut parts)?;
    let mut next = 0;
    while let Some(part) = parts.get(next).copied() {
        more(part).into_iter().try_for_each(|inner| inner.conjoin(&mut parts))?;
        next += 1;
    }
    Ok(parts)
}
