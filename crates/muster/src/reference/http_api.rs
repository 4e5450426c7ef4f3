//! docs/reference/http-api.md

use std::fmt::Write;

use rpc::{Idempotency, Scope, Spec};

/// One table for each kind of thing, in the order of their names.
#[test]
fn operations() {
    let registry = operations::registry().expect("operations do not contradict each other");
    let specs: Vec<&Spec> = registry.specs().collect();
    let mut text = String::new();
    for group in specs.chunk_by(|a, b| noun(a) == noun(b)) {
        let _ = write!(text, "### {}\n\n", noun(group[0]));
        text.push_str(
            "| operation | request | what it does | command | permission | retry |\n|---|---|---|---|---|---|\n",
        );
        group.iter().for_each(|spec| text.push_str(&row(spec)));
        text.push('\n');
    }
    super::check("http-api", "operations", &text);
}

fn noun(spec: &Spec) -> &'static str {
    spec.name.split('.').next().unwrap_or_default()
}

fn row(spec: &Spec) -> String {
    let retry = match spec.idempotency {
        Idempotency::Read => "a read",
        Idempotency::Idempotent => "idempotent",
        Idempotency::Keyed => "keyed",
    };
    let mut does = spec.summary.to_owned();
    match (spec.streams, spec.scope) {
        (true, _) => does.push_str(" (stream)"),
        (_, Scope::EveryNode) => does.push_str(" (*every node*)"),
        _ => {}
    }
    format!(
        "| `{}` | `{} {}` | {does} | `muster {}` | {} | {retry} |\n",
        spec.name,
        spec.route.method.as_str(),
        spec.route.path,
        spec.command_words().join(" "),
        spec.permission.as_str(),
    )
}
