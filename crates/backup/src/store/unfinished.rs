//! Half-written files in a directory store. A file is written as `NAME#N` and then renamed, so a node that dies leaves it
//! under a name that listings hide. S3 keeps nothing of a PUT that breaks off.

use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::{BACKUPS, CHUNKS, CONDEMNED, LOCKS};
use crate::limits::STORE_REQUEST_TIMEOUT;

/// Removes those that were last changed before `before_ms`. A file that cannot be removed only takes space, and the next call
/// tries again.
pub(super) async fn remove(root: PathBuf, before_ms: i64) {
    let Ok(before_ms) = u64::try_from(before_ms) else { return };
    let before = SystemTime::UNIX_EPOCH + Duration::from_millis(before_ms);
    let work = crate::codec::blocking(move || {
        let chunk_folders = entries(&root.join(CHUNKS)).map(|entry| entry.path());
        let files =
            chunk_folders.chain([BACKUPS, CONDEMNED].map(|it| root.join(it))).flat_map(|folder| entries(&folder));
        remove_older(files, before);
        // Locks are written without holding one.
        remove_older(entries(&root.join(LOCKS)), before - STORE_REQUEST_TIMEOUT);
    });
    let _ = tokio::time::timeout(STORE_REQUEST_TIMEOUT, work).await;
}

pub(super) async fn tidy(folder: PathBuf, is_unused: bool) {
    let work = crate::codec::blocking(move || {
        // A file's time comes from the server of the file system. If that is behind, a failed upload is repeated.
        for file in entries(&folder).filter(|file| is_unfinished(&file.file_name().to_string_lossy())) {
            let age = file.metadata().and_then(|it| it.modified()).ok().and_then(|changed| changed.elapsed().ok());
            if is_unused || age > Some(STORE_REQUEST_TIMEOUT) {
                let _ = std::fs::remove_file(file.path());
            }
        }
        if is_unused {
            let _ = std::fs::remove_dir(&folder);
        }
    });
    let _ = tokio::time::timeout(STORE_REQUEST_TIMEOUT, work).await;
}

fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten()
}

fn remove_older(files: impl Iterator<Item = DirEntry>, before: SystemTime) {
    for file in files.filter(|file| is_unfinished(&file.file_name().to_string_lossy())) {
        if file.metadata().and_then(|it| it.modified()).is_ok_and(|changed| changed < before) {
            let _ = std::fs::remove_file(file.path());
        }
    }
}

fn is_unfinished(name: &str) -> bool {
    name.split_once('#').is_some_and(|(_, number)| number.parse::<u64>().is_ok())
}
