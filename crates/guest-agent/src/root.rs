//! From the initrd to the root file system that programs see.
//!
//! The new root is moved over the old one, as `switch_root` does it. After a mere `chroot`, the kernel would refuse
//! `pivot_root` and user namespaces, which container runtimes need.

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, chroot, symlink};
use std::sync::OnceLock;

use guest_protocol::Root;
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount, mount_bind, mount_move, mount_remount};

use crate::error::{Context, Error};
use crate::{boot, disks, modules};

/// Where the initrd, with the agent and busybox, stays visible.
pub const INITRD: &str = "/.muster";
const NEW: &str = "/mnt/new";
/// Container runtimes keep the upper layers of their overlays in these folders of /var/lib, which an overlay cannot hold.
const RUNTIME_STORES: [&str; 3] = ["docker", "containerd", "containers"];
/// Opening one of these loads its driver. With their minor numbers.
const MISC_DEVICES: [(&str, u32); 3] = [("/dev/net/tun", 200), ("/dev/fuse", 229), ("/dev/loop-control", 237)];
const MISC_MAJOR: u32 = 10;

/// The file system of the disk `root`, to which no path leads after the switch.
static ROOT_DISK: OnceLock<File> = OnceLock::new();

pub fn switch(root: Root) -> Result<(), Error> {
    fs::create_dir_all(NEW).cannot("create the new root")?;
    match root {
        Root::Overlay => mount_overlay()?,
        _ => bind("/", NEW)?,
    }
    bind("/", &format!("{NEW}{INITRD}"))?;
    for path in ["/dev", "/proc", "/sys"] {
        let target = format!("{NEW}{path}");
        // Whatever else the image has there gives way to a folder.
        let _ = fs::remove_file(&target);
        let _ = fs::create_dir(&target);
        mount_move(path, target).cannot(format_args!("mount {path}"))?;
    }
    std::env::set_current_dir(NEW)
        .and_then(|()| Ok(mount_move(".", "/")?))
        .and_then(|()| chroot("."))
        .cannot("switch to the new root")?;
    furnish();
    if let Err(error) = modules::load_on_demand().and_then(|()| bind_runtime_stores()) {
        say!("containers may not work in this VM: {error}");
    }
    Ok(())
}

fn mount_overlay() -> Result<(), Error> {
    disks::mount("image", "/mnt/image", true)?;
    let disk = disks::mount("root", "/mnt/root", false)?;
    ROOT_DISK.get_or_init(|| disk);
    for folder in ["/mnt/root/upper", "/mnt/root/work"] {
        fs::create_dir_all(folder).cannot("write to the root disk")?;
    }
    // It may be built in, so this matters only if the mount fails.
    let loaded = modules::load("overlay");
    // Without `redirect_dir`, folders of the image cannot be renamed.
    let layers = c"lowerdir=/mnt/image,upperdir=/mnt/root/upper,workdir=/mnt/root/work,redirect_dir=on";
    match (mount("overlay", NEW, "overlay", MountFlags::empty(), layers), loaded) {
        (Err(Errno::NODEV), Err(cause)) => Err(Error::NoOverlay(Box::new(cause))),
        (outcome, _) => outcome.cannot("mount the root file system"),
    }
}

/// Adds what programs take for granted. They can run without any of it.
fn furnish() {
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    for (kind, target) in [("tmpfs", "/dev/shm"), ("mqueue", "/dev/mqueue"), ("cgroup2", "/sys/fs/cgroup")] {
        boot::mount_virtual(kind, target, flags, c"");
    }
    for (name, descriptor) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
        let _ = symlink(format!("/proc/self/fd{descriptor}"), format!("/dev/{name}"));
    }
    let _ = fs::create_dir("/dev/net");
    for (path, minor) in MISC_DEVICES {
        let _ = mknodat(CWD, path, FileType::CharacterDevice, Mode::RUSR | Mode::WUSR, makedev(MISC_MAJOR, minor));
    }
    let _ = fs::create_dir("/run");
    let _ = fs::create_dir("/tmp");
    let _ = fs::set_permissions("/tmp", Permissions::from_mode(0o1777));
}

fn bind_runtime_stores() -> Result<(), Error> {
    let Some(disk) = root_disk() else { return Ok(()) };
    for name in RUNTIME_STORES {
        let (source, target) = (format!("{disk}/{name}"), format!("/var/lib/{name}"));
        // What the image has there is not hidden.
        if !fs::read_dir(&target).is_ok_and(|mut entries| entries.next().is_some()) {
            fs::create_dir_all(&source).cannot("write to the root disk")?;
            bind(&source, &target)?;
        }
    }
    Ok(())
}

fn bind(source: &str, target: &str) -> Result<(), Error> {
    fs::create_dir_all(target).and_then(|()| Ok(mount_bind(source, target)?)).cannot(format_args!("mount {target}"))
}

fn root_disk() -> Option<String> {
    ROOT_DISK.get().map(|disk| format!("/proc/self/fd/{}", disk.as_raw_fd()))
}

/// Leaves the root disk clean, in case it is kept.
pub fn make_read_only() {
    if let Some(Err(error)) = root_disk().map(|disk| mount_remount(disk, MountFlags::RDONLY, "")) {
        say!("cannot unmount the root disk: {error}");
    }
}
