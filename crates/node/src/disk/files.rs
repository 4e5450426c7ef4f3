//! The files of one journal: which are open, and how they are read and written.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::num::NonZero;
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use journal::{DiskDone, DiskError, DiskOpKind, FileId, RecordCheck};
use parking_lot::Mutex;
use runtime::BlockBuffer;
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::copy_on_write::Reserve;
use super::direct::{self, BLOCK, Parts};
use super::turns::{Rounds, SharedSyncs};

/// Files that are kept open between operations.
const OPEN_FILES_MAX: usize = 384;
/// Background work writes this much at once. Smaller writes go through the page cache, which costs them less than waiting.
pub(super) const PIECE_BYTES: usize = 256 << 10;
/// Smaller reads of a segment go through the page cache, because their blocks hold other records too.
const DIRECT_READ_BYTES_MIN: usize = 64 << 10;

/// A way to open a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Access {
    Cached,
    Direct,
    /// Direct, and each write is durable when it returns. Only WAL segments are opened so, and only this way is used with io_uring.
    Durable,
}

pub(crate) struct Files {
    pub(super) dir: PathBuf,
    open: Mutex<HashMap<(FileId, Access), Arc<File>>>,
    /// The file system has refused direct I/O. It is tried again once this WAL segment is open.
    pub(super) direct_from: AtomicU64,
    /// The newest segment that was written to.
    open_segment: AtomicU64,
    pub(super) rounds: Rounds,
    pub(super) dir_syncs: SharedSyncs,
    pub(super) reserve: Reserve,
}

impl Files {
    /// Those in a directory, which exists.
    pub fn of(dir: &Path) -> Files {
        Files {
            dir: dir.to_path_buf(),
            open: Mutex::default(),
            direct_from: 0.into(),
            open_segment: 0.into(),
            rounds: Rounds::default(),
            dir_syncs: SharedSyncs::default(),
            reserve: Reserve::default(),
        }
    }

    /// Does it, and comes back when it is done.
    pub fn carry_out(&self, kind: &DiskOpKind) -> Result<DiskDone, DiskError> {
        if let DiskOpKind::Patch { file, offset, data, zeroes_bad_blocks: false } = kind
            && let Some(block) = self.bad_blocks(*file, *offset, data.len()).next()
        {
            return Err(DiskError::BadSector(format!("{kind}: the block at {block} cannot be read")));
        }
        self.attempt(kind).map_err(|error| self.describe(kind, &error))
    }

    /// Carries out what changes nothing, and says of everything else that it is done.
    pub fn only_read(&self, kind: &DiskOpKind) -> Result<DiskDone, DiskError> {
        if kind.only_reads() { self.carry_out(kind) } else { Ok(DiskDone::Done) }
    }

    fn attempt(&self, kind: &DiskOpKind) -> io::Result<DiskDone> {
        match kind {
            DiskOpKind::List => return self.list().map(DiskDone::Listed),
            // These reads have to find what the next start will, even if a deleted file is still open.
            DiskOpKind::Read {
                file: file @ (FileId::Wal(_) | FileId::Checkpoint { .. } | FileId::Duplicate { .. }),
                offset: 0,
                ..
            } if !self.path(*file).try_exists()? => {
                return Err(ErrorKind::NotFound.into());
            }
            DiskOpKind::Read { file, offset, len } => return self.read(*file, *offset, *len).map(DiskDone::Data),
            DiskOpKind::ReadRecords { file, offset, check, .. } if check.is_scattered() => {
                return Ok(check.run_on_selected(self.read_scattered(*file, *offset, &check.spans)?));
            }
            DiskOpKind::ReadRecords { file, offset, len, check } => {
                return Ok(check.run(self.read_records(*file, *offset, *len, check)?));
            }
            DiskOpKind::Write { file, offset, data, sync } => self.write(*file, *offset, data, *sync)?,
            DiskOpKind::Patch { file, offset, data, zeroes_bad_blocks } => {
                self.patch(*file, *offset, data, *zeroes_bad_blocks)?
            }
            DiskOpKind::Uncache { file } => self.uncache(*file),
            DiskOpKind::Measure { file } => {
                return Ok(DiskDone::Allocated(self.path(*file).metadata()?.blocks() * 512));
            }
            DiskOpKind::Create { file, len } => self.create(*file, *len, true)?,
            DiskOpKind::Allocate { file, len } => self.create(*file, *len, false)?,
            DiskOpKind::Rename { from, to } => self.rename(*from, *to)?,
            DiskOpKind::Link { from, to } => self.link(*from, *to)?,
            DiskOpKind::Punch { file, holes } => self.punch(*file, holes)?,
            DiskOpKind::Remove { file } => self.remove(*file)?,
        }
        Ok(DiskDone::Done)
    }

    pub(super) fn describe(&self, kind: &DiskOpKind, error: &io::Error) -> DiskError {
        let remedy = match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => return DiskError::Full,
            ErrorKind::PermissionDenied => "; give the data directory to the node's user with `chown -R`",
            _ => "",
        };
        let message = format!("{kind} in {}: {error}{remedy}", self.dir.display());
        match error.raw_os_error() {
            Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM)
                if kind.only_reads() || matches!(kind, DiskOpKind::Patch { .. }) =>
            {
                DiskError::Exhausted(message)
            }
            _ if kind.only_reads() && is_bad_sector(error) => DiskError::BadSector(message),
            _ => DiskError::Io(message),
        }
    }

    pub(super) fn path(&self, file: FileId) -> PathBuf {
        self.dir.join(file.name())
    }

    /// The file, if it is open already. This never waits for the disk.
    pub(super) fn if_open(&self, file: FileId, access: Access) -> Option<Arc<File>> {
        self.open.lock().get(&(file, access)).cloned()
    }

    pub(super) fn opened(&self, file: FileId, access: Access) -> io::Result<Arc<File>> {
        if let Some(open) = self.if_open(file, access) {
            return Ok(open);
        }
        // The constant of rustix for `O_DSYNC` is `O_SYNC`, which also syncs timestamps.
        let flags = match access {
            Access::Cached => 0,
            Access::Direct => libc::O_DIRECT,
            Access::Durable => libc::O_DIRECT | libc::O_DSYNC,
        };
        let open = OpenOptions::new().read(true).write(true).custom_flags(flags).open(self.path(file))?;
        if access == Access::Durable {
            super::late_writes::announce(&open)?;
        }
        let advice = match file {
            // This doubles the kernel's read-ahead, so that a consumer's next fetch is read while it works on this one.
            FileId::Archive { .. } | FileId::Compacted { .. } => Advice::Sequential,
            // The kernel must not read ahead into blocks that are being written past its cache.
            FileId::Wal(_) => Advice::Random,
            _ => Advice::Normal,
        };
        let _ = fadvise(&open, 0, None, advice);
        let open = Arc::new(open);
        let mut files = self.open.lock();
        // An operation that is using the evicted file keeps it open.
        let other = files.keys().next().copied().filter(|_| files.len() >= OPEN_FILES_MAX);
        let closed = (other.and_then(|other| files.remove(&other)), files.insert((file, access), open.clone()));
        drop((files, closed));
        Ok(open)
    }

    pub(super) fn close(&self, file: FileId) {
        let closed =
            [Access::Cached, Access::Direct, Access::Durable].map(|access| self.open.lock().remove(&(file, access)));
        drop(closed);
    }

    pub(super) fn is_only_cached(&self) -> bool {
        self.open_segment.load(Ordering::Relaxed) < self.direct_from.load(Ordering::Relaxed)
    }

    /// Uses the file past the page cache. `None`: the file system has no direct I/O, or larger blocks.
    fn directly<T>(
        &self,
        file: FileId,
        access: Access,
        with: impl FnOnce(&File) -> io::Result<T>,
    ) -> Option<io::Result<T>> {
        if self.is_only_cached() {
            return None;
        }
        let result = self.opened(file, access).and_then(|open| with(&open));
        let refused = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::InvalidInput);
        if refused && self.direct_from.fetch_max(self.open_segment.load(Ordering::Relaxed) + 1, Ordering::Relaxed) == 0
        {
            tracing::warn!(dir = %self.dir.display(), "the file system refuses direct I/O: using the page cache");
        }
        (!refused).then_some(result)
    }

    pub(super) fn read(&self, file: FileId, offset: u64, len: usize) -> io::Result<Bytes> {
        match self.read_cached(file, offset, len) {
            // A large page of the cache fails as a whole, even if its bad sector lies elsewhere.
            Err(error) if is_bad_sector(&error) => {
                self.directly(file, Access::Direct, |open| direct::read(open, offset, len)).unwrap_or(Err(error))
            }
            read => read,
        }
    }

    fn uncache(&self, file: FileId) {
        match File::open(self.path(file)) {
            Ok(open) => _ = fadvise(&open, 0, None, Advice::DontNeed),
            // A descriptor would hide that somebody has deleted the file, until the next start fails.
            Err(_) if !matches!(file, FileId::Wal(_)) => self.close(file),
            // The entries of a deleted WAL segment can still be moved through its descriptor.
            Err(_) => {}
        }
    }

    /// The offsets of the unreadable blocks among these bytes.
    fn bad_blocks(&self, file: FileId, offset: u64, len: usize) -> impl Iterator<Item = u64> {
        let blocks = (offset - offset % BLOCK as u64..offset + len as u64).step_by(BLOCK);
        blocks.filter(move |block| self.read(file, *block, BLOCK).is_err_and(|error| is_bad_sector(&error)))
    }

    /// The kernel cannot change a part of a block that it cannot read. Such a block is first replaced by zeros, which also makes
    /// the disk replace its sector. The other records in it are then repaired like this one.
    fn patch(&self, file: FileId, offset: u64, data: &Bytes, zeroes_bad_blocks: bool) -> io::Result<()> {
        let cached = self.opened(file, Access::Cached)?;
        let zeros = [Bytes::from_static(&[0; BLOCK])];
        for block in self.bad_blocks(file, offset, data.len()).filter(|_| zeroes_bad_blocks) {
            // Recovery may still read a segment that has its first name, and would take zeros for its end.
            if cached.metadata()?.nlink() == 1 {
                let write = |direct: &File| direct::write((&cached, direct), block, &zeros, BLOCK, || ());
                self.directly(file, Access::Direct, write).unwrap_or_else(|| write_cached(&cached, block, &zeros))?;
            }
        }
        write_cached(&cached, offset, std::slice::from_ref(data))?;
        cached.sync_data()
    }

    fn read_cached(&self, file: FileId, offset: u64, len: usize) -> io::Result<Bytes> {
        let open = self.opened(file, Access::Cached)?;
        let mut buffer = Vec::with_capacity(len);
        while buffer.len() < len {
            let at = offset + buffer.len() as u64;
            if rustix::io::retry_on_intr(|| rustix::io::pread(&*open, spare_capacity(&mut buffer), at))? == 0 {
                break;
            }
        }
        buffer.truncate(len);
        Ok(Bytes::from(buffer))
    }

    fn read_records(&self, file: FileId, offset: u64, len: usize, check: &RecordCheck) -> io::Result<Bytes> {
        let wanted: usize = check.spans.iter().map(ExactSizeIterator::len).sum();
        if matches!(file, FileId::Wal(_) | FileId::Pinned(_))
            && wanted >= DIRECT_READ_BYTES_MIN.max(len / 8)
            && let Some(read) = self.directly(file, Access::Direct, |open| direct::read(open, offset, len))
        {
            return read;
        }
        if self.is_sealed(file) {
            self.prefetch(file, &*self.opened(file, Access::Cached)?, offset, len);
        }
        self.read(file, offset, len)
    }

    fn is_sealed(&self, file: FileId) -> bool {
        matches!(file, FileId::Wal(segment) if segment < self.open_segment.load(Ordering::Relaxed))
    }

    /// Has the kernel begin to read these bytes.
    fn prefetch(&self, file: FileId, open: &File, offset: u64, len: usize) {
        // The archiver will want the records around these too, and one large read costs less than many small ones.
        let unit = if self.is_sealed(file) { PIECE_BYTES } else { BLOCK } as u64;
        let start = offset - offset % unit;
        let _ =
            fadvise(open, start, NonZero::new((offset + len as u64).next_multiple_of(unit) - start), Advice::WillNeed);
    }

    /// Reads the spans behind `offset`, one after the other. Once one is not in the page cache, the disk is asked for all the rest.
    ///
    /// In a sealed segment, each span brings a whole piece, so the rest may be all of the segment. Rounds would wait behind
    /// that, so those pieces are read one at a time.
    fn read_scattered(&self, file: FileId, offset: u64, spans: &[Range<usize>]) -> io::Result<Bytes> {
        let open = self.opened(file, Access::Cached)?;
        let runs = spans.chunk_by(|span, next| span.end == next.start);
        let runs =
            Vec::from_iter(runs.map(|run| (offset + run[0].start as u64, run[run.len() - 1].end - run[0].start)));
        let mut data = Vec::with_capacity(runs.iter().map(|(_, len)| len).sum());
        let mut is_prefetched = false;
        for (number, &(at, len)) in runs.iter().enumerate() {
            let start = data.len();
            data.resize(start + len, 0);
            let cached = preadv2(&open, &mut [IoSliceMut::new(&mut data[start..])], at, ReadWriteFlags::NOWAIT);
            if cached == Ok(len) {
                continue;
            }
            if self.is_sealed(file) {
                // Some file systems cannot tell whether a read would need the disk.
                if matches!(cached, Ok(_) | Err(Errno::AGAIN)) {
                    self.rounds.give_way();
                }
                self.prefetch(file, &open, at, len);
            } else if !std::mem::replace(&mut is_prefetched, true) {
                runs[number..].iter().for_each(|&(at, len)| self.prefetch(file, &open, at, len));
            }
            // Only the end of the file makes a run shorter, and then all later ones are empty.
            data.truncate(start);
            data.extend_from_slice(&self.read(file, at, len)?);
        }
        Ok(data.into())
    }

    pub(super) fn write(&self, file: FileId, offset: u64, data: &[Bytes], sync: bool) -> io::Result<()> {
        let (cached, len) = (self.opened(file, Access::Cached)?, Parts::of(data).left);
        if let FileId::Wal(segment) = file
            && (offset | len as u64).is_multiple_of(BLOCK as u64)
        {
            if self.open_segment.fetch_max(segment, Ordering::Relaxed) < segment {
                // Otherwise each write would have to drop its own pages, which recovery or an earlier life has left.
                let _ = fadvise(&cached, offset, None, Advice::DontNeed);
            }
            let write =
                |direct: &File| direct::write((&cached, direct), offset, data, BlockBuffer::POOLED_BYTES_MAX, || ());
            if let Some(written) = self.directly(file, Access::Durable, write) {
                return written;
            }
        }
        // Few will read these soon, and fresh pages for the cache would cost more than all the rest of the work.
        let is_background =
            matches!(file, FileId::ArchiveTemporary { .. } | FileId::Compacted { .. } | FileId::Spare(_));
        let write =
            |direct: &File| direct::write((&cached, direct), offset, data, PIECE_BYTES, || self.rounds.give_way());
        let written = (is_background && len >= PIECE_BYTES).then(|| self.directly(file, Access::Direct, write));
        written.flatten().unwrap_or_else(|| write_cached(&cached, offset, data))?;
        if sync { cached.sync_data() } else { Ok(()) }
    }
}

/// A direct read reports a medium error as `ENODATA`.
fn is_bad_sector(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EIO | libc::ENODATA))
}

fn write_cached(file: &File, mut offset: u64, data: &[Bytes]) -> io::Result<()> {
    for chunk in data.chunks(512) {
        let mut slices: Vec<_> = chunk.iter().map(|bytes| IoSlice::new(bytes)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, rest, offset))?;
            if written == 0 && rest.iter().any(|slice| !slice.is_empty()) {
                return Err(ErrorKind::WriteZero.into());
            }
            offset += written as u64;
            IoSlice::advance_slices(&mut rest, written);
        }
    }
    Ok(())
}
