//! Where the input and output of clients are kept while they run.

use std::fs::File;
use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::Context;
use tempfile::TempDir;

const MEMORY: &str = "/dev/shm";
/// Room for all that a consumer prints of the largest topic. A container often has only 64 MiB there.
const FREE_BYTES_MIN: u64 = 8 << 30;

static PLACE: OnceLock<PathBuf> = OnceLock::new();

/// From now on they are kept in memory, if there is room. Whether there is.
///
/// For measurements: clients come and go dozens of times a second, and on the nodes' disk, removing their files delays syncs.
#[must_use]
pub fn keep_scratch_in_memory() -> bool {
    let roomy = rustix::fs::statvfs(MEMORY).is_ok_and(|it| it.f_bavail * it.f_frsize >= FREE_BYTES_MIN);
    if roomy {
        PLACE.get_or_init(|| MEMORY.into());
    }
    roomy
}

fn place() -> PathBuf {
    PLACE.get().cloned().unwrap_or_else(std::env::temp_dir)
}

pub(crate) fn folder() -> anyhow::Result<TempDir> {
    tempfile::tempdir_in(place()).context("cannot make a temporary folder")
}

pub(crate) fn file() -> anyhow::Result<File> {
    tempfile::tempfile_in(place()).context("cannot make a temporary file")
}
