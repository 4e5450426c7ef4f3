//! Copies a sparse file that nobody writes to.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use rustix::fs::{SeekFrom, ioctl_ficlone, seek};
use rustix::io::Errno;

use super::files;

/// So much is copied and synced at a time. More would delay the syncs of the node's log, and the node's shutdown.
const STEP_BYTES: u64 = 16 << 20;

/// How far a copy has come.
#[derive(Default)]
pub struct CopyProgress(AtomicU8);

impl CopyProgress {
    #[must_use]
    pub fn percent(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, done: u64, total: u64) {
        self.0.store((done.saturating_mul(100) / total.max(1)).min(100) as u8, Ordering::Relaxed);
    }
}

/// Creates `target` with the data and the holes of `source`.
pub(super) async fn copy(source: File, target: &Path, progress: &CopyProgress) -> io::Result<()> {
    let about = source.metadata()?;
    let pair = Arc::new((source, files::create(target, about.len()).await?));
    // On XFS and Btrfs the two can share their blocks.
    let shared = pair.clone();
    if tokio::task::spawn_blocking(move || ioctl_ficlone(&shared.1, &shared.0)).await?.is_ok() {
        return Ok(());
    }
    let (total, mut done, mut offset) = (about.blocks() * 512, 0, 0);
    while offset < about.len() {
        files::check_space(target, total.saturating_sub(done))?;
        let shared = pair.clone();
        offset = tokio::task::spawn_blocking(move || step(&shared.0, &shared.1, offset)).await??;
        done += STEP_BYTES;
        progress.set(done, total);
    }
    Ok(())
}

/// Copies the next data from `offset` on, and returns where to continue.
fn step(mut source: &File, mut target: &File, mut offset: u64) -> io::Result<u64> {
    let mut left = STEP_BYTES;
    while left > 0 {
        let start = match seek(source, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => return Ok(u64::MAX),
            start => start?,
        };
        let length = (seek(source, SeekFrom::Hole(start))? - start).min(left);
        source.seek(io::SeekFrom::Start(start))?;
        target.seek(io::SeekFrom::Start(start))?;
        if io::copy(&mut source.take(length), &mut target)? != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        (offset, left) = (start + length, left - length);
    }
    target.sync_data()?;
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[tokio::test]
    async fn data_and_holes_are_copied() {
        let folder = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| folder.path().join(name));
        let source = files::create(&from, 4 * STEP_BYTES).await.unwrap();
        source.write_all_at(&b"seven b".repeat(STEP_BYTES as usize / 6), 70_000).unwrap();
        source.write_all_at(b"late", 3 * STEP_BYTES).unwrap();
        copy(source, &to, &CopyProgress::default()).await.unwrap();
        assert!(std::fs::read(&from).unwrap() == std::fs::read(&to).unwrap());
        assert!(to.metadata().unwrap().blocks() * 512 < 2 * STEP_BYTES);
    }
}
