//! Works out the changes for a manifest, and tries each on a copy of the cluster's state.

use std::collections::BTreeMap;

use base::ErrorCode;
use rpc::{OpError, human};
use serde_json::Value;
use textfiles::yaml::Node;

use super::KINDS;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, name_of, typed};
use crate::vm::settings::Settings;

const ERRORS_NAMED_MAX: usize = 20;

impl Planner<'_> {
    /// A change for each entry, in the order in which they can be made. One without steps changes nothing.
    pub(super) fn plan(mut self, file: &Node) -> Result<Vec<Change>, OpError> {
        let manifest = self.manifest;
        let of_kind = |kind: &'static Kind| kind.entries(manifest).enumerate().map(move |entry| (kind, entry));
        let mut entries: Vec<_> = KINDS.into_iter().flat_map(of_kind).collect();
        entries.sort_by_key(|(kind, (_, entry))| self.phase(kind, entry));
        let (mut changes, mut seen) = (Vec::new(), BTreeMap::new());
        let mut errors = Vec::new();
        for (kind, (index, entry)) in entries {
            let (path, name) = if kind.is_single() {
                (kind.list.to_owned(), "settings")
            } else {
                (format!("{}[{index}]", kind.list), name_of(entry))
            };
            let mut change =
                Change { kind: kind.noun.into(), name: name.into(), line: file.line_of(&path), ..Change::default() };
            let planned = match entry.get("name").and_then(|_| seen.insert((kind.list, name), change.line)) {
                Some(line) => Err(OpError::invalid_argument(format!("it is also declared in line {line}"))),
                None => self.plan_entry(kind, &mut change, entry),
            };
            let Err(error) = planned else {
                changes.push(change);
                continue;
            };
            let line = file.line_of(&format!("{path}.{}", error.field.as_deref().unwrap_or_default()));
            let also = self.also_missing(kind, entry, &error);
            let message = format!("line {line}: {} {}: {}{also}", kind.noun, human::shorten(name, 80), error.message);
            // Without a role, every later entry would fail for the same reason.
            let ends_all = crate::revocation::check(self.call, &self.state).is_err();
            errors.push(OpError { message, field: None, ..error });
            if ends_all || errors.len() == ERRORS_NAMED_MAX {
                break;
            }
        }
        joined(errors).map_or(Ok(changes), Err)
    }

    /// The end of a sentence about what else an entry needs, beside the cause of its `error`.
    fn also_missing(&self, kind: &Kind, entry: &Value, error: &OpError) -> String {
        let has_settings = error.code != ErrorCode::PermissionDenied && ["vm", "app", "job"].contains(&kind.noun);
        let settings = has_settings.then(|| typed::<Settings>(entry).ok()).flatten();
        let mut missing = settings.map(|settings| settings.missing(&self.state)).unwrap_or_default();
        let named: Vec<_> = error.message.split([' ', '"', ';', ':', ',']).collect();
        let is_news = |name: &str| !named.contains(&name) && self.call.principal.sees(name);
        missing.retain(|object| object.rsplit(' ').next().is_some_and(is_news));
        if missing.is_empty() { String::new() } else { format!("; also missing: {}", missing.join(", ")) }
    }

    fn plan_entry(&mut self, kind: &Kind, change: &mut Change, entry: &Value) -> Result<(), OpError> {
        if entry["state"] == "absent" {
            (kind.absent)(self, change, entry)?;
            change.action = "delete".into();
        } else {
            (kind.present)(self, change, entry)?;
            if ["vm", "app"].contains(&kind.noun) && !change.steps.is_empty() {
                change.add_notes(typed::<Settings>(entry).ok().and_then(|it| it.open_clone_warning(&self.state, None)));
            }
        }
        crate::revocation::check(self.call, &self.state).map_err(|_| {
            OpError::failed_precondition("you would lose your own role before the file is applied")
                .hint("let another administrator apply it, or use `muster user revoke`")
        })
    }

    /// What others need comes first. Records and volumes are deleted only after all else has worked.
    fn phase(&self, kind: &Kind, entry: &Value) -> u8 {
        match (kind.noun, entry["state"] == "absent") {
            ("topic", false) if entry["config"].get(stream::topic::REMOTE_STORAGE).is_some() => 1,
            ("cluster" | "tier" | "topic" | "volume" | "secret", false) | ("user", _) => 0,
            ("acl", false) | ("group", _) => 1,
            ("acl" | "vm" | "app" | "job", true) => 2,
            // It may give up a volume that a new VM gets.
            ("vm", false) if self.state.vm(name_of(entry)).is_some() => 3,
            ("vm" | "app" | "job", false) => 4,
            _ => 5,
        }
    }
}

/// One error with a line for each of these, and the code of the first.
fn joined(mut errors: Vec<OpError>) -> Option<OpError> {
    if errors.len() < 2 {
        return errors.pop();
    }
    let more = if errors.len() == ERRORS_NAMED_MAX {
        "
later entries were not checked"
    } else {
        ""
    };
    let lines: Vec<_> = errors.iter().map(|error| error.message.as_str()).collect();
    let mut hints: Vec<_> = errors.iter().filter_map(|error| error.hint.as_deref()).collect();
    hints.dedup();
    Some(OpError {
        hint: (!hints.is_empty()).then(|| hints.join("; ")),
        ..OpError::new(errors[0].code, lines.join("\n") + more)
    })
}
