//! The manifest that a Compose file becomes. It has one field per line, so that a node's errors can be traced back.

use std::collections::BTreeMap;

use serde_json::Value;

use super::field::{Field, Result};

pub(crate) struct Entry {
    pub name: String,
    line: usize,
    fields: BTreeMap<String, (usize, Value)>,
}

#[derive(Default)]
pub(crate) struct Manifest(BTreeMap<&'static str, Vec<Entry>>);

impl Entry {
    pub fn new(name: String, origin: &Field<'_>) -> Entry {
        Entry { name, line: origin.line(), fields: BTreeMap::new() }
    }

    pub fn set(&mut self, field: &str, origin: &Field<'_>, value: impl Into<Value>) {
        self.fields.insert(field.to_owned(), (origin.line(), value.into()));
    }

    pub fn get(&self, field: &str) -> Option<&Value> {
        Some(&self.fields.get(field)?.1)
    }

    /// The texts of a list, or the one that stands in its place.
    pub fn texts(&self, field: &str) -> Vec<&str> {
        let value = self.get(field);
        value.and_then(Value::as_array).into_iter().flatten().chain(value).filter_map(Value::as_str).collect()
    }

    /// Adds to a list, unless it has the value.
    pub fn push(&mut self, field: &str, origin: &Field<'_>, value: impl Into<Value>) {
        let value = value.into();
        if let (_, Value::Array(list)) =
            self.fields.entry(field.to_owned()).or_insert((origin.line(), Value::Array(Vec::new())))
            && !list.contains(&value)
        {
            list.push(value);
        }
    }

    /// Takes over the fields of a manifest that stand below `x-muster`.
    pub fn extend(&mut self, origin: &Field<'_>) -> Result<()> {
        let Some(extension) = origin.get("x-muster") else { return Ok(()) };
        for (name, field) in extension.entries()? {
            self.set(&name, &field, field.json()?);
        }
        Ok(())
    }
}

impl Manifest {
    /// Several services may bring the same declaration.
    pub fn add(&mut self, list: &'static str, entry: Entry, origin: &Field<'_>) -> Result<()> {
        let entries = self.0.entry(list).or_default();
        match entries.iter().find(|other| other.name == entry.name) {
            None => entries.push(entry),
            Some(other) if other.line == entry.line && other.fields == entry.fields => {}
            Some(other) => {
                return Err(origin.problem(format!(
                    "becomes {}, like the one in {}; rename one",
                    entry.name,
                    origin.sources.place(other.line)
                )));
            }
        }
        Ok(())
    }

    /// The text, and for each of its lines the one from which it comes.
    pub fn write(self) -> (Vec<usize>, String) {
        let mut lines = Vec::new();
        for list in ["volumes", "secrets", "apps"] {
            lines.push((1, format!("{list}:\n")));
            for entry in self.0.get(list).into_iter().flatten() {
                lines.push((entry.line, format!("- name: {}\n", Value::from(entry.name.as_str()))));
                lines.extend(
                    entry
                        .fields
                        .iter()
                        .map(|(name, (line, value))| (*line, format!("  {}: {value}\n", Value::from(name.as_str())))),
                );
            }
        }
        lines.into_iter().unzip()
    }
}
