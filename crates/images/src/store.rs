//! The image files of one node. Each is named by the BLAKE3 hash of its content, and is complete or absent.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::error::{Result, invalid};
use crate::scratch::Scratch;

const DIGEST_PREFIX: &str = "blake3:";
const SCRATCH: &str = "scratch";

/// A directory, which belongs to one process at a time and is created when it is first needed.
#[derive(Clone, Debug)]
pub struct Store {
    root: PathBuf,
}

impl Store {
    /// Removes what an earlier process left unfinished.
    #[must_use]
    pub fn open(root: PathBuf) -> Store {
        if let Err(error) = fs::remove_dir_all(root.join(SCRATCH))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(directory = %root.display(), %error, "cannot remove unfinished images");
        }
        Store { root }
    }

    /// An empty file on the store's disk.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn scratch(&self) -> Result<Scratch> {
        Scratch::new(&self.root.join(SCRATCH))
    }

    /// The file, if it is here and has that length.
    #[must_use]
    pub fn find(&self, digest: &str, bytes: u64) -> Option<PathBuf> {
        self.path(digest).ok().filter(|path| fs::metadata(path).is_ok_and(|file| file.len() == bytes))
    }

    /// The length of each file, by digest.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn list(&self) -> Result<BTreeMap<String, u64>> {
        let mut files = BTreeMap::new();
        if self.root.try_exists()? {
            for entry in fs::read_dir(&self.root)? {
                let entry = entry?;
                let digest = format!("{DIGEST_PREFIX}{}", entry.file_name().to_string_lossy());
                if self.path(&digest).is_ok() {
                    files.insert(digest, entry.metadata()?.len());
                }
            }
        }
        Ok(files)
    }

    /// Takes a finished file and returns its digest. Durable on return.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) if the digest is not the `expected` one; the disk's.
    pub fn insert(&self, scratch: Scratch, expected: Option<&str>) -> Result<String> {
        let digest = digest_of(&scratch.path)?;
        if expected.is_some_and(|expected| expected != digest) {
            return Err(invalid("its copy is damaged"));
        }
        // A template holds the memory of a guest. Hypervisors open their files before they change their user.
        fs::set_permissions(&self.root, Permissions::from_mode(0o700))?;
        scratch.file.set_permissions(Permissions::from_mode(0o444))?;
        scratch.file.sync_all()?;
        scratch.path.persist(self.path(&digest)?).map_err(|failure| failure.error)?;
        for directory in self.root.ancestors().take(2) {
            File::open(directory)?.sync_all()?;
        }
        Ok(digest)
    }

    /// Reads a file, and tells whether its content matches its digest.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn is_sound(&self, digest: &str) -> Result<bool> {
        let path = self.path(digest)?;
        // The page cache would hide damage on the disk. If it cannot be dropped, the check is still of use.
        let _ = rustix::fs::fadvise(File::open(&path)?, 0, None, rustix::fs::Advice::DontNeed);
        Ok(digest_of(&path)? == digest)
    }

    /// Removes a file. A hypervisor that has it open can still read it.
    ///
    /// # Errors
    /// If it cannot be removed.
    pub fn remove(&self, digest: &str) -> Result<()> {
        Ok(fs::remove_file(self.path(digest)?)?)
    }

    fn path(&self, digest: &str) -> Result<PathBuf> {
        let hash = digest.strip_prefix(DIGEST_PREFIX).filter(|hash| blake3::Hash::from_hex(hash).is_ok());
        hash.map(|hash| self.root.join(hash)).ok_or_else(|| invalid(format!("{digest:?} is not an image's digest")))
    }
}

fn digest_of(path: &Path) -> io::Result<String> {
    Ok(format!("{DIGEST_PREFIX}{}", blake3::Hasher::new().update_reader(File::open(path)?)?.finalize()))
}
