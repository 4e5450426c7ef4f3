//! What a VM has used of its host. It is read from the hypervisor's process, because not every host grants cgroups.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use base::VmId;

use crate::Vmm;
use crate::process::{ProcessIdentity, stat_field};
use crate::record::Record;

/// The kernel's USER_HZ is 100 everywhere.
const TICK_MS: u64 = 10;

/// Totals since the hypervisor started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// The hypervisor's process. Totals of different processes cannot be compared.
    pub pid: u32,
    /// CPU time of guest and hypervisor.
    pub cpu_ms: u64,
    /// Resident memory at the moment.
    pub memory_bytes: u64,
    /// From the host's disks, if the kernel tells.
    pub read_bytes: Option<u64>,
    /// To them.
    pub written_bytes: Option<u64>,
}

impl Vmm {
    /// The space that a VM takes on the host's disk, without its image and its volumes.
    #[must_use]
    pub fn disk_bytes(&self, id: VmId) -> u64 {
        let directory = self.host.directory(id);
        // A root disk that ends with its guest has no name, and is found among the hypervisor's open files.
        let open = self.usage(id).and_then(|usage| std::fs::read_dir(format!("/proc/{}/fd", usage.pid)).ok());
        let device = directory.metadata().map_or(0, |it| it.dev());
        let files = open.into_iter().flatten().flatten().filter_map(|entry| entry.path().metadata().ok());
        let unnamed: BTreeMap<_, _> =
            files.filter(|it| it.nlink() == 0 && it.dev() == device).map(|it| (it.ino(), it.blocks() * 512)).collect();
        directory_bytes(&directory) + unnamed.values().sum::<u64>()
    }

    /// The space that a volume takes with its snapshots.
    #[must_use]
    pub fn volume_bytes(&self, id: u64) -> u64 {
        self.volume_file(id, None).0.parent().map_or(0, directory_bytes)
    }

    /// What a VM has used; none if it has no hypervisor here. Reads its record.
    #[must_use]
    pub fn usage(&self, id: VmId) -> Option<Usage> {
        let process = Record::read(&self.host.directory(id)).ok()??.process?;
        let read = |file| std::fs::read_to_string(format!("/proc/{}/{file}", process.pid)).unwrap_or_default();
        parse(&process, &read("stat"), &(read("status") + &read("io")))
    }
}

/// The space of all files below a directory, as `du` counts it. A file with several names counts once.
#[must_use]
pub fn directory_bytes(directory: &Path) -> u64 {
    let mut files = BTreeMap::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(file) = entry.metadata() else { continue };
            if file.is_dir() {
                directories.push(entry.path());
            }
            files.insert((file.dev(), file.ino()), file.blocks() * 512);
        }
    }
    files.values().sum()
}

/// Fields are numbered as in proc_pid_stat(5).
fn parse(process: &ProcessIdentity, stat: &str, lines: &str) -> Option<Usage> {
    let line =
        |name| lines.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<u64>().ok());
    (stat_field(stat, 22)? == process.start_ticks).then_some(Usage {
        pid: process.pid,
        cpu_ms: (stat_field(stat, 14)? + stat_field(stat, 15)?) * TICK_MS,
        memory_bytes: line("VmRSS:")? << 10,
        read_bytes: line("read_bytes:"),
        written_bytes: line("write_bytes:"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_only_that_of_the_recorded_process() {
        let stat = "7 (qemu) x) S 1 7 7 0 -1 4194304 90 0 0 0 120 30 0 0 20 0 4 0 555 1000 200";
        let lines = "VmRSS:\t  2048 kB\ncancelled_write_bytes: 1\nwrite_bytes: 4096\n";
        let process = |start_ticks| ProcessIdentity { pid: 7, start_ticks, host_boot_id: String::new() };
        let usage =
            Usage { pid: 7, cpu_ms: 1_500, memory_bytes: 2 << 20, read_bytes: None, written_bytes: Some(4_096) };
        assert_eq!(parse(&process(555), stat, lines), Some(usage));
        assert_eq!(parse(&process(554), stat, lines), None);
    }
}
