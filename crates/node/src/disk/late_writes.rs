//! Waits for the writes that an earlier process has left under way.
//!
//! A write through io_uring outlives a killed process, and with it the lock on the data directory. If the disk holds that write back,
//! the next process could confirm records at the same offset, and the old write would then overwrite them.
//!
//! The kernel keeps a descriptor open until its last write has completed. So each descriptor that io_uring may write through holds
//! a shared lock, and a new process reads nothing before it has had an exclusive lock on each such file.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use journal::FileId;
use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, retry_on_intr};

use crate::error::NodeError;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Makes later processes wait until this descriptor is closed and its writes have completed.
pub(super) fn announce(file: &File) -> io::Result<()> {
    Ok(retry_on_intr(|| flock(file, FlockOperation::LockShared))?)
}

/// Returns once no write to a journal in `journal_dir` is under way. The caller holds the data directory's lock.
///
/// # Errors
/// [`NodeError::LateWrite`] if one is still under way after `patience`.
pub(crate) fn wait_for_late_writes(journal_dir: &Path, patience: Duration) -> Result<(), NodeError> {
    let deadline = Instant::now() + patience;
    for path in wal_segments(journal_dir).map_err(NodeError::file("read", journal_dir))? {
        let is_busy = || is_being_written(&path).map_err(NodeError::file("lock", &path));
        if is_busy()? {
            tracing::warn!(path = %path.display(), "waiting for the disk to finish a write of the previous process");
        }
        while is_busy()? {
            if Instant::now() >= deadline {
                return Err(NodeError::LateWrite { path, waited_s: patience.as_secs() });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// Those in a directory, and in the directories of its engines.
fn wal_segments(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut segments = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if matches!(FileId::parse(&name), Some(FileId::Wal(_))) {
            segments.push(entry.path());
        } else if name.starts_with("engine-") && entry.path().is_dir() {
            segments.extend(wal_segments(&entry.path())?);
        }
    }
    Ok(segments)
}

fn is_being_written(path: &Path) -> io::Result<bool> {
    // NFS grants an exclusive lock only to a writer.
    let file = File::options().read(true).write(true).open(path).or_else(|_| File::open(path))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(flock(&file, FlockOperation::Unlock).map(|()| false)?),
        Err(Errno::WOULDBLOCK) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::files::{Access, Files};
    use super::*;

    #[test]
    fn a_descriptor_that_outlives_its_process_is_awaited() {
        for engine in ["", "engine-2"] {
            let journal = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(journal.path().join(engine)).unwrap();
            let files = Files::of(&journal.path().join(engine));
            files.create(FileId::Wal(1), 4_096, true).unwrap();
            // This is what the kernel still holds of a killed process.
            let in_flight = files.opened(FileId::Wal(1), Access::Durable).unwrap();
            drop(files);
            let refusal = wait_for_late_writes(journal.path(), Duration::ZERO).unwrap_err().to_string();
            assert!(refusal.contains(&FileId::Wal(1).name()) && refusal.contains("dmesg"), "{refusal}");
            std::thread::scope(|scope| {
                let waiting = scope.spawn(|| wait_for_late_writes(journal.path(), Duration::from_secs(60)));
                drop(in_flight);
                waiting.join().unwrap().unwrap();
            });
        }
    }
}
