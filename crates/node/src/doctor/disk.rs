//! The disk of the data directory: its space, its file system, and how long a sync takes.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base::Mesh;
use base::limits::WAL_SEGMENT_BYTES;
use operations::limits::{DISK_SYNC_WARNING, DOCTOR_DISK_TIMEOUT};
use ports::Finding;
use ports::limits::DISK_ALERT_PERCENT;
use rpc::human;
use tokio::sync::Mutex;

use crate::disk::{BTRFS, large_sector_warning};

const SYNCS: usize = 15;
/// The nodes of a large cluster measure at the same moment, and may share their storage.
const SYNCS_AMONG_MANY: usize = 5;
const BLOCK_BYTES: usize = 4 << 10;
/// A slow disk is not measured for longer.
const MEASURE_FOR: Duration = Duration::from_secs(1);
/// From statfs(2).
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];
const TESTED: [(u32, &str); 3] = [(0xef53, "ext4"), (0x5846_5342, "XFS"), (BTRFS, "Btrfs")];
/// NFS, SMB2 and CIFS.
const REMOTE: [u32; 3] = [0x6969, 0xfe53_4d42, 0xff53_4d42];

/// Held by the thread that measures, so that a disk that hangs holds up one thread, however often the doctor runs.
static MEASURING: Mutex<()> = Mutex::const_new(());

/// If the directory does not exist yet, this checks the one in which it would be created.
pub(super) async fn check(data_dir: &Path, mesh: Mesh) -> Vec<Finding> {
    let syncs = if mesh == Mesh::Full { SYNCS } else { SYNCS_AMONG_MANY };
    let dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let measure = async move {
        let turn = MEASURING.lock().await;
        let measured = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(&dir);
            space(existing)
                .into_iter()
                .chain(sectors(existing))
                .chain([sync(existing, sync_times(existing, syncs))])
                .collect()
        });
        measured.await.unwrap_or_default()
    };
    tokio::time::timeout(Duration::from_millis(DOCTOR_DISK_TIMEOUT.0), measure).await.unwrap_or_else(|_| {
        let message = format!("the disk of {} did not answer within {DOCTOR_DISK_TIMEOUT}", data_dir.display());
        vec![Finding::error("disk-sync", message, "look for errors in `dmesg`, and for a frozen or lost file system")]
    })
}

fn sectors(dir: &Path) -> Option<Finding> {
    let remedy = "use a disk with sectors of at most 4 KiB, or with power-loss protection";
    Some(Finding::warning("disk-sectors", large_sector_warning(dir)?, remedy))
}

fn space(dir: &Path) -> Option<Finding> {
    let (space, kind) = (rustix::fs::statvfs(dir).ok()?, rustix::fs::statfs(dir).ok()?.f_type as u32);
    let (free, used) = (space.f_bavail * space.f_frsize, space.f_blocks.saturating_sub(space.f_bfree) * space.f_frsize);
    let (check, percent, dir) = ("disk", used * 100 / (used + free).max(1), dir.display());
    let message = format!("{dir} has {} free, and is {percent}% full", human::mebibytes(free >> 20));
    let (more, elsewhere) = ("free space there, or enlarge the file system", "put the data directory on a local disk");
    Some(if free < 2 * WAL_SEGMENT_BYTES {
        let needed = human::mebibytes((2 * WAL_SEGMENT_BYTES) >> 20);
        Finding::error(check, format!("{message}; the log needs {needed}"), more)
    } else if IN_MEMORY.contains(&kind) {
        Finding::warning(check, format!("{dir} is in memory, so a reboot loses the node's data"), elsewhere)
    } else if REMOTE.contains(&kind) {
        Finding::warning(check, format!("{dir} is on a network file system, whose syncs and locks may fail"), elsewhere)
    } else if percent >= DISK_ALERT_PERCENT {
        Finding::warning(check, message, more)
    } else if let Some((_, name)) = TESTED.iter().find(|(magic, _)| *magic == kind) {
        Finding::ok(check, format!("{message}; it is on {name}"))
    } else {
        Finding::ok(
            check,
            format!("{message}; its file system is none of ext4, XFS and Btrfs, on which muster is tested"),
        )
    })
}

/// Sorted, and not empty.
fn sync_times(dir: &Path, syncs: usize) -> io::Result<Vec<Duration>> {
    let suffix = u64::from_le_bytes(crate::random::bytes().map_err(io::Error::other)?);
    let path: PathBuf = dir.join(format!(".muster-doctor-{suffix:x}"));
    let mut file = File::create_new(&path)?;
    std::fs::remove_file(&path)?;
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || (times.len() < syncs && began.elapsed() < MEASURE_FOR) {
        let start = Instant::now();
        file.write_all(&[0x5a; BLOCK_BYTES])?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

fn sync(dir: &Path, times: io::Result<Vec<Duration>>) -> Finding {
    let check = "disk-sync";
    let times = match times {
        Ok(times) => times,
        Err(error) => {
            let remedy = match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free space there",
                _ => "make it a directory that the node's user can write to, or choose another data directory",
            };
            return Finding::error(check, format!("cannot write to {}: {error}", dir.display()), remedy);
        }
    };
    let [median, slowest] = [times.len() / 2, times.len() - 1].map(|at| times[at].as_secs_f64() * 1e3);
    let message = format!("a sync takes {median:.1} ms, the slowest of {} took {slowest:.1} ms", times.len());
    if median < DISK_SYNC_WARNING.0 as f64 {
        return Finding::ok(check, message);
    }
    Finding::warning(check, message, "every write waits for a sync: use an SSD, and keep other work off this disk")
}

#[cfg(test)]
mod tests {
    use ports::Severity;

    use super::*;

    #[test]
    fn one_slow_sync_is_no_warning() {
        let judge = |ms: [u64; 3]| sync(Path::new("/"), Ok(ms.map(Duration::from_millis).into())).severity;
        assert_eq!([judge([1, 2, 900]), judge([1, 20, 30])], [Severity::Ok, Severity::Warning]);
    }
}
