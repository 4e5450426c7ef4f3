//! Rules that keep the build short and complete: every library is compiled once, and no test is left out unnoticed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use super::Finding;
use super::layers::{LIBRARIES, Packages};
use super::source::Source;
use crate::test::conditions;

/// Libraries that only tests use. The demo's build leaves them out.
const TEST_LIBRARIES: &[&str] = &["core_detect", "proptest", "rand_xorshift", "unarray"];

/// Checks the manifests and the test programs.
///
/// # Errors
/// If Cargo fails, or a file cannot be read.
pub fn check(root: &Path, sources: &BTreeMap<String, Source>, packages: &Packages) -> anyhow::Result<Vec<Finding>> {
    let read = |path: &str| std::fs::read_to_string(root.join(path)).with_context(|| format!("cannot read {path}"));
    let mut findings = check_features(&resolve(root, &["--package", LIBRARIES])?, &resolve(root, &["--workspace"])?);
    for name in packages.crates().filter(|name| !packages.shares_libraries(name)) {
        let message =
            format!("crate `{name}` would compile libraries again: add `{LIBRARIES}` to its dev-dependencies");
        findings.push(finding("Cargo.toml", 1, "libraries", message));
    }
    let paths: Vec<&str> = sources.keys().map(String::as_str).collect();
    for path in &paths {
        let text = read(path)?;
        findings.extend(check_ignored(path, &text));
        if let Some(folder) = path.strip_suffix("main.rs").filter(|folder| folder.ends_with("/tests/")) {
            findings.extend(check_modules(folder, &text, &paths));
        }
    }
    Ok(findings)
}

/// The libraries that Cargo compiles for the tests of `selection`, each as `NAME VERSION FEATURES`.
fn resolve(root: &Path, selection: &[&str]) -> anyhow::Result<BTreeSet<String>> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["tree", "--prefix=none", "--format={p} {f}", "--color=never"])
        .args(selection)
        .current_dir(root)
        .output()
        .context("cannot run `cargo tree`")?;
    ensure!(output.status.success(), "`cargo tree` failed:\n{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    // Crates of the workspace are listed with their paths.
    let libraries = text.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
    Ok(libraries.map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect())
}

fn check_features(shared: &BTreeSet<String>, workspace: &BTreeSet<String>) -> Vec<Finding> {
    let is_for_tests = |line: &str| line.split(' ').next().is_some_and(|name| TEST_LIBRARIES.contains(&name));
    let missing = workspace.difference(shared).filter(|line| !is_for_tests(line));
    let report = |line: &String| {
        let message =
            format!("`{line}` would be compiled for some commands only: add the library or its features here");
        finding("crates/libraries/Cargo.toml", 1, "libraries", message)
    };
    missing.map(report).collect()
}

/// Every `ignore` attribute has a reason for which the runner runs the test somewhere.
fn check_ignored(path: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("#[ignore")
            && let Err(error) = conditions::parse(line.split('"').nth(1).unwrap_or_default())
        {
            findings.push(finding(path, index + 1, "ignored-test", error.to_string()));
        }
    }
    findings
}

/// Every module in `folder` is declared in `main`, the text of its test program. Cargo compiles no other file there.
fn check_modules(folder: &str, main: &str, paths: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for path in paths {
        let Some(relative) = path.strip_prefix(folder) else { continue };
        let module = relative.trim_end_matches(".rs").split('/').next().unwrap_or_default();
        if module != "main" && !main.lines().any(|line| line == format!("mod {module};")) {
            findings.push(finding(
                path,
                1,
                "test-program",
                format!("never runs: add `mod {module};` to {folder}main.rs"),
            ));
        }
    }
    findings
}

fn finding(path: &str, line: usize, rule: &'static str, message: String) -> Finding {
    Finding { path: path.into(), line, rule, item: String::new(), message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_of_one_crate_alone_is_found() {
        let shared = ["tokio v1 rt".to_owned()].into();
        let workspace = ["tokio v1 rt,test-util", "proptest v1 std"].map(str::to_owned).into();
        let findings = check_features(&shared, &workspace);
        assert!(findings.len() == 1 && findings[0].message.contains("test-util"), "{findings:?}");
        assert_eq!(check_features(&shared, &shared), []);
    }

    #[test]
    fn a_test_that_would_never_run_is_found() {
        let text = "#[ignore = \"needs root\"]\n#[ignore = \"slow\"]\n    #[ignore]\n";
        let lines: Vec<_> = check_ignored("a.rs", text).iter().map(|finding| finding.line).collect();
        assert_eq!(lines, [2, 3]);

        let paths = ["x/tests/main.rs", "x/tests/a.rs", "x/tests/a/b.rs", "x/tests/c.rs", "x/src/d.rs"];
        let found: Vec<_> = check_modules("x/tests/", "mod a;\n", &paths).into_iter().map(|it| it.path).collect();
        assert_eq!(found, ["x/tests/c.rs"]);
    }
}
