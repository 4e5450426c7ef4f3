//! What guests boot: the kernel, and root file systems made of what is installed on this machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::cluster::{Cluster, Folder};
use crate::network::in_own_network;
use crate::process::run;

const BUSYBOX: &str = "/bin/busybox";
const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:1000:app:/home/app:/bin/sh\n\
                      nobody:x:65534:65534:nobody:/:/bin/false\n";
const GROUP: &str = "root:x:0:\nstaff:x:50:app\napp:x:1000:\nnogroup:x:65534:\n";

/// Makes sure that the guests' kernel is in the cache of this host. A test in a network of its own cannot download it.
///
/// # Panics
/// If it is missing, and the VM that would fetch it does not start.
pub fn fetch_kernel() {
    if in_own_network() || is_kernel_cached() {
        return;
    }
    Folder::scenario("kernel", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let created = cluster.nodes[0].cli(&["vm", "create", "first", "--egress", "none", "--wait"])?;
        ensure!(created.status.success(), "{}", created.text());
        Ok(())
    });
}

fn is_kernel_cached() -> bool {
    let home = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(home).unwrap_or_default();
    let mut kernels = fs::read_dir(cache.join("muster/images/kernels")).into_iter().flatten().flatten();
    kernels.any(|kernel| kernel.file_name().to_string_lossy().ends_with("+modules"))
}

/// A directory in `folder` for `muster image import NAME PATH`: a static busybox with its links in `/bin`, `/tmp`, and the
/// users `root`, `app` (1000, also in the group `staff`) and `nobody`. A second call returns the same directory.
///
/// # Panics
/// If busybox-static is not installed, or `folder` cannot be written.
#[must_use]
pub fn busybox(folder: impl AsRef<Path>) -> PathBuf {
    let root = folder.as_ref().join("busybox-root");
    if !root.exists()
        && let Err(error) = fill(&root)
    {
        panic!("cannot make {}: {error:#}", root.display());
    }
    root
}

fn fill(root: &Path) -> anyhow::Result<()> {
    for directory in ["", "bin", "etc", "home", "home/app", "root", "tmp"] {
        fs::create_dir_all(root.join(directory))?;
        let mode = if directory == "tmp" { 0o1777 } else { 0o755 };
        fs::set_permissions(root.join(directory), Permissions::from_mode(mode))?;
    }
    fs::copy(BUSYBOX, root.join("bin/busybox")).context("install busybox-static")?;
    let listed = run(BUSYBOX, &["--list"], Stdio::null(), Duration::from_secs(60))?;
    ensure!(listed.status.success(), "busybox lists no applets: {}", listed.text());
    for applet in String::from_utf8_lossy(&listed.stdout).lines().filter(|applet| *applet != "busybox") {
        symlink("busybox", root.join("bin").join(applet))?;
    }
    fs::write(root.join("etc/passwd"), PASSWD)?;
    Ok(fs::write(root.join("etc/group"), GROUP)?)
}
