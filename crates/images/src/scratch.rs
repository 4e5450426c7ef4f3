//! Files in the making. Each write checks the limit on their size and the reserve of disk space.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use tempfile::{NamedTempFile, TempPath};

use crate::error::{Error, Result, invalid};
use crate::job::Job;
use crate::limits::{IMAGE_BYTES_MAX, RESERVE_BYTES};

/// Read or written at once.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// One large sync at the end would hold up those of the node's log.
const UNSYNCED_BYTES_MAX: usize = 64 << 20;

/// A file that is removed when dropped, unless a [`Store`](crate::Store) has taken it.
#[derive(Debug)]
pub struct Scratch {
    pub(crate) file: Arc<File>,
    pub(crate) path: TempPath,
    pub(crate) bytes: u64,
    unsynced_bytes: usize,
}

impl Scratch {
    /// The file, for a writer that keeps track of its length itself.
    #[must_use]
    pub fn file(&self) -> &File {
        &self.file
    }

    pub(crate) fn new(directory: &Path) -> Result<Scratch> {
        std::fs::create_dir_all(directory)?;
        let (file, path) = NamedTempFile::new_in(directory)?.into_parts();
        Ok(Scratch { file: Arc::new(file), path, bytes: 0, unsynced_bytes: 0 })
    }

    /// Its length.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Writes `data`. A gap before it reads as zeros, and takes no space.
    ///
    /// # Errors
    /// The file would be too large, or the disk too full.
    pub fn write_at(&mut self, offset: u64, data: &[u8]) -> Result<()> {
        let end = offset.saturating_add(data.len() as u64);
        check_size(end)?;
        if offset >= self.bytes && is_zero(data) {
            self.file.set_len(end)?;
        } else {
            self.check_room(data.len() as u64)?;
            self.file.write_all_at(data, offset)?;
            self.unsynced_bytes += data.len();
        }
        self.bytes = self.bytes.max(end);
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Writes at the end.
    ///
    /// # Errors
    /// As [`write_at`](Self::write_at).
    pub fn append(&mut self, data: &[u8]) -> Result<()> {
        self.write_at(self.bytes, data)
    }

    /// Whether so many more bytes may be written to this disk.
    ///
    /// # Errors
    /// As [`write_at`](Self::write_at).
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        check_size(bytes)?;
        let disk = rustix::fs::fstatvfs(&self.file).map_err(io::Error::from)?;
        let reserve = RESERVE_BYTES.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 4);
        if disk.f_bavail.saturating_mul(disk.f_frsize) < reserve + bytes { Err(Error::DiskFull) } else { Ok(()) }
    }

    /// From `offset` to the present end.
    pub(crate) fn since(&self, offset: u64) -> Section {
        Section { file: self.file.clone(), offset, bytes: self.bytes - offset }
    }
}

impl Write for Scratch {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.append(data).map(|()| data.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn check_size(bytes: u64) -> Result<()> {
    if bytes > IMAGE_BYTES_MAX {
        return Err(Error::TooLarge(format!("it is larger than {}, the limit", rpc::human::limit(IMAGE_BYTES_MAX))));
    }
    Ok(())
}

/// Whether all bytes are 0.
#[must_use]
pub fn is_zero(data: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    data.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

/// A part of a scratch file. Reading consumes it from the front.
#[derive(Clone, Debug)]
pub(crate) struct Section {
    file: Arc<File>,
    offset: u64,
    pub bytes: u64,
}

impl Section {
    /// Splits off the front.
    pub fn cut(&mut self, bytes: u64) -> Result<Section> {
        let front = Section { bytes, ..self.clone() };
        self.bytes = self.bytes.checked_sub(bytes).ok_or_else(|| invalid("the archive is truncated"))?;
        self.offset += bytes;
        Ok(front)
    }

    /// Its first bytes, or all if it has fewer.
    pub fn head(&self, bytes: u64) -> io::Result<Vec<u8>> {
        let mut head = vec![0; bytes.min(self.bytes) as usize];
        self.file.read_exact_at(&mut head, self.offset)?;
        Ok(head)
    }

    pub fn for_each_chunk(&self, job: &Job, mut consume: impl FnMut(&[u8]) -> io::Result<()>) -> Result<()> {
        let mut rest = self.clone();
        while rest.bytes > 0 {
            let chunk = rest.head(CHUNK_BYTES as u64)?;
            consume(&chunk)?;
            job.advance(rest.cut(chunk.len() as u64)?.bytes)?;
        }
        Ok(())
    }
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.bytes.min(buffer.len() as u64) as usize;
        let count = self.file.read_at(&mut buffer[..wanted], self.offset)?;
        self.offset += count as u64;
        self.bytes -= count as u64;
        Ok(count)
    }
}
