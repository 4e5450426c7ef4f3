//! Read-only folders. Each is an overlay over its disk, so that it can still get owners, mount points and single files.

use std::ffi::CString;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use guest_protocol::FOLDER_IN_IMAGE;
use rustix::mount::{MountFlags, mount_remount};

use crate::error::{Context, Error};
use crate::root::INITRD;
use crate::users::User;
use crate::{boot, disks, modules};

/// Mounts the disk of a folder out of sight, and returns where its files are.
pub fn open(index: usize) -> Result<String, Error> {
    let top = format!("{INITRD}/mnt/folder{index}");
    disks::mount(&format!("folder{index}"), &top, true)?;
    let inner = format!("{top}/{FOLDER_IN_IMAGE}");
    Ok(if Path::new(&inner).is_dir() { inner } else { top })
}

/// The folder stays writable until it is [sealed](seal).
pub fn mount(index: usize, path: &str, user: &User) -> Result<(), Error> {
    let files = open(index)?;
    let changes = format!("{INITRD}/mnt/changes{index}");
    boot::mount_virtual("tmpfs", &changes, MountFlags::empty(), c"");
    // It may be built in.
    let _ = modules::load("overlay");
    let overlay = || {
        let upper = format!("{changes}/upper");
        let work = format!("{changes}/work");
        [path, &upper, &work].into_iter().try_for_each(fs::create_dir_all)?;
        fs::set_permissions(&upper, fs::metadata(&files)?.permissions())?;
        let layers =
            CString::new(format!("lowerdir={files},upperdir={upper},workdir={work},redirect_dir=on,metacopy=on"))?;
        rustix::mount::mount("overlay", path, "overlay", MountFlags::empty(), &*layers)?;
        // Each change takes time and memory, and only matters where the owner may do more than others.
        hand_over(Path::new(path), user, |file| (file.mode() >> 6) & !file.mode() & 0o5 != 0)
    };
    overlay().cannot(format_args!("mount the folder {path}"))
}

pub fn seal(path: &str) -> Result<(), Error> {
    mount_remount(path, MountFlags::BIND | MountFlags::RDONLY, "").cannot(format_args!("make {path} read-only"))
}

/// Gives `user` those of root's files below `top` that `is_chosen`.
pub fn hand_over(top: &Path, user: &User, is_chosen: impl Fn(&Metadata) -> bool) -> io::Result<()> {
    let mut ahead = Vec::from_iter((user.uid != 0).then(|| top.to_owned()));
    while let Some(path) = ahead.pop() {
        let file = fs::symlink_metadata(&path)?;
        if file.uid() == 0 && is_chosen(&file) {
            lchown(&path, Some(user.uid), Some(user.gid))?;
        }
        if file.is_dir() {
            for entry in fs::read_dir(&path)? {
                ahead.push(entry?.path());
            }
        }
    }
    Ok(())
}
