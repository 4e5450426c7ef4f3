//! What the outputs for people share.

use beam::{Affected, Silent};

/// A title with indented items. Empty without items.
pub(crate) fn section(title: &str, items: impl IntoIterator<Item = String>) -> String {
    let body: String = items.into_iter().map(|item| format!("\n{item}").replace('\n', "\n  ")).collect();
    if body.is_empty() { body } else { format!("{title}:{body}") }
}

pub(super) fn silent(nodes: &[Silent]) -> String {
    section("No answer from", nodes.iter().map(|Silent { node, reason }| format!("{node}: {reason}")))
}

/// `cart <0.95.0> on a@host`.
pub(super) fn process(name: Option<&str>, pid: &str, node: &str) -> String {
    format!("{} {pid} on {node}", name.unwrap_or_default()).trim_start().to_owned()
}

/// What was `done` to a process.
pub(super) fn affected(done: &str, it: &Affected) -> String {
    format!("{done} {}", process(it.name.as_deref(), &it.pid, &it.node))
}
