//! How the files of a journal get their names and their space, and give them back.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use journal::{BLOCK_BYTES, FileId};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::files::{Access, Files, PIECE_BYTES};

/// Zeros are synced after so many bytes, because a round's sync waits behind all that the disk was given before.
const ZEROS_PER_SYNC: u64 = 1 << 20;
/// Space is freed in such steps. Where the file system discards freed blocks, each step holds up the log's rounds.
const FREED_BYTES: u64 = 2 << 20;

/// Small holes are punched one after the other for this long.
const PUNCH_TURN: Duration = Duration::from_millis(2);

/// The offset and length of each piece of a range.
fn pieces(range: Range<u64>, bytes: u64) -> impl Iterator<Item = (u64, u64)> {
    (range.start / bytes..range.end.div_ceil(bytes)).map(move |piece| {
        let start = range.start.max(piece * bytes);
        (start, range.end.min((piece + 1) * bytes) - start)
    })
}

/// Allocates a file's space. Returns whether the file system can do that.
fn reserve(file: &File, len: u64) -> io::Result<bool> {
    match fallocate(file, FallocateFlags::empty(), 0, len) {
        Err(Errno::NOSPC | Errno::DQUOT) => Err(ErrorKind::StorageFull.into()),
        reserved => Ok(reserved.is_ok()),
    }
}

impl Files {
    fn sync_dir(&self) -> io::Result<()> {
        self.dir_syncs.run(|| File::open(&self.dir)?.sync_all())
    }

    /// The listed names are durable: a rename that a killed process left unsynced must not be undone by a later power
    /// loss, after the journal has built on it.
    pub(super) fn list(&self) -> io::Result<Vec<(FileId, u64)>> {
        self.sync_dir()?;
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            if let Some(file) = entry.file_name().to_str().and_then(FileId::parse) {
                files.push((file, entry.metadata()?.len()));
            }
        }
        Ok(files)
    }

    /// The space is asked for first, so that a full disk shows before anything is written.
    pub(super) fn create(&self, file: FileId, len: u64, zeroed: bool) -> io::Result<()> {
        self.close(file);
        let fill = || {
            let new = File::create(self.path(file))?;
            // Nothing counts on these before they are synced and renamed, and many partitions make many of them.
            if len == 0 && matches!(file, FileId::ArchiveTemporary { .. } | FileId::CheckpointTemporary { .. }) {
                return Ok(());
            }
            if !reserve(&new, len)? || zeroed {
                self.write_zeros(file, 0..len)?;
            }
            new.sync_all()?;
            self.sync_dir()
        };
        // A half-made file only takes space.
        fill().inspect_err(|_| {
            self.close(file);
            let _ = std::fs::remove_file(self.path(file));
        })
    }

    pub(super) fn write_zeros(&self, file: FileId, range: Range<u64>) -> io::Result<()> {
        let zeros = Bytes::from(vec![0; PIECE_BYTES]);
        pieces(range, PIECE_BYTES as u64).try_for_each(|(offset, len)| {
            self.write(file, offset, &[zeros.slice(..len as usize)], (offset + len).is_multiple_of(ZEROS_PER_SYNC))
        })
    }

    pub(super) fn rename(&self, from: FileId, to: FileId) -> io::Result<()> {
        if !self.path(from).try_exists()? && self.path(to).try_exists()? {
            // An earlier attempt has got this far before the disk was full.
            return self.sync_dir();
        }
        if let FileId::Pinned(_) = from {
            // A spare is the log's reserve, so it gets the space of its holes back.
            let kept = self.opened(from, Access::Cached)?;
            reserve(&kept, kept.metadata()?.len())?;
        }
        self.close(from);
        self.close(to);
        std::fs::rename(self.path(from), self.path(to))?;
        self.sync_dir()
    }

    pub(super) fn link(&self, from: FileId, to: FileId) -> io::Result<()> {
        match rustix::fs::link(self.path(from), self.path(to)) {
            Err(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => self.copy(from, to)?,
            // An earlier attempt has got this far before the disk was full.
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        // The number of its names is a part of the file.
        File::open(self.path(to))?.sync_all()?;
        self.sync_dir()
    }

    /// Stands in for a link where the file system has none.
    pub(super) fn copy(&self, from: FileId, to: FileId) -> io::Result<()> {
        // The next process removes a file with such a name.
        let index = if let FileId::Pinned(segment) = to { u64::MAX - segment } else { u64::MAX };
        let temporary = self.path(FileId::CheckpointTemporary { group: base::GroupId::META, index });
        let copy = || {
            std::fs::copy(self.path(from), &temporary)?;
            File::open(&temporary)?.sync_all()?;
            std::fs::rename(&temporary, self.path(to))
        };
        copy().inspect_err(|_| drop(std::fs::remove_file(&temporary)))
    }

    /// Punching a part of a block writes that block. A segment is trimmed many times, so parts that are zeros already are left out.
    fn without_blank_edges(&self, file: FileId, hole: &Range<u64>) -> Range<u64> {
        let is_blank = |from: u64, to: u64| {
            self.read(file, from, (to - from) as usize).is_ok_and(|it| it.iter().all(|byte| *byte == 0))
        };
        let start = hole.start.next_multiple_of(BLOCK_BYTES).min(hole.end);
        let end = (hole.end - hole.end % BLOCK_BYTES).max(start);
        Range {
            start: if is_blank(hole.start, start) { start } else { hole.start },
            end: if is_blank(end, hole.end) { end } else { hole.end },
        }
    }

    pub(super) fn punch(&self, file: FileId, holes: &[Range<u64>]) -> io::Result<()> {
        let open = self.opened(file, Access::Cached)?;
        let mut turn = Instant::now();
        for (offset, len) in holes
            .iter()
            .map(|hole| self.without_blank_edges(file, hole))
            .filter(|hole| !hole.is_empty())
            .flat_map(|hole| pieces(hole, FREED_BYTES))
        {
            if turn.elapsed() >= PUNCH_TURN {
                self.rounds.give_way();
                turn = Instant::now();
            }
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            match rustix::io::retry_on_intr(|| fallocate(&open, flags, offset, len)) {
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => self.write_zeros(file, offset..offset + len)?,
                punched => punched?,
            }
        }
        open.sync_all()
    }

    /// The name goes first, so that no crash leaves a shortened file. The space follows in steps.
    pub(super) fn remove(&self, file: FileId) -> io::Result<()> {
        self.close(file);
        let open = OpenOptions::new().write(true).open(self.path(file));
        match std::fs::remove_file(self.path(file)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => self.sync_dir()?,
        }
        // A segment may live on under its other name, and not every file system counts names reliably.
        let twin = match file {
            FileId::Wal(segment) => Some(FileId::Pinned(segment)),
            FileId::Pinned(segment) => Some(FileId::Wal(segment)),
            _ => None,
        };
        if !twin.is_some_and(|twin| self.path(twin).try_exists().unwrap_or(true)) {
            // If this fails, closing the file frees the rest.
            let _ = open.and_then(|open| self.shorten(&open));
        }
        Ok(())
    }

    fn shorten(&self, file: &File) -> io::Result<()> {
        let metadata = file.metadata()?;
        let steps = if metadata.nlink() == 0 { metadata.len() / FREED_BYTES } else { 0 };
        (1..steps).rev().try_for_each(|step| {
            self.rounds.give_way();
            file.set_len(step * FREED_BYTES)
        })
    }
}
