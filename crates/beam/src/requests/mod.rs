//! What a [`crate::Cluster`] can be asked. Each request checks its input, runs a script, and merges the answers.

mod load;
mod observe;
mod operate;
mod resources;
mod target;
mod trace;

pub use load::{LoadOptions, Loaded};
pub use observe::{TopOptions, TreeOptions};
pub use resources::{Port, PortRank, Ports, Table, Tables};
pub use target::Target;
pub use trace::{Activity, Trace, TraceOptions};

use crate::term::parse::Language;
use crate::term::{Term, atom};
use crate::{Error, NodeName};

/// The text of `error`, for a place that names the node anyway.
fn reason(node: &NodeName, error: &Error) -> String {
    let text = error.to_string();
    text.strip_prefix(&format!("{node}: ")).unwrap_or(&text).to_owned()
}

fn language_atom(language: Language) -> Term {
    atom(if language == Language::Erlang { "erlang" } else { "elixir" })
}
