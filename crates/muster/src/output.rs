//! Standard output for programs, as JSON, YAML or CSV.

use std::sync::LazyLock;

use frontends::render::{self, Format, Items};
use parking_lot::Mutex;
use rpc::Spec;
use serde_json::Value;

use crate::terminal;

/// There is one standard output, so there is one CSV header to remember.
static ITEMS: LazyLock<Mutex<Items>> = LazyLock::new(Mutex::default);

/// Prints the whole result of a command.
pub(crate) fn print_value(format: Format, value: &Value) -> anyhow::Result<()> {
    terminal::print(render::document(value, format))
}

/// Prints one of several results.
pub(crate) fn print_item(format: Format, item: &Value) -> anyhow::Result<()> {
    terminal::print(item_text(format, &Value::Null, item))
}

/// The text for an operation's output, or for the next item of its stream.
pub(crate) fn text(spec: &Spec, value: &Value, format: Format) -> String {
    match format {
        Format::Csv if spec.streams => item_text(format, spec.output(), value),
        Format::Human => {
            render::output(spec, crate::vm_state::completed(spec.name, value).as_ref().unwrap_or(value), format)
        }
        _ => render::output(spec, value, format),
    }
}

fn item_text(format: Format, schema: &Value, item: &Value) -> String {
    ITEMS.lock().render(schema, item, format)
}
