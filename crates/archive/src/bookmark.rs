//! Remembers where the scrubber is, so that a node which restarts often still gets to its last partitions.
//!
//! The file `scrub-1` has a group and an entry's index, as little-endian u64. Any place will do, so it has no checksum, is not
//! synced, and its errors are ignored.

use base::GroupId;
use bytes::Buf;
use journal::{DiskDone, DiskError, DiskOpKind, FileId};

use crate::{Archive, Purpose};

const FILE: FileId = FileId::Bookmark(1);
const BYTES: usize = 16;

/// The entry that the scrubber reads next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bookmark {
    pub group: GroupId,
    pub index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum BookmarkFile {
    #[default]
    Absent,
    Creating,
    Busy,
    Idle,
}

impl Archive {
    /// As it was last saved, by this process or the one before.
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        self.bookmark
    }

    pub fn save_bookmark(&mut self, bookmark: Bookmark) {
        self.bookmark = bookmark;
        match self.bookmark_file {
            BookmarkFile::Absent => {
                self.bookmark_file = BookmarkFile::Creating;
                self.issue(DiskOpKind::Create { file: FILE, len: 0 }, Purpose::Bookmark);
            }
            BookmarkFile::Idle => {
                self.bookmark_file = BookmarkFile::Busy;
                let data = vec![[bookmark.group.0.to_le_bytes(), bookmark.index.to_le_bytes()].concat().into()];
                self.issue(DiskOpKind::Write { file: FILE, offset: 0, data, sync: false }, Purpose::Bookmark);
            }
            BookmarkFile::Creating | BookmarkFile::Busy => {}
        }
    }

    pub(crate) fn load_bookmark(&mut self) {
        self.bookmark_file = BookmarkFile::Busy;
        self.issue(DiskOpKind::Read { file: FILE, offset: 0, len: BYTES }, Purpose::Bookmark);
    }

    pub(crate) fn bookmark_step_done(&mut self, result: Result<DiskDone, DiskError>) {
        match (std::mem::replace(&mut self.bookmark_file, BookmarkFile::Idle), result) {
            (_, Err(_)) => self.bookmark_file = BookmarkFile::Absent,
            (BookmarkFile::Creating, _) => self.save_bookmark(self.bookmark),
            (_, Ok(DiskDone::Data(mut data))) if data.len() == BYTES => {
                self.bookmark = Bookmark { group: GroupId(data.get_u64_le()), index: data.get_u64_le() };
            }
            _ => {}
        }
    }
}
