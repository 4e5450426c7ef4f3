//! What the pages for operators quote exists: messages, metrics and configuration keys.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The text of every file below `dir` whose name ends with `end`.
fn texts(dir: &Path, end: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(texts(&path, end));
        } else if path.to_string_lossy().ends_with(end) {
            found.push(std::fs::read_to_string(&path).unwrap());
        }
    }
    found
}

/// All code of the product, with string literals that span several lines joined.
fn code() -> String {
    let mut code = String::new();
    for entry in std::fs::read_dir(root().join("crates")).unwrap() {
        for text in texts(&entry.unwrap().path().join("src"), ".rs") {
            let mut joins = false;
            for line in text.lines() {
                let line = if joins { line.trim_start() } else { line };
                joins = line.ends_with('\\');
                code.push_str(line.strip_suffix('\\').unwrap_or(line));
                if !joins {
                    code.push('\n');
                }
            }
        }
    }
    code
}

/// What stands in code spans in the first column of the tables that begin with "message".
fn quoted_messages(page: &str) -> Vec<&str> {
    let mut inside = false;
    let mut found = Vec::new();
    for line in page.lines() {
        let Some(row) = line.strip_prefix("| ") else {
            inside = inside && line.starts_with('|');
            continue;
        };
        let cell = row.split(" | ").next().unwrap();
        inside = inside || cell == "message";
        if inside {
            found.extend(cell.split('`').skip(1).step_by(2));
        }
    }
    found
}

#[test]
fn messages_that_troubleshooting_quotes_exist() {
    let page = std::fs::read_to_string(root().join("docs/operate/troubleshooting.md")).unwrap();
    let (code, messages) = (code(), quoted_messages(&page));
    assert!(messages.len() > 20, "{messages:?}");
    // Dots stand for what differs from case to case.
    let parts = messages.iter().flat_map(|message| message.split("...")).map(str::trim);
    let missing: Vec<&str> = parts.filter(|part| part.len() > 1 && !code.contains(part)).collect();
    assert!(missing.is_empty(), "no message of the product contains {missing:#?}");
}

#[test]
fn metrics_that_the_pages_name_exist() {
    let code = code();
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let mut names = BTreeSet::new();
    for page in texts(&root().join("docs/operate"), ".md") {
        let found = page.match_indices("muster_").map(|(at, _)| page[at..].split(|c| !is_part(c)).next().unwrap());
        names.extend(found.map(str::to_owned));
    }
    let exists = |name: &&String| {
        let name = ["_bucket", "_count", "_sum"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
        // A family is written as `muster_group_*`.
        if name.ends_with('_') { code.contains(&format!("\"{name}")) } else { code.contains(&format!("\"{name}\"")) }
    };
    assert!(names.len() > 10, "{names:?}");
    let missing: Vec<&String> = names.iter().filter(|name| !exists(name)).collect();
    assert!(missing.is_empty(), "there are no metrics {missing:?}");
}

#[test]
fn configuration_examples_are_valid() {
    let mut examples = 0;
    for page in texts(&root().join("docs/operate"), ".md") {
        for block in page.split("```toml\n").skip(1) {
            let block = block.split("```").next().unwrap();
            // A token in an example is none.
            let lines: Vec<&str> = block.lines().map(str::trim).filter(|line| !line.starts_with("join =")).collect();
            let text = lines.join("\n");
            if let Err(error) = node::Config::parse(&text, Path::new("/etc/muster/node.toml")) {
                panic!("{error}, in the example\n{text}");
            }
            examples += 1;
        }
    }
    assert!(examples > 5, "only {examples} examples were found");
}
