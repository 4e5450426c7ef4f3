//! The guest's disks, by serial number.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;
use rustix::mount::MountFlags;

use crate::error::{Context, Error};
use crate::threads::poll_for;
use crate::{boot, overlay_disk, sys};

/// How long the kernel may take to notice a disk, or its new size.
pub const NOTICED_WITHIN: Duration = Duration::from_secs(10);

pub fn find(serial: &str) -> Option<PathBuf> {
    let mut disks = fs::read_dir("/sys/block").ok()?.flatten();
    let disk = disks.find(|disk| boot::read_line(disk.path().join("serial")) == serial)?;
    Some(Path::new("/dev").join(disk.file_name()))
}

pub fn size(device: &Path) -> Option<u64> {
    File::open(device).and_then(|mut disk| disk.seek(SeekFrom::End(0))).ok()
}

/// From the superblock. Too small above 16 TiB, which only costs a needless attempt to grow.
fn ext4_size(device: &Path) -> Option<u64> {
    const BLOCKS_COUNT_AT: u64 = 1024 + 4;
    const LOG_BLOCK_SIZE_AT: u64 = 1024 + 24;
    let disk = File::open(device).ok()?;
    let field = |at| {
        let mut bytes = [0; 4];
        disk.read_exact_at(&mut bytes, at).ok().map(|()| u32::from_le_bytes(bytes))
    };
    (u64::from(field(BLOCKS_COUNT_AT)?) * 1024).checked_shl(field(LOG_BLOCK_SIZE_AT)?)
}

/// Mounts a disk's file system, grows it if the disk has grown, and returns its top folder.
pub fn mount(serial: &str, path: &str, read_only: bool) -> Result<File, Error> {
    let device =
        poll_for(NOTICED_WITHIN, || find(serial)).ok_or_else(|| Error::NoDisk { serial: serial.to_owned() })?;
    let what = format!("mount the disk {serial} on {path}");
    fs::create_dir_all(path).cannot(&what)?;
    let flags = if read_only { MountFlags::RDONLY } else { MountFlags::empty() };
    let is_mounted =
        || fs::metadata(path).map(|top| top.dev()).ok() == fs::metadata(&device).map(|disk| disk.rdev()).ok();
    // Disks are sparse files, so their inode tables need no zeroing, and deleted files give their space back.
    match rustix::mount::mount(&device, path, "ext4", flags, c"noinit_itable,discard") {
        // The journal cannot be replayed on a read-only disk.
        Err(Errno::ROFS) if read_only => {
            let view = overlay_disk::create(serial, &device)
                .map_err(|error| Error::NeedsReplay { path: path.to_owned(), error })?;
            rustix::mount::mount(view, path, "ext4", flags, c"noinit_itable").cannot(&what)?;
        }
        Err(Errno::NODEV) => return Err(Error::NoExt4 { serial: serial.to_owned(), path: path.to_owned() }),
        // A whole system has restarted its agent.
        Err(Errno::BUSY) if is_mounted() || overlay_disk::covers(&device) => {}
        outcome => outcome.cannot(&what)?,
    }
    let top = File::open(path).cannot(&what)?;
    if !read_only
        && let Some(Err(error)) =
            size(&device).filter(|bytes| Some(*bytes) > ext4_size(&device)).map(|bytes| grow(&top, bytes))
    {
        say!("{path}: {error}");
    }
    Ok(top)
}

pub fn grow(top: &File, bytes: u64) -> Result<(), Error> {
    let block_bytes = rustix::fs::fstatvfs(top).cannot("grow the file system")?.f_bsize;
    sys::resize_ext4(top, bytes / block_bytes).cannot("grow the file system")
}
