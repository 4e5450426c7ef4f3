//! Reads and writes that bypass the page cache (`O_DIRECT`). They take whole blocks, from and to aligned memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use runtime::BlockBuffer;

pub(super) const BLOCK: usize = journal::BLOCK_BYTES as usize;

/// The rest of the bytes of a write.
pub(super) struct Parts<'a> {
    current: &'a [u8],
    rest: std::slice::Iter<'a, Bytes>,
    pub left: usize,
}

impl Parts<'_> {
    pub fn of(data: &[Bytes]) -> Parts<'_> {
        Parts { current: &[], rest: data.iter(), left: data.iter().map(Bytes::len).sum() }
    }

    /// Copies the next bytes, at most `len`.
    pub fn gather(&mut self, len: usize) -> BlockBuffer {
        let mut buffer = BlockBuffer::new(len.min(self.left));
        self.left -= buffer.len();
        let mut unfilled = &mut buffer[..];
        while !unfilled.is_empty() {
            if self.current.is_empty() {
                self.current = self.rest.next().expect("the bytes were counted");
            }
            let (from, to);
            (from, self.current) = self.current.split_at(self.current.len().min(unfilled.len()));
            (to, unfilled) = unfilled.split_at_mut(from.len());
            to.copy_from_slice(from);
        }
        buffer
    }
}

/// Writes to a file that is open twice, in pieces of at most `piece` bytes. The bytes before the first whole block and behind the
/// last one go through the cache.
pub(super) fn write(
    (cached, direct): (&File, &File),
    mut offset: u64,
    data: &[Bytes],
    piece: usize,
    before_piece: impl Fn(),
) -> io::Result<()> {
    let mut parts = Parts::of(data);
    while let left @ 1.. = parts.left {
        let (file, len) = match (offset.wrapping_neg() % BLOCK as u64) as usize {
            0 if left >= BLOCK => (direct, piece.min(left - left % BLOCK)),
            0 => (cached, left),
            to_next_block => (cached, to_next_block),
        };
        let buffer = parts.gather(len);
        before_piece();
        file.write_all_at(&buffer, offset)?;
        offset += buffer.len() as u64;
    }
    Ok(())
}

/// Reads `len` bytes; fewer at the end of the file.
pub(super) fn read(direct: &File, offset: u64, len: usize) -> io::Result<Bytes> {
    let skipped = (offset % BLOCK as u64) as usize;
    let mut buffer = BlockBuffer::to_keep((skipped + len).next_multiple_of(BLOCK));
    let mut filled = 0;
    while filled < buffer.len() {
        let at = offset - skipped as u64 + filled as u64;
        let read = rustix::io::retry_on_intr(|| rustix::io::pread(direct, &mut buffer[filled..], at))?;
        filled += read;
        if read == 0 || !read.is_multiple_of(BLOCK) {
            break;
        }
    }
    Ok(Bytes::from_owner(buffer).slice(skipped.min(filled)..(skipped + len).min(filled)))
}
