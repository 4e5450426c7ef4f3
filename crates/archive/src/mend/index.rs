//! Rebuilds the index of an archive file by reading all of its records.
//!
//! The records of an indexed file lie somewhere in pinned WAL segments, among those of other groups and among entries that
//! were replaced before they committed. Those have other terms. Of an entry that the WAL has moved, the last copy counts.
//! The result is used only if it agrees with what the checkpoint says of the file.

use std::ops::Range;

use bytes::{Buf, Bytes};
use journal::{BLOCK_BYTES, DiskOpKind, Extent, FileId, salvage};

use super::{Mending, Next, Step, patch};
use crate::Outline;
use crate::archive_file::{Builder, HEAD_BYTES, Parsed, head, parse};

const PIECE_BYTES: usize = 1 << 20;
const RECORDS_DAMAGED: &str = "its records are damaged too";

#[derive(Debug)]
pub(crate) struct Scan {
    /// What is left of each file, the current one last.
    unread: Vec<(FileId, Range<u64>)>,
    /// The length of the read under way.
    len: usize,
    builder: Builder,
    terms: Vec<(u64, u64)>,
    /// The entries that were found in pinned segments.
    pinned: Vec<(Outline, Extent)>,
}

impl Scan {
    pub(super) fn begin(mending: &Mending, terms: Vec<(u64, u64)>) -> Next {
        let archive_file = &mending.archive_file;
        let unread = match &archive_file.shares {
            Some(shares) => shares.iter().rev().map(|it| (FileId::Pinned(it.segment), BLOCK_BYTES..it.end)).collect(),
            None => vec![(mending.file(), HEAD_BYTES..archive_file.index_at)],
        };
        let begins = (archive_file.first, archive_file.base_offset);
        let builder = match archive_file.number {
            Some(number) => Builder::compacted(mending.group, mending.replica, begins, number),
            None => Builder::new(mending.group, mending.replica, begins, Bytes::new()),
        };
        Box::new(Scan { unread, len: 0, builder, terms, pinned: Vec::new() }).read_on(mending, 0)
    }

    fn read_on(mut self: Box<Self>, mending: &Mending, needed: usize) -> Next {
        self.unread.retain(|(_, bytes)| !bytes.is_empty());
        let Some((file, bytes)) = self.unread.last().cloned() else { return self.finish(mending) };
        let len = needed.max(PIECE_BYTES).min((bytes.end - bytes.start) as usize);
        if len < needed {
            return Err(RECORDS_DAMAGED);
        }
        self.len = len;
        Ok((Step::Scanning(self), DiskOpKind::Read { file, offset: bytes.start, len }))
    }

    pub(super) fn on_read(mut self: Box<Self>, mending: &Mending, mut data: Bytes) -> Next {
        if data.len() < self.len {
            return Err("a file is too short");
        }
        let (file, unread) = self.unread.last_mut().expect("a file was read");
        if let FileId::Pinned(number) = *file {
            let found = salvage(&data, number, unread.clone());
            unread.start = found.next;
            let is_committed = |entry: &wire::Entry| {
                self.terms.iter().rfind(|(first, _)| *first <= entry.index).is_some_and(|(_, term)| *term == entry.term)
            };
            for (_, entry, extent) in
                found.entries.iter().filter(|(group, entry, _)| *group == mending.group && is_committed(entry))
            {
                let position = entry.index.saturating_sub(mending.archive_file.first) as usize;
                self.pinned.truncate(position);
                if position == self.pinned.len()
                    && (mending.archive_file.first..=mending.archive_file.last).contains(&entry.index)
                {
                    self.pinned.push((Outline::of(entry), *extent));
                }
            }
            return self.read_on(mending, found.needed);
        }
        loop {
            match parse(mending.seed(), &data, false) {
                (bytes, Parsed::Entry(entry)) => {
                    self.builder.note(&entry);
                    data.advance(bytes);
                    unread.start += bytes as u64;
                }
                (_, Parsed::Short(needed)) => return self.read_on(mending, needed),
                (_, Parsed::Index | Parsed::Damaged) => return Err(RECORDS_DAMAGED),
            }
        }
    }

    fn finish(self, mending: &Mending) -> Next {
        let Scan { mut builder, pinned, .. } = self;
        if !pinned.is_empty() {
            builder = builder.indexed(pinned.iter().map(|(_, extent)| *extent).collect());
            for (outline, _) in &pinned {
                builder.add_outline(outline);
            }
        }
        let index = builder.index();
        let (offset, len) = mending.archive_file.index_range();
        let facts =
            |it: &crate::ArchiveFile| (it.last, it.next_offset, it.max_timestamp, it.batch_bytes, it.shares.clone());
        if facts(&builder.archive_file) != facts(&mending.archive_file) || index.len() != len {
            return Err(RECORDS_DAMAGED);
        }
        if offset > HEAD_BYTES {
            return Ok((Step::Writing, patch(mending.file(), offset, index.into())));
        }
        let front =
            Bytes::from([head(mending.group, mending.replica, mending.archive_file.identity()), index].concat());
        Ok((Step::WritingFront(front.clone()), patch(mending.file(), 0, front)))
    }
}
