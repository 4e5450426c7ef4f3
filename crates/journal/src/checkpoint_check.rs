//! Verifies a checkpoint at a start, and turns to its duplicate if it is damaged.

use base::GroupId;
use base::limits::CHECKPOINT_CHUNK_BYTES;
use crc32c::{crc32c, crc32c_append};

use crate::api::{DiskOpKind, FileId, JournalError, corrupt};
use crate::table::Group;

#[derive(Debug)]
pub(crate) struct CheckpointCheck {
    pub group: GroupId,
    pub original: FileId,
    /// Set if it exists and has the right length.
    pub duplicate: Option<FileId>,
    /// Once the original has proved damaged, the duplicate is read.
    pub damage: Option<JournalError>,
    /// The checksums of the chunks that were read.
    pub chunks: Vec<u32>,
    bytes: u64,
    expected_crc: u32,
    crc: u32,
}

impl CheckpointCheck {
    pub fn new(group: GroupId, stored: &Group, original: FileId, duplicate: Option<FileId>) -> Self {
        CheckpointCheck {
            group,
            original,
            duplicate,
            damage: None,
            chunks: Vec::new(),
            bytes: stored.checkpoint_bytes,
            expected_crc: stored.checkpoint_crc,
            crc: 0,
        }
    }

    fn offset(&self) -> u64 {
        self.bytes.min((self.chunks.len() * CHECKPOINT_CHUNK_BYTES) as u64)
    }

    fn next_len(&self) -> usize {
        (self.bytes - self.offset()).min(CHECKPOINT_CHUNK_BYTES as u64) as usize
    }

    pub fn is_complete(&self) -> bool {
        self.next_len() == 0
    }

    pub fn next_read(&self) -> DiskOpKind {
        let file = self.duplicate.filter(|_| self.damage.is_some()).unwrap_or(self.original);
        DiskOpKind::Read { file, offset: self.offset(), len: self.next_len() }
    }

    pub fn on_listed(&mut self, length: Option<u64>) -> Result<(), JournalError> {
        match length {
            Some(found) if found >= self.bytes => Ok(()),
            Some(found) => self.on_damage(found, &format!("has {found} bytes instead of {}", self.bytes)),
            None => self.on_damage(0, "is missing"),
        }
    }

    pub fn on_read(&mut self, data: &[u8]) -> Result<(), JournalError> {
        if data.len() != self.next_len() {
            return self.on_damage(self.offset(), "cannot be read to its end");
        }
        self.crc = crc32c_append(self.crc, data);
        self.chunks.push(crc32c(data));
        if self.is_complete() && self.crc != self.expected_crc {
            return self.on_damage(0, "has a wrong checksum");
        }
        Ok(())
    }

    /// Fails with the damage of the original if no file is left to try.
    fn on_damage(&mut self, offset: u64, problem: &str) -> Result<(), JournalError> {
        let error = corrupt(self.original, offset, format!("the checkpoint {problem}"));
        if self.damage.is_some() || self.duplicate.is_none() {
            return Err(self.damage.take().unwrap_or(error));
        }
        self.damage = Some(error);
        self.chunks.clear();
        self.crc = 0;
        Ok(())
    }
}
