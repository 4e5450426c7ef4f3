//! What this host can run: measured at the start, and again for VMs while the node runs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::{Event, VmHost};
use tokio::sync::mpsc;
use vmm::{Accelerator, DetectError, Hypervisor, Vmm};
use wire::Capabilities;

/// Between two checks for a hypervisor. While nothing was installed or removed, a check only looks at a few files.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Tells the core what this node offers to VMs, now and whenever it changes: QEMU may be installed later, or upgraded.
pub(crate) async fn watch_hypervisor(vmm: Arc<Vmm>, core: mpsc::Sender<Event>) {
    let mut told = None;
    loop {
        let found = vmm.detect().await;
        if told.as_ref() != Some(&found) {
            match &found {
                Ok(found) if found.accelerator == Accelerator::Kvm => tracing::info!("VMs run on {found}"),
                Ok(found) => tracing::info!("VMs run on {found}, without KVM: {}", found.accelerator_reason),
                Err(reason) => tracing::info!("this node cannot run VMs: {reason}"),
            }
            if core.send(Event::VmHost(offer(&found))).await.is_err() {
                return;
            }
            told = Some(found);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn offer(found: &Result<Hypervisor, DetectError>) -> VmHost {
    VmHost {
        hypervisors: found.iter().map(ToString::to_string).collect(),
        accelerator: found.as_ref().map(|found| found.accelerator.to_string()).unwrap_or_default(),
        processor: vmm::processor().to_owned(),
        without_kvm: match found {
            Ok(found) if found.accelerator == Accelerator::Kvm => None,
            Ok(found) => Some(found.accelerator_reason.clone()),
            Err(reason) => Some(reason.to_string()),
        },
    }
}

/// Measures cores, memory and disk; the hypervisor is found by `vmm`.
pub(crate) fn measure(data_dir: &Path, hypervisor: Option<&Hypervisor>) -> Capabilities {
    let mib = |bytes: u64| bytes >> 20;
    let memory = rustix::system::sysinfo();
    let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = memory_limit(&cgroups, |file| std::fs::read_to_string(file).ok()).unwrap_or(u64::MAX);
    let disk = rustix::fs::statvfs(data_dir).map(|fs| fs.f_bavail * fs.f_frsize).unwrap_or(0);
    Capabilities {
        cores: std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        memory_mib: mib(memory.totalram.saturating_mul(u64::from(memory.mem_unit)).min(limit)),
        disk_mib: mib(disk),
        architecture: std::env::consts::ARCH.to_owned(),
        hypervisors: hypervisor.iter().map(ToString::to_string).collect(),
        accelerator: hypervisor.map(|found| found.accelerator.to_string()).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // The core adds it once the cluster takes it.
        processor: None,
    }
}

/// The resident memory of this process that no file backs.
#[must_use]
pub fn anonymous_bytes() -> Option<u64> {
    proc_bytes("self/status", "RssAnon")
}

/// A size in a file under `/proc` whose lines look like `VmRSS: 12 kB`.
pub(crate) fn proc_bytes(file: &str, field: &str) -> Option<u64> {
    let text = std::fs::read_to_string(Path::new("/proc").join(file)).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib << 10)
}

/// The lowest memory limit of this process's cgroup and those above it, in bytes. `cgroups` is `/proc/self/cgroup`.
fn memory_limit(cgroups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let of_hierarchy = |line: &str| {
        let (controllers, own) = line.split_once(':')?.1.split_once(":/")?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit = |cgroup| read(&Path::new(root).join(cgroup).join(file))?.trim().parse().ok();
        Path::new(own).ancestors().filter_map(limit).min()
    };
    cgroups.lines().filter_map(of_hierarchy).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let read = |file: &Path| match file.to_str()? {
            "/sys/fs/cgroup/a/b/c/memory.max" => Some("max\n".to_owned()),
            "/sys/fs/cgroup/a/b/memory.max" => Some("900\n".to_owned()),
            "/sys/fs/cgroup/a/memory.max" => Some("700\n".to_owned()),
            "/sys/fs/cgroup/memory/memory.limit_in_bytes" => Some("500\n".to_owned()),
            _ => None,
        };
        assert_eq!(memory_limit("0::/a/b/c\n", read), Some(700));
        assert_eq!(memory_limit("0::/\n", read), None);
        // A container under cgroup v1 sees its own cgroup as the root.
        assert_eq!(memory_limit("5:cpu:/a\n4:memory:/docker/1f\n", read), Some(500));
    }
}
