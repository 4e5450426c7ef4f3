//! What processes take of the machine.

use std::time::Duration;

use anyhow::Context;

/// Ticks per second in /proc, on every architecture that Linux shows them on.
const USER_HZ: u64 = 100;

/// Processor time of all these processes, user and system.
///
/// # Errors
/// If one has ended.
pub fn cpu_time(processes: impl IntoIterator<Item = u32>) -> anyhow::Result<Duration> {
    let mut ticks = 0;
    for pid in processes {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("a node has ended")?;
        let fields: Vec<&str> = stat.rsplit_once(')').context("no name in stat")?.1.split_whitespace().collect();
        let field = |at: usize| fields.get(at).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        ticks += field(11) + field(12);
    }
    Ok(Duration::from_millis(ticks * 1_000 / USER_HZ))
}

/// Memory that a process has; 0 if it has ended.
#[must_use]
pub fn resident_mib(pid: u32) -> u64 {
    mebibytes(pid, "VmRSS:")
}

/// The same without the pages of its program.
#[must_use]
pub fn anonymous_mib(pid: u32) -> u64 {
    mebibytes(pid, "RssAnon:")
}

/// The most memory that a process has had since its start or [`reset_peak_memory`].
///
/// # Errors
/// If it has ended.
pub fn peak_mib(pid: u32) -> anyhow::Result<u64> {
    Some(mebibytes(pid, "VmHWM:")).filter(|mib| *mib > 0).context("a node has ended")
}

/// Lets [`peak_mib`] begin again.
///
/// # Errors
/// If the process has ended.
pub fn reset_peak_memory(pid: u32) -> anyhow::Result<()> {
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5").context("cannot reset a node's peak memory")
}

fn mebibytes(pid: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    line.split_whitespace().next().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0) / 1_024
}

/// Bytes that the machine has written to its disks, after a sync. The count of a single process is of no use: it includes a whole
/// folio of the page cache, up to megabytes, for each small write into it.
///
/// # Errors
/// If the kernel does not say.
pub fn written_bytes() -> anyhow::Result<u64> {
    rustix::fs::sync();
    let counts = std::fs::read_to_string("/proc/vmstat")?;
    let kib = counts.lines().find_map(|line| line.strip_prefix("pgpgout ")?.parse::<u64>().ok());
    Ok(kib.context("no pgpgout in /proc/vmstat")? << 10)
}
