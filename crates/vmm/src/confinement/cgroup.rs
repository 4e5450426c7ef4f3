//! A cgroup (v2) for each VM, outside the daemon's: a service manager kills all of that one when it stops the daemon.
//!
//! It has two children. `guest` holds the hypervisor and has the limits. `shim` has none, because a throttled shim would
//! miss its deadline. Only cgroups that were created for the VM are written to.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use compute::HostLimits;

use super::Restriction;
use super::systemd::{self, ScopeError};
use crate::event::StartVm;
use crate::process::ProcessIdentity;

/// Where cgroup v2 is mounted: alone, or beside v1.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "io"];
const SHIM: &str = "shim";
const GUEST: &str = "guest";
const CPU_PERIOD_US: u64 = 100_000;
/// What a hypervisor may use beyond the guest's memory, and a 32nd of that for page tables.
const OVERHEAD_MIB: u64 = 192;
const MOVED_WITHIN: Duration = Duration::from_secs(10);
const MOVED_POLL: Duration = Duration::from_millis(5);

/// Why a VM has no cgroup, or why one of its limits is not in force.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CgroupError {
    #[error("this host has no cgroup v2")]
    NotMounted,
    #[error("this host's cgroup v2 has no cpu, memory or io controller")]
    NoControllers,
    #[error(transparent)]
    Scope(#[from] ScopeError),
    #[error("cannot create a cgroup in {parent}: {error}")]
    Create { parent: PathBuf, error: io::Error },
    #[error("the {controller} controller is not enabled in {parent}/cgroup.subtree_control")]
    ControllerDisabled { controller: &'static str, parent: PathBuf },
    #[error("cannot read {file}: {error}")]
    Read { file: PathBuf, error: io::Error },
    #[error("cannot write `{value}` to {file}: {error}")]
    Write { file: PathBuf, value: String, error: io::Error },
    #[error("the file system of {file} is not on a single block device")]
    NoBlockDevice { file: PathBuf },
    #[error("the VM has no cgroup")]
    NoCgroup,
    #[error("no limit is set")]
    NoLimit,
}

pub(crate) struct Cgroup {
    path: PathBuf,
    /// systemd made it, and removes it.
    is_scope: bool,
}

impl Cgroup {
    /// Moves a shim that has no child yet into a new cgroup.
    pub(crate) async fn create(token: &str, shim: &ProcessIdentity) -> Result<Cgroup, CgroupError> {
        let mount = MOUNTS.into_iter().map(Path::new).find(|mount| mount.join("cgroup.controllers").exists());
        let mount = mount.ok_or(CgroupError::NotMounted)?;
        let inherited = cgroup_of(shim.pid).unwrap_or_default();
        // Several clusters may share a host, and each has a VM 1.
        let name = format!("{token}-{}-{}", shim.pid, shim.start_ticks);
        let mut refusal = None;
        if systemd::is_init() {
            match scope(&name, shim.pid, &inherited).await {
                Ok(path) => return Cgroup { path: mount.join(path), is_scope: true }.enter(shim.pid),
                Err(reason) => refusal = Some(reason.into()),
            }
        }
        if inherited.is_empty() && !CONTROLLERS.iter().any(|name| lists(&mount.join("cgroup.controllers"), name)) {
            return Err(CgroupError::NoControllers);
        }
        let path = mount.join(name);
        std::fs::create_dir(&path)
            .map_err(|error| refusal.unwrap_or(CgroupError::Create { parent: mount.to_owned(), error }))?;
        Cgroup { path, is_scope: false }.enter(shim.pid)
    }

    fn enter(self, shim: u32) -> Result<Cgroup, CgroupError> {
        let created = [SHIM, GUEST].into_iter().try_for_each(|child| std::fs::create_dir(self.path.join(child)));
        created
            .map_err(|error| CgroupError::Create { parent: self.path.clone(), error })
            .and_then(|()| write(&self.path.join(SHIM).join("cgroup.procs"), &shim.to_string()))
            .inspect_err(|_| remove(self.to_remove().as_deref()))?;
        Ok(self)
    }

    /// What to pass to [`remove`] when the VM has ended.
    pub(crate) fn to_remove(&self) -> Option<PathBuf> {
        (!self.is_scope).then(|| self.path.clone())
    }

    fn set(&self, controller: &'static str, value: &str) -> Result<(), CgroupError> {
        if !lists(&self.path.join("cgroup.controllers"), controller) {
            let parent = self.path.parent().unwrap_or(&self.path).to_owned();
            return Err(CgroupError::ControllerDisabled { controller, parent });
        }
        write(&self.path.join("cgroup.subtree_control"), &format!("+{controller}"))?;
        write(&self.path.join(GUEST).join(format!("{controller}.max")), value)
    }

    fn limit_cpu(&self, percent: u32) -> Result<String, CgroupError> {
        self.set("cpu", &format!("{} {CPU_PERIOD_US}", u64::from(percent) * CPU_PERIOD_US / 100))?;
        Ok(format!("{percent} % of a core"))
    }

    fn limit_memory(&self, guest_mib: u64) -> Result<String, CgroupError> {
        let mib = guest_mib + guest_mib / 32 + OVERHEAD_MIB;
        self.set("memory", &format!("{mib}M"))?;
        Ok(format!("{mib} MiB, including the hypervisor"))
    }

    fn limit_io(&self, limits: &HostLimits, files: &[&Path]) -> Result<(), CgroupError> {
        let [bytes, operations] = [limits.io_bytes_per_second, limits.io_operations_per_second]
            .map(|rate| rate.map_or("max".to_owned(), |rate| rate.to_string()));
        let rates = format!("rbps={bytes} wbps={bytes} riops={operations} wiops={operations}");
        files.iter().try_for_each(|file| self.set("io", &format!("{} {rates}", disk_of(file)?)))
    }
}

/// The hypervisor throttles its disks itself, so this limit holds without a cgroup too.
fn limit_io(cgroup: Result<&Cgroup, CgroupError>, limits: &HostLimits, files: &[&Path]) -> Result<String, CgroupError> {
    let rates = [(limits.io_bytes_per_second, "bytes"), (limits.io_operations_per_second, "operations")];
    let rates: Vec<_> = rates.iter().filter_map(|(rate, unit)| rate.map(|rate| format!("{rate} {unit}"))).collect();
    if rates.is_empty() {
        return Err(CgroupError::NoLimit);
    }
    let rates = rates.join(" and ");
    Ok(match cgroup.and_then(|cgroup| cgroup.limit_io(limits, files)) {
        Ok(()) => format!("{rates} per second"),
        Err(reason) => format!("{rates} per second, by the hypervisor only: {reason}"),
    })
}

/// Limits a hypervisor whose guest has not begun. I/O is limited on the disks that hold `files`.
pub(crate) fn limit(
    cgroup: Result<Cgroup, CgroupError>,
    pid: u32,
    spec: &StartVm,
    files: &[&Path],
) -> Vec<Restriction> {
    let limits = spec.options.as_ref().map(|options| options.limits.clone()).unwrap_or_default();
    let entered = cgroup
        .and_then(|cgroup| write(&cgroup.path.join(GUEST).join("cgroup.procs"), &pid.to_string()).map(|()| cgroup));
    let cgroup = || entered.as_ref().map_err(|_| CgroupError::NoCgroup);
    let percent = limits.cpu_percent.unwrap_or(100 * spec.cpus);
    vec![
        Restriction::new("cgroup", entered.as_ref().map(|cgroup| cgroup.path.display().to_string())),
        Restriction::new("cpu", cgroup().and_then(|cgroup| cgroup.limit_cpu(percent))),
        Restriction::new("memory", cgroup().and_then(|cgroup| cgroup.limit_memory(spec.memory_mib))),
        Restriction::new("io", limit_io(cgroup(), &limits, files)),
    ]
}

/// Removes a VM's cgroup after its processes have ended.
pub(crate) fn remove(cgroup: Option<&Path>) {
    for path in cgroup.into_iter().flat_map(|path| [path.join(SHIM), path.join(GUEST), path.to_owned()]) {
        if let Err(error) = crate::disks::unless_missing(std::fs::remove_dir(&path)) {
            tracing::warn!(path = %path.display(), %error, "cannot remove the cgroup of a VM");
        }
    }
}

/// Has systemd move `pid` from the cgroup `inherited` into a scope, and returns the scope's cgroup.
async fn scope(name: &str, pid: u32, inherited: &str) -> Result<String, ScopeError> {
    let name = format!("{name}.scope");
    let service = inherited.rsplit('/').next().filter(|unit| unit.ends_with(".service"));
    systemd::start_scope(&name, pid, service).await?;
    let moved = async {
        loop {
            match cgroup_of(pid) {
                Some(path) if path.ends_with(&name) => return path,
                _ => tokio::time::sleep(MOVED_POLL).await,
            }
        }
    };
    tokio::time::timeout(MOVED_WITHIN, moved).await.map_err(|_| ScopeError::NotStarted { name })
}

/// Relative to the mount point.
fn cgroup_of(pid: u32) -> Option<String> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("0::/")).map(str::to_owned)
}

/// `MAJOR:MINOR` of the disk that holds `file`. `io.max` refuses partitions.
fn disk_of(file: &Path) -> Result<String, CgroupError> {
    let device = std::fs::metadata(file).map_err(|error| CgroupError::Read { file: file.to_owned(), error })?.dev();
    let entry = PathBuf::from(format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device)));
    let number = entry.join(if entry.join("partition").exists() { "../dev" } else { "dev" });
    let number = std::fs::read_to_string(number).map(|number| number.trim().to_owned());
    number.map_err(|_| CgroupError::NoBlockDevice { file: file.to_owned() })
}

fn lists(file: &Path, word: &str) -> bool {
    std::fs::read_to_string(file).is_ok_and(|text| text.split_whitespace().any(|listed| listed == word))
}

fn write(file: &Path, value: &str) -> Result<(), CgroupError> {
    std::fs::write(file, value).map_err(|error| CgroupError::Write { file: file.into(), value: value.into(), error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_written_or_the_reason_is_given() {
        let folder = tempfile::tempdir().unwrap();
        let cgroup = Cgroup { path: folder.path().to_owned(), is_scope: true }.enter(7).unwrap();
        std::fs::write(folder.path().join("cgroup.controllers"), "cpu io pids\n").unwrap();
        assert_eq!(cgroup.limit_cpu(150).unwrap(), "150 % of a core");
        assert_eq!(std::fs::read_to_string(folder.path().join("guest/cpu.max")).unwrap(), "150000 100000");
        assert!(matches!(cgroup.limit_memory(128), Err(CgroupError::ControllerDisabled { controller: "memory", .. })));
        let limits = HostLimits { io_bytes_per_second: Some(1 << 20), ..HostLimits::default() };
        assert!(matches!(cgroup.limit_io(&limits, &[Path::new("/proc")]), Err(CgroupError::NoBlockDevice { .. })));
    }
}
