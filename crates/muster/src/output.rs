//! Standard output for programs, as JSON, YAML or CSV.

use std::sync::LazyLock;

use frontends::render::{self, Format, Items};
use parking_lot::Mutex;
use rpc::Spec;
use serde_json::Value;

use crate::terminal;

/// There is one standard output, so there is one CSV header to remember.
static ITEMS: LazyLock<Mutex<Items>> = LazyLock::new(Mutex::default);

/// Prints the whole result of a command: `text` for people, `value` for programs.
pub(crate) fn print_result(format: Format, value: &Value, text: String) -> anyhow::Result<()> {
    terminal::print(if format == Format::Human { text } else { render::document(value, format) })
}

/// Prints one of several results.
pub(crate) fn print_item(format: Format, item: &Value) -> anyhow::Result<()> {
    let text = ITEMS.lock().render(&Value::Null, item, format);
    terminal::print(text)
}

/// The text for an operation's output, or for the next item of its stream.
pub(crate) fn text(spec: &Spec, value: &Value, format: Format) -> String {
    match format {
        Format::Csv if spec.streams => ITEMS.lock().render(spec.output(), value, format),
        Format::Human => {
            render::output(spec, crate::vm_state::completed(spec.name, value).as_ref().unwrap_or(value), format)
        }
        _ => render::output(spec, value, format),
    }
}
