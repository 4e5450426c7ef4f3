//! Backups and their progress as text.

use rpc::human;
use serde_json::Value;

use crate::common::count;

pub(super) fn size(bytes: &Value) -> String {
    human::size_rounded_up(bytes.as_u64().unwrap_or(0))
}

/// Such as `2 topics, 1 VM`.
pub(super) fn contents(backup: &Value) -> String {
    let kinds = [("topics", "topic"), ("vms", "VM"), ("volumes", "volume"), ("images", "image")];
    let counts = kinds.map(|(field, what)| (backup[field].as_u64().unwrap_or(0) as usize, what));
    let parts = counts.into_iter().filter(|(number, _)| *number > 0).map(|(number, what)| count(number, what));
    std::iter::once("state".to_owned()).chain(parts).collect::<Vec<_>>().join(", ")
}

/// One item of a stream. `details` follow the last one, if it has a backup.
pub(super) fn text(item: &Value, details: fn(&Value) -> String) -> String {
    let step = human::text(&item["step"]);
    if item["done"] != true {
        return match (&item["done_bytes"], &item["total_bytes"]) {
            (done, _) if done == 0 => step,
            (done, Value::Null) => format!("{step}: {}", size(done)),
            (done, total) => format!("{step}: {} of {}", size(done), size(total)),
        };
    }
    let notes = item["notes"].as_array().into_iter().flatten().map(|note| format!("\nnote: {}", human::text(note)));
    format!("{step}{}{}", details(&item["backup"]), notes.collect::<String>())
}
