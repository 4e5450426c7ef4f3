//! Outputs as people or programs want them.

use rpc::{Human, OpError, Spec};
use serde_json::Value;

use crate::csv_table;

/// What an output is wanted for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Format {
    Human,
    Json,
    Yaml,
    Csv,
}

/// A whole value for programs, without a newline at its end.
#[must_use]
pub fn document(value: &Value, format: Format) -> String {
    match format {
        Format::Human | Format::Json => format!("{value:#}"),
        Format::Yaml => yaml(value),
        Format::Csv => csv_table::of_object(&Value::Null, value),
    }
}

/// The items of a stream for programs: lines of JSON, YAML documents, or rows under one header.
#[derive(Default)]
pub struct Items {
    columns: Vec<String>,
}

impl Items {
    /// The next item, without a newline at its end. `schema` may be null.
    pub fn render(&mut self, schema: &Value, item: &Value, format: Format) -> String {
        match format {
            Format::Human | Format::Json => item.to_string(),
            Format::Yaml => format!("---\n{}", yaml(item)),
            Format::Csv => csv_table::next_row(&mut self.columns, schema, item),
        }
    }
}

fn yaml(value: &Value) -> String {
    // Quoted text does not depend on the line ends that follow it, which shells strip.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    // JSON is YAML too.
    let text = serde_saphyr::to_string_with_options(value, options).unwrap_or_else(|_| value.to_string());
    text.trim_end_matches('\n').to_owned()
}

fn csv(spec: &Spec, value: &Value) -> String {
    let list = match spec.human {
        Human::Table { rows, .. } => rows.strip_prefix('/'),
        _ => spec.pages.map(|pages| pages.rows),
    };
    match list.filter(|list| value[list].is_array()) {
        Some(list) => csv_table::of_list(&spec.output()["properties"][list], &value[list]),
        None => csv_table::of_object(spec.output(), value),
    }
}

/// An output, or one item of a stream, as text without a newline at its end; empty if there is nothing to print.
#[must_use]
pub fn output(spec: &Spec, value: &Value, format: Format) -> String {
    match format {
        Format::Human => spec.text(value),
        _ if spec.streams => Items::default().render(spec.output(), value, format),
        Format::Csv => csv(spec, value),
        _ => document(value, format),
    }
}

/// A failure as text: what happened, and what to do.
#[must_use]
pub fn failure(error: &OpError, format: Format) -> String {
    match (format, &error.hint) {
        (Format::Json, _) => serde_json::json!({ "error": error }).to_string(),
        (Format::Yaml, _) => yaml(&serde_json::json!({ "error": error })),
        (Format::Human | Format::Csv, Some(hint)) => format!("error: {}\n  {hint}", error.message),
        (Format::Human | Format::Csv, None) => format!("error: {}", error.message),
    }
}
