//! Makes room in a data directory for another node. The directory may be a mount point, so everything stays inside it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::error::NodeError;

/// Directories of members that have not started yet.
const JOINING: &str = "joining-";
/// Directories of nodes that were set aside.
const FORMER: &str = "former-";
/// The file that makes a directory a member's. It leaves first and arrives last, so no node starts on half of its data.
const RECORD: &str = "cluster";

/// Where the new member's files wait. A repeated attempt finds the same key there, unless it has another token: the member that the
/// first one has admitted may be removed by then.
#[must_use]
pub fn staging_dir(dir: &Path, cluster: base::ClusterId, token_id: u64) -> PathBuf {
    dir.join(format!("{JOINING}{cluster}-{token_id}"))
}

/// Moves the stopped node's files into a new directory, which it returns, and those in `staging` into their place.
///
/// # Errors
/// If a node runs, or a file cannot be moved.
pub fn set_aside(config: &Config, staging: Option<&Path>) -> Result<Option<PathBuf>, NodeError> {
    let dir = &config.data_dir;
    let _lock = crate::lock_dir(dir, "lock")?;
    let mut names = (1..u32::MAX).map(|number| dir.join(format!("{FORMER}{number}")));
    let former = names.find(|path| !path.exists()).expect("no directory has so many entries");
    let settings = config.shown();
    let mut old = entries(dir).map_err(NodeError::file("read", dir))?;
    // Such as a kernel or a key file.
    old.retain(|path| !settings.iter().filter_map(|it| it.1.as_str()).any(|named| Path::new(named).starts_with(path)));
    if let Err(error) = old.iter().try_for_each(|path| move_into(path, &former)) {
        // A mount point cannot be moved. The node must not be left in two halves.
        let moved = entries(&former).unwrap_or_default();
        moved.iter().rev().try_for_each(|path| move_into(path, dir))?;
        let _ = fs::remove_dir(&former);
        return Err(error);
    }
    if let Some(staging) = staging {
        let new = entries(staging).map_err(NodeError::file("read", staging))?;
        new.iter().rev().try_for_each(|path| move_into(path, dir))?;
        fs::remove_dir_all(staging).map_err(NodeError::file("delete", staging))?;
    }
    Ok((!old.is_empty()).then_some(former))
}

/// A node's files, beginning with [`RECORD`].
fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let stays = |name: &str| {
        ["lock", "lost+found", "backups"].contains(&name) || [JOINING, FORMER].iter().any(|it| name.starts_with(it))
    };
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| !stays(&entry.file_name().to_string_lossy()));
    entries.sort_by_key(|entry| entry.file_name() != RECORD);
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

fn move_into(path: &Path, dir: &Path) -> Result<(), NodeError> {
    fs::create_dir_all(dir)
        .and_then(|()| fs::rename(path, dir.join(path.file_name().unwrap_or_default())))
        .and_then(|()| File::open(dir)?.sync_all())
        .map_err(NodeError::file("move", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_former_node_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        let config = Config { kernel: Some(dir.join("vmlinux")), ..Config::embedded(dir) };
        fs::write(dir.join("vmlinux"), "kernel").unwrap();
        for (member, former) in [("a", None), ("b", Some("former-1")), ("c", Some("former-2"))] {
            let staging = staging_dir(dir, base::ClusterId::default(), 1);
            fs::create_dir(&staging).unwrap();
            fs::write(staging.join(RECORD), member).unwrap();
            assert_eq!(set_aside(&config, Some(&staging)).unwrap(), former.map(|name| dir.join(name)));
        }
        let files = ["former-1/cluster", "former-2/cluster", "cluster", "vmlinux"];
        assert_eq!(files.map(|name| fs::read_to_string(dir.join(name)).unwrap()), ["a", "b", "c", "kernel"]);
    }
}
