//! Finds circles among objects that wait for each other.

use std::collections::BTreeSet;

/// Whether `name` would wait for itself if it waited for `awaited`.
pub(crate) fn leads_back<'a>(
    name: &str,
    awaited: &'a [String],
    awaited_by: impl Fn(&str) -> Option<&'a Vec<String>>,
) -> bool {
    let mut seen = BTreeSet::new();
    let mut open: Vec<&String> = awaited.iter().collect();
    while let Some(other) = open.pop() {
        if other == name {
            return true;
        }
        if seen.insert(other) {
            open.extend(awaited_by(other).into_iter().flatten());
        }
    }
    false
}
