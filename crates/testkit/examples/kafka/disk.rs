//! The device and the files that hold the brokers' data.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::fs::{Advice, fadvise, major, minor, syncfs};
use testkit::{holds_for, wait_until};

const SECTOR_BYTES: u64 = 512;
const WRITTEN_FIELD: usize = 6;
const DISCARDED_FIELD: usize = 13;
const QUIET_PERIOD: Duration = Duration::from_millis(400);
/// Idle brokers write a little too, such as the duplicates of checkpoints.
const QUIET_BYTES_MAX: u64 = 1_536 << 10;
const SETTLE_LIMIT: Duration = Duration::from_secs(30);

pub struct Disk {
    folder: File,
    counters: String,
}

impl Disk {
    pub fn of(path: &Path) -> anyhow::Result<Disk> {
        let folder = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let device = folder.metadata()?.dev();
        let counters = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
        let found = Path::new(&counters).exists();
        ensure!(found, "{} is not on a block device: set TMPDIR to a folder on ext4 or XFS", path.display());
        Ok(Disk { folder, counters })
    }

    /// The count includes every process that uses the device.
    pub fn written_bytes(&self) -> anyhow::Result<u64> {
        self.counter(WRITTEN_FIELD)
    }

    /// Writes out the page cache, and waits until background writes and discards have ended.
    pub fn settle(&self) {
        self.settle_for(QUIET_PERIOD);
    }

    /// The same after a load on several partitions, whose archiving muster may put off until that load has paused for 2 s.
    pub fn settle_deferred(&self) {
        self.settle_for(Duration::from_secs(2) + QUIET_PERIOD);
    }

    fn settle_for(&self, period: Duration) {
        let traffic = || anyhow::Ok(self.counter(WRITTEN_FIELD)? + self.counter(DISCARDED_FIELD)?);
        let settled = wait_until(SETTLE_LIMIT, "the disk is quiet", || {
            syncfs(&self.folder)?;
            let before = traffic()?;
            let quiet = || {
                ensure!(
                    traffic()? - before <= QUIET_BYTES_MAX * period.div_duration_f64(QUIET_PERIOD) as u64,
                    "something writes to it"
                );
                Ok(())
            };
            holds_for(period, quiet)?;
            syncfs(&self.folder)?;
            quiet()
        });
        if let Err(error) = settled {
            eprintln!("warning: {error:#}");
        }
    }

    fn counter(&self, field: usize) -> anyhow::Result<u64> {
        let counters = std::fs::read_to_string(&self.counters)?;
        let sectors: u64 = counters.split_whitespace().nth(field).context("the device lacks a counter")?.parse()?;
        Ok(sectors * SECTOR_BYTES)
    }
}

/// The space that the files below `folders` take.
pub fn used_bytes(folders: &[PathBuf]) -> u64 {
    files(folders).iter().flat_map(std::fs::metadata).map(|file| file.blocks() * SECTOR_BYTES).sum()
}

/// Drops the files below `folders` from the page cache. They must be synced.
pub fn evict(folders: &[PathBuf]) -> anyhow::Result<()> {
    Ok(files(folders).iter().flat_map(File::open).try_for_each(|file| fadvise(file, 0, None, Advice::DontNeed))?)
}

/// Errors are ignored, because the brokers may delete files meanwhile.
fn files(folders: &[PathBuf]) -> Vec<PathBuf> {
    let entries = folders.iter().flat_map(std::fs::read_dir).flatten().flatten();
    let below = entries.flat_map(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => files(&[entry.path()]),
        Ok(kind) if kind.is_file() => vec![entry.path()],
        _ => Vec::new(),
    });
    below.collect()
}
