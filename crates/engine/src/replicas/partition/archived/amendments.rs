//! A checkpoint lists all archive files of its partition, so writing it again for each new file would cost ever more. An
//! *amendment* has the new state, but only the new files. The journal appends it to the checkpoint's file, at the next block:
//!
//! ```text
//! length u32, CRC-32C u32, the encoded amendment
//! ```
//!
//! The more files there are, the more amendments come before the next whole checkpoint. So the average cost is constant.

use archive::ArchiveFile;
use base::simulation::{Mark, mark, mark_if};
use bytes::{Buf, Bytes};
use journal::BLOCK_BYTES;
use minicbor::{Decode, Decoder, Encode};
use wire::WireError;

use super::{Archived, PartitionCheckpoint};

/// A checkpoint takes one block of amendments for so many files.
const FILES_PER_BLOCK: u64 = 32;
const HEAD_BYTES: usize = 8;

#[derive(Encode, Decode)]
struct Amendment {
    #[n(0)]
    with_new_files: PartitionCheckpoint,
    /// The files that end before this entry are deleted.
    #[n(1)]
    retain_from: u64,
}

impl Archived {
    /// The small segments of the simulator lower the threshold, because its partitions have few files.
    pub fn is_worth_amending(&self, files: usize, segment_bytes: u64) -> bool {
        let files_per_block = (FILES_PER_BLOCK * segment_bytes).div_ceil(base::limits::WAL_SEGMENT_BYTES);
        self.amended_blocks < files / files_per_block as usize
    }

    /// Encodes this state as an amendment.
    pub fn amendment(&mut self, new_files: Vec<ArchiveFile>, retain_from: u64) -> Bytes {
        mark(Mark::CheckpointAmended);
        let body = wire::encode(&Amendment { with_new_files: self.with_files(new_files), retain_from });
        self.amended_blocks += (HEAD_BYTES + body.len()).div_ceil(BLOCK_BYTES as usize);
        [&(body.len() as u32).to_le_bytes(), &crc32c::crc32c(&body).to_le_bytes(), &body[..]].concat().into()
    }
}

/// Returns the amended checkpoint in a file, and the blocks of its amendments.
pub(super) fn read(
    file: &[u8],
    exists: impl Fn(&ArchiveFile) -> bool,
) -> Result<(PartitionCheckpoint, usize), WireError> {
    // The first byte is the format.
    let mut decoder = Decoder::new(file);
    decoder.set_position(1);
    let mut end = decoder.skip().map_or(file.len(), |()| decoder.position());
    let mut checkpoint: PartitionCheckpoint = wire::decode(&file[..end])?;
    let whole_blocks = end.div_ceil(BLOCK_BYTES as usize);
    let mut amendments: Vec<Amendment> = Vec::new();
    while let start = end.next_multiple_of(BLOCK_BYTES as usize)
        && let Some(body) = file.get(start..).and_then(sound_body)
    {
        amendments.push(wire::decode(body)?);
        end = start + HEAD_BYTES + body.len();
    }
    let mut later = (end.next_multiple_of(BLOCK_BYTES as usize)..file.len()).step_by(BLOCK_BYTES as usize);
    if later.any(|start| sound_body(&file[start..]).is_some()) {
        let reason = format!("it is damaged behind byte {end}: put the group's duplicate-* file in its place");
        return Err(WireError::Malformed { what: "checkpoint", reason });
    }
    amendments.pop_if(|last| !last.with_new_files.files.iter().all(exists));
    mark_if(Mark::AmendmentLoaded, || !amendments.is_empty());
    for Amendment { mut with_new_files, retain_from } in amendments {
        let mut files = checkpoint.files;
        files.drain(..files.partition_point(|file| file.last < retain_from));
        files.append(&mut with_new_files.files);
        checkpoint = PartitionCheckpoint { files, ..with_new_files };
    }
    Ok((checkpoint, end.div_ceil(BLOCK_BYTES as usize) - whole_blocks))
}

fn sound_body(mut bytes: &[u8]) -> Option<&[u8]> {
    let length = bytes.try_get_u32_le().ok()?;
    let crc = bytes.try_get_u32_le().ok()?;
    bytes.get(..length as usize).filter(|body| length > 0 && crc32c::crc32c(body) == crc)
}

#[cfg(test)]
mod tests {
    use base::limits::WAL_SEGMENT_BYTES;

    use super::*;

    fn file(first: u64) -> ArchiveFile {
        ArchiveFile {
            first,
            last: first,
            base_offset: 1 << 40,
            next_offset: 1 << 40,
            max_timestamp: 1 << 40,
            bytes: 1 << 20,
            index_at: 1 << 20,
            state_at: 1 << 20,
            batch_bytes: 1 << 20,
            first_timestamp: 1 << 40,
            number: None,
            shares: None,
        }
    }

    fn append(stored: &mut Vec<u8>, amendment: &[u8]) {
        stored.resize(stored.len().next_multiple_of(BLOCK_BYTES as usize), 0);
        stored.extend_from_slice(amendment);
    }

    #[test]
    fn a_checkpoint_costs_the_same_with_ten_times_the_files() {
        for count in [1_000, 10_000] {
            let mut archived = Archived::nothing(&wire::SnapshotMeta::default(), 0);
            let files_from = |first: u64| Vec::from_iter((first..first + count).map(file));
            let mut stored = archived.checkpoint(files_from(0)).to_vec();
            let mut written = 0;
            for first in 1..=1_000 {
                if archived.is_worth_amending(count as usize, WAL_SEGMENT_BYTES) {
                    append(&mut stored, &archived.amendment(vec![file(first + count - 1)], first));
                    written += BLOCK_BYTES as usize;
                } else {
                    stored = archived.checkpoint(files_from(first)).to_vec();
                    written += stored.len();
                }
            }
            assert!(written / 1_000 < 6_500, "{written} bytes with {count} files");
            let (loaded, files) = Archived::read(&stored.into()).unwrap();
            assert!(files == files_from(1_000) && loaded.amended_blocks == archived.amended_blocks);
        }
    }

    #[test]
    fn a_last_amendment_that_is_torn_or_lacks_its_file_is_left_out() {
        let mut archived = Archived::nothing(&wire::SnapshotMeta::default(), 0);
        let mut stored = archived.checkpoint(vec![file(1)]).to_vec();
        (2..4).for_each(|first| append(&mut stored, &archived.amendment(vec![file(first)], 0)));
        assert_eq!(Archived::read_remains(&stored, |file| file.first != 3).unwrap().1, [file(1), file(2)]);
        let mut damaged = stored.clone();
        damaged[BLOCK_BYTES as usize + 20] ^= 1;
        assert!(Archived::read_remains(&damaged, |_| true).is_err(), "an earlier one has counted");
        *stored.last_mut().unwrap() ^= 1;
        assert_eq!(Archived::read_remains(&stored, |_| true).unwrap().1, [file(1), file(2)]);
    }
}
