//! Every numbered field and variant of the latest release, and the name of each service between nodes, must stay.
//!
//! Byte fixtures show this only for the values that someone has listed. [`LIST`] has a line for each type of the release,
//! so a field without a fixture cannot change unnoticed either. Types may gain members and move between files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use itertools::Itertools;

use super::Finding;
use super::source::{Source, is_identifier, matching};

const LIST: &str = "xtask/frozen.txt";
const SEPARATOR: &str = " | ";

/// The name of a type followed by its members, or `service` followed by the name of one.
type Definition = Vec<String>;

pub fn check(root: &Path, sources: &BTreeMap<String, Source>) -> anyhow::Result<Vec<Finding>> {
    let list = std::fs::read_to_string(root.join(LIST)).with_context(|| format!("cannot read {LIST}"))?;
    Ok(compare(&list, &definitions(root, sources)?))
}

/// Replaces the list by today's definitions.
pub fn write(root: &Path, sources: &BTreeMap<String, Source>) -> anyhow::Result<()> {
    let list: String = definitions(root, sources)?.iter().map(|words| words.join(SEPARATOR) + "\n").collect();
    std::fs::write(root.join(LIST), list).with_context(|| format!("cannot write {LIST}"))
}

fn compare(list: &str, current: &BTreeSet<Definition>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, line) in list.lines().enumerate() {
        let released: Vec<&str> = line.split(SEPARATOR).collect();
        let lacking = |definition: &Definition| -> Vec<&str> {
            released.iter().copied().filter(|word| !definition.iter().any(|own| own == word)).collect()
        };
        // Several crates can have a type of one name.
        let namesakes = current.iter().filter(|definition| definition[0] == released[0]);
        let gone = namesakes.map(lacking).min_by_key(Vec::len).unwrap_or_else(|| vec!["all of it"]);
        if !gone.is_empty() {
            let message = format!(
                "a release stores or sends `{}`, which has lost {}. If only a name in the code has changed, change it here too",
                released[0],
                gone.join(" and "),
            );
            findings.push(Finding {
                path: LIST.into(),
                line: at + 1,
                rule: "frozen",
                item: released[0].into(),
                message,
            });
        }
    }
    findings
}

fn definitions(root: &Path, sources: &BTreeMap<String, Source>) -> anyhow::Result<BTreeSet<Definition>> {
    let mut all = BTreeSet::new();
    for source in sources.values().filter(|source| source.path.starts_with("crates/") && source.krate() != "sim") {
        all.extend(types(source));
        all.extend(variants_of_macros(source));
        if source.code.contains("SERVICE") {
            all.extend(services(source, &std::fs::read_to_string(root.join(&source.path))?));
        }
    }
    Ok(all)
}

/// `text` is the file with its literals.
fn services(source: &Source, text: &str) -> Vec<Definition> {
    let name_at = |at: usize| {
        let (constant, value) = text[at..].split_once(';')?.0.split_once("str = ")?;
        constant.contains("SERVICE").then(|| vec!["service".to_owned(), value.to_owned()])
    };
    source.find_word("const").into_iter().filter(|at| !source.is_test(*at)).filter_map(name_at).collect()
}

fn types(source: &Source) -> Vec<Definition> {
    let definition_at = |at: usize| {
        let (keyword, rest) = source.code[at..].split_once(' ')?;
        let name = rest.bytes().take_while(|byte| is_identifier(*byte)).map(char::from).collect();
        let members = members(rest, keyword == "enum");
        (!members.is_empty()).then(|| [vec![name], members].concat())
    };
    let starts = ["struct", "enum"].into_iter().flat_map(|keyword| source.find_word(keyword));
    starts.filter(|at| !source.is_test(*at)).filter_map(definition_at).collect()
}

/// A macro that numbers variants takes them as `Name = 1 "text"`. Those of one file count as one definition.
fn variants_of_macros(source: &Source) -> Option<Definition> {
    let words = source.code.split_whitespace().tuple_windows();
    let variants = words.filter(|(_, sign, number)| *sign == "=" && number.parse::<u32>().is_ok());
    let variants = variants.map(|(name, _, number)| format!("{number} {name}"));
    source.code.contains("#[n($").then(|| std::iter::once("macro".to_owned()).chain(variants).collect())
}

/// The numbered members of the struct, enum or variant with which `code` begins, such as `2 port: u16`.
fn members(code: &str, are_variants: bool) -> Vec<String> {
    let open = code.find(['{', '(', ';']).filter(|open| !code[*open..].starts_with(';'));
    let Some(body) = open.and_then(|open| Some(&code[open + 1..matching(code, open)?])) else { return Vec::new() };
    let mut all = Vec::new();
    for (number, member) in split_at_commas(body).into_iter().filter_map(numbered) {
        if are_variants {
            all.push(format!("{number} {}", member.split(['{', '(', ' ']).next().unwrap_or_default()));
            all.extend(members(member, false).iter().map(|field| format!("{number}.{field}")));
        } else {
            all.push(format!("{number} {}", without_paths(member)));
        }
    }
    all
}

fn split_at_commas(body: &str) -> Vec<&str> {
    let mut depth = 0;
    let is_end = |character| {
        depth += i32::from(matches!(character, '{' | '(' | '[' | '<'));
        depth -= i32::from(matches!(character, '}' | ')' | ']' | '>'));
        character == ',' && depth == 0
    };
    body.split(is_end).collect()
}

/// The number in a member's `#[n(1)]` or `#[cbor(n(1), ..)]`, and what follows its attributes and its visibility.
fn numbered(member: &str) -> Option<(u32, &str)> {
    let (mut rest, mut number) = (member.trim(), None);
    while rest.starts_with("#[") {
        let (attribute, after) = rest.split_at(matching(rest, 1)? + 1);
        let digits = attribute.strip_prefix("#[n(").or_else(|| attribute.strip_prefix("#[cbor(n("));
        number = number.or_else(|| digits?.split_once(')')?.0.parse().ok());
        rest = after.trim_start();
    }
    let is_public = rest.starts_with("pub ") || rest.starts_with("pub(");
    Some((number?, if is_public { rest.split_once(' ')?.1 } else { rest }))
}

/// Turns `a: Vec<base::NodeId>` into `a: Vec<NodeId>`, on one line.
fn without_paths(field: &str) -> String {
    let field = field.split_whitespace().join(" ");
    let mut parts: Vec<&str> = field.split("::").collect();
    let last = parts.pop().unwrap_or_default();
    let is_of_name = |character: char| character.is_alphanumeric() || character == '_';
    parts.iter().map(|part| part.trim_end_matches(is_of_name)).chain([last]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r#"
        const SERVICE: &'static str = "usage.files";
        pub struct Usage { #[n(0)] pub used: u64, #[n(1)] #[cbor(default)] pub(crate) free: BTreeMap<base::Id, u64> }
        enum Call { #[n(0)] Stop, #[n(1)] Send { #[cbor(n(0), with = "bytes")] data: Vec<u8> }, #[n(2)] Ask(#[n(0)] u8) }
        struct Plain { field: u8 }
        macro_rules! codes { ($($name:ident = $number:literal $text:literal),*) => { enum Code { $(#[n($number)] $name),* } } }
        codes! { Internal = 0 "internal", NotFound = 2 "not_found" }
    "#;
    const ITS_LIST: &str = "\
        Call | 0 Stop | 1 Send | 1.0 data: Vec<u8> | 2 Ask | 2.0 u8\n\
        Usage | 0 used: u64 | 1 free: BTreeMap<Id, u64>\n\
        macro | 0 Internal | 2 NotFound\n\
        service | \"usage.files\"";

    fn read(text: &str) -> BTreeSet<Definition> {
        let source = Source::parse("crates/x/src/lib.rs", text, false);
        types(&source).into_iter().chain(variants_of_macros(&source)).chain(services(&source, text)).collect()
    }

    #[test]
    fn the_list_has_numbered_members_and_services() {
        assert_eq!(read(RELEASED).iter().map(|words| words.join(SEPARATOR)).join("\n"), ITS_LIST);
    }

    #[test]
    fn members_may_be_added_but_not_changed() {
        let broken =
            |old, new| compare(ITS_LIST, &read(&RELEASED.replace(old, new))).into_iter().map(|it| it.item).join(",");
        assert_eq!(broken("#[n(0)] Stop,", "#[n(3)] Pause, #[n(0)] Stop,"), "");
        assert_eq!(broken("base::Id", "Id"), "");
        assert_eq!(broken("#[n(0)] pub used", "#[n(2)] pub used"), "Usage");
        assert_eq!(broken("#[n(0)] u8", "#[n(0)] String"), "Call");
        assert_eq!(broken("NotFound = 2", "NotFound = 1"), "macro");
        assert_eq!(broken("usage.files", "usage/files"), "service");
        assert_eq!(broken("enum Call", "enum Other"), "Call");
    }
}
