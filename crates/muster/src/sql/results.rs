//! Prints rows as they come, with the columns in the order of the query.

use frontends::csv_table;
use frontends::render::{self, Format};
use itertools::Itertools;
use operations::outputs::ResultColumn;
use operations::sql::typed_value;
use query_protocol::SqlType;
use rpc::human;
use serde_json::{Value, json};

use crate::terminal;

/// A longer result is printed as several tables, so that it need not be kept.
const TABLE_ROWS_MAX: usize = 1_000;
/// The width of a value on a terminal, if the result has more than two columns.
const CELL_WIDTH_MAX: usize = 60;

pub(super) struct Results {
    format: Format,
    as_text: bool,
    columns: Vec<(String, SqlType)>,
    table: Vec<Vec<String>>,
}

impl Results {
    pub fn new(format: Format, as_text: bool) -> Results {
        Results { format, as_text, columns: Vec::new(), table: Vec::new() }
    }

    pub fn begin(&mut self, columns: Vec<ResultColumn>) -> anyhow::Result<()> {
        for ResultColumn { mut name, sql_type } in columns {
            // An object would keep only one of two fields with the same name.
            while matches!(self.format, Format::Json | Format::Yaml)
                && self.columns.iter().any(|(taken, _)| *taken == name)
            {
                name.push('_');
            }
            self.columns.push((name, SqlType::named(&sql_type).unwrap_or(SqlType::Text)));
        }
        if self.format == Format::Csv {
            terminal::print(csv_table::write([self
                .columns
                .iter()
                .map(|(name, _)| csv_table::as_text(name))
                .collect()]))?;
        }
        Ok(())
    }

    /// The values are strings or null.
    pub fn add(&mut self, rows: Vec<Vec<Value>>) -> anyhow::Result<()> {
        match self.format {
            _ if rows.is_empty() => Ok(()),
            Format::Human => rows.iter().try_for_each(|row| self.add_to_table(row)),
            Format::Csv => terminal::print(csv_table::write(rows.iter().map(|row| self.csv(row)))),
            Format::Json | Format::Yaml => terminal::print(rows.into_iter().map(|row| self.object(row)).join("\n")),
        }
    }

    pub fn finish(&mut self) -> anyhow::Result<()> {
        if self.format != Format::Human {
            return Ok(());
        }
        let names: Vec<_> = self.columns.iter().map(|(name, _)| human::one_line(name)).collect();
        terminal::print(human::table(&names.iter().map(String::as_str).collect_vec(), &std::mem::take(&mut self.table)))
    }

    fn add_to_table(&mut self, row: &[Value]) -> anyhow::Result<()> {
        if self.table.len() == TABLE_ROWS_MAX {
            self.finish()?;
        }
        let is_narrow = row.len() > 2 && terminal::is_read_by_a_person();
        let texts = row.iter().map(|value| value.as_str().unwrap_or("NULL"));
        self.table.push(
            texts.map(|text| if is_narrow { human::shorten(text, CELL_WIDTH_MAX) } else { text.to_owned() }).collect(),
        );
        Ok(())
    }

    fn csv(&self, row: &[Value]) -> Vec<String> {
        let texts = row.iter().map(|value| value.as_str().unwrap_or_default());
        texts
            .zip(&self.columns)
            .map(|(text, (_, it))| if *it == SqlType::Text { csv_table::as_text(text) } else { text.to_owned() })
            .collect()
    }

    fn object(&self, row: Vec<Value>) -> String {
        let fields = row.into_iter().zip(&self.columns).map(|(value, (name, sql_type))| match value {
            Value::String(text) if !self.as_text => (name, typed_value(text, *sql_type)),
            value => (name, value),
        });
        if self.format == Format::Yaml {
            format!(
                "---\n{}",
                fields.map(|(name, value)| render::document(&json!({ name: value }), Format::Yaml)).join("\n")
            )
        } else {
            format!("{{{}}}", fields.map(|(name, value)| format!("{}:{value}", json!(name))).join(","))
        }
    }
}
