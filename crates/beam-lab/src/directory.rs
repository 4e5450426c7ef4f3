//! The files of one run: its logs, and the directory `private`, which exists only while it runs.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base::ErrorCode;
use rpc::OpError;

use crate::cannot;

const PRIVATE: &str = "private";
/// In `private`, with the URL of the control API.
pub(crate) const URL_FILE: &str = "url";

/// The directory of a test run or a cluster. It is locked while a lab runs in it.
#[derive(Clone, Debug)]
pub struct RunDirectory(pub PathBuf);

/// Holds the lock, and removes `private` when it is dropped.
pub(crate) struct Private {
    pub path: PathBuf,
    _lock: File,
}

impl RunDirectory {
    /// `parent/cluster`, which need not exist.
    #[must_use]
    pub fn of_cluster(parent: &Path) -> RunDirectory {
        RunDirectory(parent.join("cluster"))
    }

    /// Creates `parent/cluster`, unless it exists.
    ///
    /// # Errors
    /// If `parent` is not writable.
    pub fn create_for_cluster(parent: &Path) -> Result<RunDirectory, OpError> {
        create_in(parent, |parent| {
            let directory = RunDirectory::of_cluster(parent);
            fs::create_dir_all(&directory.0).map(|()| directory)
        })
    }

    /// Creates `parent/test-N` with the next number.
    ///
    /// # Errors
    /// If `parent` is not writable.
    pub fn create_for_test(parent: &Path) -> Result<RunDirectory, OpError> {
        create_in(parent, |parent| {
            let number = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix("test-")?.parse::<u32>().ok();
            let mut last = fs::read_dir(parent)?.flatten().filter_map(number).max().map_or(0, u64::from);
            loop {
                last += 1;
                let path = parent.join(format!("test-{last}"));
                match fs::create_dir(&path) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    outcome => return outcome.map(|()| RunDirectory(path)),
                }
            }
        })
    }

    /// The URL of the control API, if a lab runs here.
    #[must_use]
    pub fn url(&self) -> Option<String> {
        let url = fs::read_to_string(self.0.join(PRIVATE).join(URL_FILE)).ok()?;
        File::open(&self.0).ok()?.try_lock_shared().is_err().then_some(url)
    }

    /// Blocks until the lab here has cleaned up.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn wait_until_stopped(&self) -> io::Result<()> {
        File::open(&self.0)?.lock_shared()
    }

    /// Removes what a killed lab has left, unless one runs here.
    pub fn clean_up(&self) {
        drop(self.lock());
    }

    pub(crate) fn lock(&self) -> Result<Private, OpError> {
        let lock = File::open(&self.0).map_err(cannot(format!("open {:?}", self.0)))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                OpError::new(ErrorCode::AlreadyExists, format!("a cluster already runs in {:?}", self.0))
                    .hint("stop it with `muster beam cluster stop`, or choose another --dir")
            }
            TryLockError::Error(error) => cannot(format!("lock {:?}", self.0))(error),
        })?;
        let path = self.0.join(PRIVATE);
        if path.join(URL_FILE).exists() {
            fs::remove_dir_all(&path).map_err(cannot(format!("remove {path:?}")))?;
        }
        // If it still exists, it is somebody else's.
        DirBuilder::new().mode(0o700).create(&path).map_err(cannot(format!("create {path:?}")))?;
        let private = Private { path, _lock: lock };
        private.write(URL_FILE, "")?;
        Ok(private)
    }

    pub(crate) fn log_path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.log"))
    }

    pub(crate) fn log(&self, name: &str) -> Result<File, OpError> {
        let path = self.log_path(name);
        File::options().create(true).append(true).open(&path).map_err(cannot(format!("write {path:?}")))
    }
}

fn create_in(parent: &Path, create: impl FnOnce(&Path) -> io::Result<RunDirectory>) -> Result<RunDirectory, OpError> {
    let created = std::path::absolute(parent).and_then(|parent| {
        if !parent.exists() {
            fs::create_dir_all(&parent)?;
            fs::write(parent.join(".gitignore"), "*\n")?;
        }
        create(&parent)
    });
    created.map_err(|error| cannot(format!("keep logs in {parent:?}"))(error).hint("--dir names another directory"))
}

impl Private {
    /// Writes a file that only this user can read.
    pub fn write(&self, name: &str, text: &str) -> Result<PathBuf, OpError> {
        let path = self.path.join(name);
        let file = File::options().create(true).write(true).truncate(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(cannot(format!("write {path:?}")))?;
        Ok(path)
    }
}

impl Drop for Private {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}
