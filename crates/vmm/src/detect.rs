//! Whether this host can run VMs. It is checked again when something relevant changes, so that QEMU may be installed,
//! upgraded or removed while muster runs.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::fs::{Access, access};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::backend::qemu;
use crate::event::Hypervisor;
use crate::image::{ImageError, read_busybox};
use crate::kvm;

/// A refusal is checked again after this long even if no file has changed: the cause may lie elsewhere, such as in a
/// library that QEMU needs.
const REFUSAL_LASTS: Duration = Duration::from_secs(60);

/// Why this host cannot run VMs, and what to do about it.
///
/// Results of the check are cached and compared, so errors of the operating system are kept as text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DetectError {
    #[error("VMs need an x86-64 host, this one is {}", std::env::consts::ARCH)]
    Architecture,
    #[error("QEMU is not installed: install qemu-system-x86")]
    NotInstalled,
    #[error("cannot run {path}: {cause}")]
    CannotRun { path: PathBuf, cause: String },
    #[error("`{path} {arguments}` failed ({status}): {stderr}")]
    Failed { path: PathBuf, arguments: String, status: ExitStatus, stderr: String },
    #[error("{path} is not QEMU: install qemu-system-x86")]
    NotQemu { path: PathBuf },
    #[error("{path} is QEMU {version}, VMs need {}.{} or newer: upgrade qemu-system-x86", .min.0, .min.1)]
    TooOld { path: PathBuf, version: String, min: (u32, u32) },
    #[error(
        "{path} does not have the machine type `{machine}`: install a QEMU built with it, such as Debian's \
         qemu-system-x86"
    )]
    NoMachineType { path: PathBuf, machine: &'static str },
    #[error("{}", ImageError::NoBusybox)]
    NoBusybox,
    /// The task that runs the check panicked or was cancelled.
    #[error("the check for QEMU failed: {cause}")]
    Interrupted { cause: String },
}

/// The result of the last check, and the files it depended on.
#[derive(Default)]
pub(crate) struct HypervisorCheck(Mutex<Option<Checked>>);

struct Checked {
    files: Vec<Option<FileState>>,
    at: Instant,
    outcome: Result<Hypervisor, DetectError>,
}

/// Tells a file from the one that was there before, and its permissions too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FileState {
    device: u64,
    inode: u64,
    /// None for a device: udev touches /dev/kvm whenever a machine is created, also by our own check.
    changed: Option<(i64, i64)>,
    accessible: bool,
}

impl HypervisorCheck {
    /// The hypervisor to use, `program` if given, or why there is none.
    pub(crate) async fn current(&self, program: Option<&Path>) -> Result<Hypervisor, DetectError> {
        // Held during the check: callers that come meanwhile want the same answer.
        let mut last = self.0.lock().await;
        let known = last.take();
        let program = program.map(Path::to_owned);
        let check = tokio::task::spawn_blocking(move || {
            let files = files(program.as_deref());
            match known {
                Some(known) if known.files == files && known.lasts() => known,
                _ => Checked { files, at: Instant::now(), outcome: detect(program.as_deref()) },
            }
        });
        let checked = check.await.map_err(|error| DetectError::Interrupted { cause: error.to_string() })?;
        last.insert(checked).outcome.clone()
    }
}

impl Checked {
    fn lasts(&self) -> bool {
        if self.outcome.is_ok() { !kvm::has_late_result() } else { self.at.elapsed() < REFUSAL_LASTS }
    }
}

/// The hypervisor that a node on this host would use. Blocks for up to two seconds.
///
/// # Errors
/// Why this host cannot run VMs, and what to do about it.
pub fn find_hypervisor() -> Result<Hypervisor, DetectError> {
    detect(None)
}

/// The packages that are needed to make disks, and are not installed.
#[must_use]
pub fn missing_disk_tools() -> Vec<&'static str> {
    let tools = [("mke2fs", "e2fsprogs"), ("qemu-img", "qemu-utils")].into_iter();
    tools.filter(|(program, _)| crate::disks::find_tool(program).is_none()).map(|(_, package)| package).collect()
}

fn detect(program: Option<&Path>) -> Result<Hypervisor, DetectError> {
    let hypervisor = qemu::detect(program)?;
    if read_busybox().is_ok() { Ok(hypervisor) } else { Err(DetectError::NoBusybox) }
}

fn files(program: Option<&Path>) -> Vec<Option<FileState>> {
    let others = crate::image::BUSYBOX_PATHS.into_iter().chain([kvm::DEVICE]).map(|path| Some(PathBuf::from(path)));
    std::iter::once(qemu::program(program)).chain(others).map(|path| file_state(&path?)).collect()
}

fn file_state(path: &Path) -> Option<FileState> {
    let data = std::fs::metadata(path).ok()?;
    let changed = data.is_file().then(|| (data.ctime(), data.ctime_nsec()));
    let accessible = data.is_file() || access(path, Access::READ_OK | Access::WRITE_OK).is_ok();
    Some(FileState { device: data.dev(), inode: data.ino(), changed, accessible })
}
