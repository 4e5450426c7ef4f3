//! Rules for the manifest of the query engine. It is a workspace of its own, so it inherits nothing from muster's.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;

use super::Finding;
use super::documents::external_dependencies;
use super::source::Source;

pub const MANIFEST: &str = "query/Cargo.toml";

/// The engine has muster's version, and uses each library that it declares.
///
/// # Errors
/// If a manifest cannot be read.
pub fn check(root: &Path, sources: &BTreeMap<String, Source>) -> anyhow::Result<Vec<Finding>> {
    let read = |name: &str| std::fs::read_to_string(root.join(name)).with_context(|| format!("cannot read {name}"));
    let own: Vec<_> = sources.values().filter(|source| source.krate() == "query").collect();
    Ok(check_manifest(&read(MANIFEST)?, &read("Cargo.toml")?, &own))
}

fn check_manifest(manifest: &str, workspace: &str, sources: &[&Source]) -> Vec<Finding> {
    let finding =
        |line, item: &str, message| Finding { path: MANIFEST.into(), line, rule: "engine", item: item.into(), message };
    let version = |text: &str| text.lines().find(|line| line.starts_with("version = ")).unwrap_or_default().to_owned();
    let mut findings = Vec::new();
    if version(manifest) != version(workspace) {
        findings.push(finding(
            1,
            "version",
            format!("the engine is released with muster: write {}", version(workspace)),
        ));
    }
    for (name, line) in external_dependencies(manifest, "[dependencies]") {
        let path = format!("{}::", name.replace('-', "_"));
        if sources.iter().all(|source| source.find_word(&path).is_empty()) {
            findings.push(finding(line, &name, format!("the engine does not use `{name}`: delete the line")));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_and_an_unused_library_are_found() {
        let manifest = "version = \"2\"\n[dependencies]\nbase.path = \"x\"\nserde-json = \"1\"\nidle = \"1\"\n";
        let source = Source::parse("query/src/main.rs", "use serde_json::json; // idle::x", false);
        let items = |workspace| -> Vec<_> {
            check_manifest(manifest, workspace, &[&source]).into_iter().map(|finding| finding.item).collect()
        };
        assert_eq!(items("version = \"2\""), ["idle"]);
        assert_eq!(items("version = \"3\""), ["version", "idle"]);
    }
}
