//! What a plan says about one object.

use std::collections::{BTreeMap, BTreeSet};

use rpc::human;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::declaration::HIDDEN;

/// Of a value in the human form.
const VALUE_COLUMNS_MAX: usize = 1_000;

/// The change to one object.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// `create`, `update` or `delete`.
    pub action: String,
    /// `cluster`, `topic`, `volume`, `secret`, `vm`, `app`, `user` or `acl`. The command line adds `image`.
    pub kind: String,
    /// Of an ACL, its user. Of the cluster, `settings`.
    pub name: String,
    /// Where its entry begins in the file.
    pub line: usize,
    /// The command line names the file of that line, if it is not the first of a Compose project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    pub(crate) fields: Vec<Difference>,
    /// A consequence, such as a restart.
    pub note: Option<String>,
    /// Which data it destroys; null if none.
    pub data_loss: Option<String>,
    /// The calls that make the change, in order. Empty unless they were asked for.
    pub steps: Vec<Step>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Difference {
    field: String,
    /// Null if it is not set.
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Step {
    pub operation: String,
    pub input: Value,
}

impl Change {
    pub(crate) fn step(&mut self, operation: &'static str, input: Value) {
        self.steps.push(Step { operation: operation.into(), input });
    }

    pub(crate) fn add_notes(&mut self, notes: impl IntoIterator<Item = String>) {
        self.note = self.note.take().into_iter().chain(notes).reduce(|all, next| format!("{all}; {next}"));
    }

    /// Notes how two entries differ. `before` is null for a new object.
    pub(crate) fn compare(&mut self, before: &Value, after: &Value) {
        self.action = if before.is_null() { "create" } else { "update" }.into();
        let [before, after] = [before, after].map(flatten);
        for field in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [from, to] = [&before, &after].map(|fields| fields.get(field).cloned());
            if from != to && field != "name" {
                self.fields.push(Difference { field: field.clone(), from, to });
            }
        }
    }

    /// Hides the values of the fields that begin with one of these.
    pub(crate) fn hide(&mut self, prefixes: &[&str]) {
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
pub(crate) fn text(change: &Change) -> String {
    let sign = match change.action.as_str() {
        "create" => '+',
        "delete" => '-',
        _ => '~',
    };
    let shown = |value: Option<&String>| human::shorten(value.map_or("(not set)", String::as_str), VALUE_COLUMNS_MAX);
    let mut lines = Vec::new();
    for difference in &change.fields {
        let field = shown(Some(&difference.field));
        let from = shown(difference.from.as_ref());
        let to = shown(difference.to.as_ref());
        lines.push(match sign {
            '+' => format!("{field}: {to}"),
            '-' => format!("{field}: {from}"),
            _ => format!("{field}: {from} -> {to}"),
        });
    }
    if let Some(note) = &change.note {
        lines.push(format!("note: {note}"));
    }
    if let Some(data_loss) = &change.data_loss {
        lines.push(format!("DATA LOSS: {data_loss}"));
    }
    let lines: String = lines.iter().map(|line| format!("    {}\n", human::one_line(line))).collect();
    format!("{sign} {} {}\n{lines}", human::one_line(&change.kind), human::one_line(&change.name))
}
