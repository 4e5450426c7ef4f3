//! The top-level modules of `operations` must not import each other in a cycle. This follows paths that begin with
//! `crate::` and a module.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::source::{Source, is_identifier};

const ROOT: &str = "crates/operations/src/";

struct Import<'a> {
    from: &'a str,
    to: &'a str,
    source: &'a Source,
    at: usize,
}

/// Reports each import that is part of a cycle.
pub fn check(sources: &BTreeMap<String, Source>) -> Vec<Finding> {
    let imports: Vec<_> = sources.values().flat_map(imports_of).collect();
    let edges = imports.iter().map(|import| (import.from, import.to)).collect();
    let finding = |import: &Import<'_>| Finding {
        path: import.source.path.clone(),
        line: import.source.line_of(import.at),
        rule: "cycle",
        item: import.to.to_owned(),
        message: format!("`{}` also depends on `{}`: move what both need into a third module", import.to, import.from),
    };
    imports.iter().filter(|import| reaches(&edges, import.to, import.from)).map(finding).collect()
}

fn imports_of(source: &Source) -> Vec<Import<'_>> {
    let Some(from) = source.path.strip_prefix(ROOT).map(first_word) else { return Vec::new() };
    let mut imports = Vec::new();
    for (at, prefix) in source.code.match_indices("crate::").filter(|(at, _)| !source.is_test(*at)) {
        let rest = &source.code[at + prefix.len()..];
        let list = rest.strip_prefix('{').and_then(|list| list.split(';').next()).unwrap_or(first_word(rest));
        let others = list.split(',').map(|path| first_word(path.trim_start())).filter(|to| *to != from);
        imports.extend(others.map(|to| Import { from, to, source, at }));
    }
    imports
}

fn first_word(text: &str) -> &str {
    &text[..text.bytes().take_while(|byte| is_identifier(*byte)).count()]
}

fn reaches<'a>(edges: &BTreeSet<(&'a str, &'a str)>, start: &'a str, goal: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![start];
    while let Some(module) = open.pop() {
        if seen.insert(module) {
            open.extend(edges.range((module, "")..).take_while(|(from, _)| *from == module).map(|(_, to)| *to));
        }
    }
    seen.contains(goal)
}

#[cfg(test)]
mod tests {
    use super::super::source::parse_all;
    use super::*;

    #[test]
    fn only_the_imports_of_a_cycle_are_reported() {
        let files =
            [("a.rs", "use crate::{b, d};"), ("b/x.rs", "use crate::c::X;"), ("c.rs", "fn f() { crate::a::g() }")];
        let sources = parse_all(files.map(|(name, text)| (format!("{ROOT}{name}"), text.to_owned())).into());
        assert_eq!(check(&sources).iter().map(|finding| &finding.item).collect::<Vec<_>>(), ["b", "c", "a"]);
    }
}
