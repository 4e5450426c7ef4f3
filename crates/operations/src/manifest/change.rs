//! What a plan says about one object.

use std::collections::{BTreeMap, BTreeSet};

use rpc::human;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{HIDDEN, items};

/// Of a value in the human form.
const VALUE_COLUMNS_MAX: usize = 1_000;

/// The change to one object.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Change {
    /// `create`, `update` or `delete`.
    pub action: &'static str,
    /// `cluster`, `topic`, `volume`, `vm`, `user` or `acl`.
    pub kind: &'static str,
    /// Of an ACL, its user. Of the cluster, `settings`.
    pub name: String,
    /// Where its entry begins in the file.
    pub line: usize,
    pub fields: Vec<Difference>,
    /// A consequence, such as a restart.
    pub note: Option<String>,
    /// Which data it destroys; null if none.
    pub data_loss: Option<&'static str>,
    /// The calls that make the change, in order. Empty unless they were asked for.
    pub steps: Vec<Step>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Difference {
    field: String,
    /// Null if it is not set.
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Step {
    operation: &'static str,
    input: Value,
}

impl Change {
    pub fn step(&mut self, operation: &'static str, input: Value) {
        self.steps.push(Step { operation, input });
    }

    pub fn add_notes(&mut self, notes: impl IntoIterator<Item = String>) {
        self.note = self.note.take().into_iter().chain(notes).reduce(|all, next| format!("{all}; {next}"));
    }

    /// Notes how two entries differ. `before` is null for a new object.
    pub fn compare(&mut self, before: &Value, after: &Value) {
        self.action = if before.is_null() { "create" } else { "update" };
        let [before, after] = [before, after].map(flatten);
        for field in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [from, to] = [&before, &after].map(|fields| fields.get(field).cloned());
            if from != to && field != "name" {
                self.fields.push(Difference { field: field.clone(), from, to });
            }
        }
    }

    /// Hides the values of the fields that begin with one of these.
    pub fn hide(&mut self, prefixes: &[&str]) {
        for difference in self.fields.iter_mut().filter(|it| prefixes.iter().any(|prefix| it.field.starts_with(prefix)))
        {
            difference.from.iter_mut().chain(&mut difference.to).for_each(|value| *value = HIDDEN.into());
        }
    }
}

/// A mapping such as `config` becomes `config.KEY` for each key.
fn flatten(entry: &Value) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut all = BTreeMap::new();
    for (field, value) in entry.as_object().into_iter().flatten() {
        match value {
            Value::Object(inner) => {
                all.extend(inner.iter().map(|(key, value)| (format!("{field}.{key}"), text(value))))
            }
            _ => all.extend([(field.clone(), text(value))]),
        }
    }
    all
}

/// A serialized [`Change`] as lines.
pub(super) fn text(change: &Value) -> String {
    let [action, kind, name] = ["action", "kind", "name"].map(|field| human::text(&change[field]));
    let sign = match action.as_str() {
        "create" => '+',
        "delete" => '-',
        _ => '~',
    };
    let shown = |value: &Value| human::shorten(value.as_str().unwrap_or("(not set)"), VALUE_COLUMNS_MAX);
    let fields = items(&change["fields"]).map(|difference| {
        let [field, from, to] = ["field", "from", "to"].map(|part| shown(&difference[part]));
        match sign {
            '+' => format!("{field}: {to}"),
            '-' => format!("{field}: {from}"),
            _ => format!("{field}: {from} -> {to}"),
        }
    });
    let remarks = [("note", "note"), ("data_loss", "DATA LOSS")];
    let remarks = remarks.iter().filter_map(|(field, title)| Some(format!("{title}: {}", change[*field].as_str()?)));
    let lines: String = fields.chain(remarks).map(|line| format!("    {}\n", human::one_line(&line))).collect();
    format!("{sign} {kind} {name}\n{lines}")
}
