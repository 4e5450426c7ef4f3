//! Ends a node whose data directory is replaced under it, as when a disk is mounted there after the package has started it.
//!
//! The node finds most of its files by their paths. It would write its own record into the other directory, and delete the images
//! there that it does not know.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// A mount is noticed at once, and a renamed directory within this time.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// A directory as it was when it was opened.
#[derive(Debug)]
pub(crate) struct OpenedDir {
    path: PathBuf,
    opened: File,
}

impl OpenedDir {
    pub fn open(path: &Path) -> io::Result<OpenedDir> {
        Ok(OpenedDir { path: path.to_owned(), opened: File::open(path)? })
    }

    /// # Errors
    /// If the path now leads to another directory.
    pub fn ensure_in_place(&self) -> io::Result<()> {
        match (self.opened.metadata(), self.path.metadata()) {
            (Ok(then), Ok(now)) if (then.dev(), then.ino()) != (now.dev(), now.ino()) => {
                Err(io::Error::other(format!(
                    "{} has been replaced while the node ran, as by a mount; start the node again",
                    self.path.display()
                )))
            }
            _ => Ok(()),
        }
    }

    /// From now on the process ends when the directory is replaced. It does not stop gracefully, which would write there.
    pub fn end_process_if_replaced(self) -> io::Result<()> {
        let mounts = File::open("/proc/self/mountinfo").ok();
        let watch = move || {
            loop {
                if let Err(error) = self.ensure_in_place() {
                    let _ = writeln!(io::stderr(), "error: {error}");
                    std::process::exit(1);
                }
                let mut changes = Vec::from_iter(mounts.iter().map(|mounts| PollFd::new(mounts, PollFlags::PRI)));
                let _ = poll(&mut changes, Some(&LOOK_EVERY));
            }
        };
        std::thread::Builder::new().name("data-dir".to_owned()).spawn(watch).map(drop)
    }
}
