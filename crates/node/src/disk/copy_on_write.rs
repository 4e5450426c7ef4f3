//! Makes the journal work on file systems that never overwrite in place.
//!
//! On Btrfs, a hole frees nothing while any byte of its extent is in use, and overwriting needs free space. The first would let
//! a few pinned records hold on to whole WAL segments, so nothing is pinned there. The second would keep a node with a full disk
//! from logging the deletion that frees it. So its files are marked for overwriting in place. A snapshot undoes that, and older
//! files lack the mark, so the node also holds a reserve that it gives up when the WAL cannot be written.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, IFlags, Mode, OFlags, fallocate, ioctl_getflags, ioctl_setflags};

pub(crate) const BTRFS: u32 = 0x9123_683e;
const RESERVE_BYTES: u64 = 32 << 20;

pub(crate) fn is_btrfs(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|it| it.f_type as u32 == BTRFS)
}

/// Sets the attribute of `chattr +C`, which new files inherit from their directory.
pub(super) fn overwrite_in_place(dir: &Path) -> std::io::Result<()> {
    let dir = File::open(dir)?;
    Ok(ioctl_setflags(&dir, ioctl_getflags(&dir)? | IFlags::NOCOW)?)
}

/// Space for the WAL of a full disk. Its file has no name, because a snapshot keeps the space of every file that has one.
#[derive(Default)]
pub(super) struct Reserve(Mutex<Option<OwnedFd>>);

impl Reserve {
    /// Takes the reserve if the disk has room for it twice. A node works without one too.
    pub(super) fn take(&self, dir: &Path) {
        let has_room =
            || rustix::fs::statvfs(dir).is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) >= 2 * RESERVE_BYTES);
        let mut held = self.0.lock();
        if held.is_none()
            && is_btrfs(dir)
            && has_room()
            && let Ok(file) = rustix::fs::open(dir, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())
            && fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES).is_ok()
        {
            *held = Some(file);
        }
    }

    pub(super) fn release(&self, dir: &Path) {
        if self.0.lock().take().is_some() {
            tracing::warn!(dir = %dir.display(), "the disk is full: the node gives up its reserve, so that data can be deleted");
        }
    }
}
