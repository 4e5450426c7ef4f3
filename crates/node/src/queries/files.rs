//! The directory of columns and text indexes. Anything in it may be missing at any time.

use std::io::{ErrorKind, Result};
use std::path::Path;

use base::GroupId;
use query_protocol::parts::{DRAFT, Part};
use workers::queries::Parts;

/// The ending of a part that is being removed.
const REMOVED: &str = "removed";

fn unless_missing<T: Default>(outcome: Result<T>) -> Result<T> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) })
}

fn names(directory: &Path) -> Result<Vec<String>> {
    unless_missing(
        directory
            .read_dir()
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()),
    )
}

pub(super) fn parts(directory: &Path) -> Result<Parts> {
    let mut parts = Parts::new();
    for (group, part) in names(directory)?.iter().filter_map(|name| Part::parse(name)) {
        parts.entry(GroupId(group)).or_default().push(part);
    }
    Ok(parts)
}

pub(super) fn bytes(part: &Path) -> Result<u64> {
    part.read_dir()?.map(|entry| Ok(entry?.metadata()?.len())).sum()
}

/// The name goes first, so that a crash leaves no half of a part.
pub(super) fn remove_part(part: &Path) -> Result<()> {
    let removed = part.with_extension(REMOVED);
    unless_missing(std::fs::rename(part, &removed).and_then(|()| std::fs::remove_dir_all(removed)))
}

pub(super) fn remove_drafts(directory: &Path) -> Result<()> {
    let mut drafts = names(directory)?.into_iter().filter(|name| name.starts_with(DRAFT) || name.ends_with(REMOVED));
    drafts.try_for_each(|name| unless_missing(std::fs::remove_dir_all(directory.join(name))))
}
