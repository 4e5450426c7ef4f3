//! The format of an image. A node's disk threads and the simulator both run this code, each over its own [`Files`].
//!
//! | file | content |
//! |---|---|
//! | `disk` | the blocks, as a sparse raw disk |
//! | `stamps` | for each block: the index of its write (8 bytes), its CRC-32C (4), and the CRC-32C of both and its number (4); zeros for a hole |
//! | `ahead` | a stamp with the newest index of any block that was copied from another replica; at byte 512, the [`SyncPoint`] as the stamp of block 1 |
//!
//! Numbers are little-endian. A crash may tear a block from its stamp, and the replay of the log then writes both again.

use std::ops::Range;

use base::simulation::{Plant, planted};
use bytes::Bytes;

use crate::limits::{BLOCK_BYTES, RESERVE_BYTES};
use crate::{Content, Run, blocks_of};

const BLOCK: usize = BLOCK_BYTES as usize;
const STAMP: usize = 16;
/// A sector of its own, so that a torn write spares the other stamp in `ahead`.
const SYNC_POINT_OFFSET: u64 = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum File {
    Disk,
    Stamps,
    Ahead,
}

impl File {
    pub const ALL: [File; 3] = [File::Disk, File::Stamps, File::Ahead];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            File::Disk => "disk",
            File::Stamps => "stamps",
            File::Ahead => "ahead",
        }
    }

    /// Where a block begins in `disk` or `stamps`.
    #[must_use]
    pub fn offset(self, block: u64) -> u64 {
        block * if self == File::Disk { BLOCK_BYTES } else { STAMP as u64 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The host lacks space or descriptors, so the operation is repeated.
    Full,
    Io(String),
}

pub type Result<T = ()> = std::result::Result<T, Error>;

/// The files of one image.
#[allow(clippy::missing_errors_doc, reason = "all errors are those of the disk")]
pub trait Files {
    /// Creates all files empty, with durable names.
    fn create(&mut self) -> Result;
    /// Removes them durably, if they exist.
    fn remove(&mut self) -> Result;
    fn length(&mut self, file: File) -> Result<u64>;
    fn set_length(&mut self, file: File, bytes: u64) -> Result;
    /// `buffer` comes zeroed, and stays so behind the end of the file.
    fn read(&mut self, file: File, offset: u64, buffer: &mut [u8]) -> Result;
    fn write(&mut self, file: File, offset: u64, bytes: &[u8]) -> Result;
    fn punch(&mut self, file: File, bytes: Range<u64>) -> Result;
    fn sync(&mut self, file: File) -> Result;
    /// The next read of these bytes is to come from the device.
    fn uncache(&mut self, _file: File, _bytes: Range<u64>) {}
    fn free_bytes(&mut self) -> u64;
}

/// Whose image it is, and how far it is durable. It tells an older copy of the files, or another node's, from the current ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncPoint {
    /// A hash of the cluster and the node. The id of the replica would not do, because a recovery changes it.
    pub owner: u32,
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces any earlier image by an empty one.
    Create,
    /// Fails unless the image has at least this many blocks, and has reached that point.
    Expect(u64, Option<SyncPoint>),
    Grow(u64),
    Put(Run),
    /// Notes durably that the following runs may be as new as this index.
    Ahead(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Write {
        changes: Vec<Change>,
        /// No new block is written on a disk with less than this free.
        reserve_bytes: u64,
    },
    Read(Range<u64>),
    /// See [`crate::Query::Scan`].
    Scan {
        extent: u64,
        since: u64,
        is_uncached: bool,
    },
    /// Makes the blocks durable, and then notes the point.
    Sync(SyncPoint),
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    Nothing,
    /// The answer to a write on a disk that has only its reserve left.
    Crowded,
    /// The answer to a write with [`Change::Expect`]: the content of `ahead`.
    Ahead(u64),
    /// The answer to a read without damage.
    Data(Bytes),
    Runs(Vec<Run>),
}

impl Done {
    /// Verifies the blocks from `first` on.
    #[must_use]
    pub fn of_read(first: u64, stamps: &[u8], data: Bytes) -> Done {
        let runs = verify(first, stamps, &data);
        if runs.iter().all(|run| !run.is_damaged()) { Done::Data(data) } else { Done::Runs(runs) }
    }
}

impl Op {
    /// # Errors
    /// Those of the disk. A block that cannot be read counts as damaged instead.
    pub fn carry_out(&self, files: &mut dyn Files) -> Result<Done> {
        match self {
            Op::Write { changes, reserve_bytes } => {
                let free_bytes = files.free_bytes();
                let is_short = free_bytes < *reserve_bytes;
                changes.iter().try_for_each(|it| change(files, it, is_short))?;
                if matches!(changes.first(), Some(Change::Expect(..))) {
                    // A killed process may have left it unsynced.
                    files.sync(File::Ahead)?;
                    return ahead(files).map(Done::Ahead);
                }
                if free_bytes < RESERVE_BYTES {
                    return Ok(Done::Crowded);
                }
            }
            Op::Read(blocks) => {
                let stamps = read(files, File::Stamps, blocks)?;
                return Ok(Done::of_read(blocks.start, &stamps, read(files, File::Disk, blocks)?));
            }
            Op::Scan { extent, since, is_uncached } => {
                let blocks = blocks_of(*extent);
                for file in [File::Disk, File::Stamps].into_iter().filter(|_| *is_uncached) {
                    files.uncache(file, file.offset(blocks.start)..file.offset(blocks.end));
                }
                return scan(files, &blocks, *since).map(Done::Runs);
            }
            Op::Sync(SyncPoint { owner, index }) => {
                [File::Disk, File::Stamps].into_iter().try_for_each(|file| files.sync(file))?;
                files.write(File::Ahead, SYNC_POINT_OFFSET, &stamp(1, *index, *owner))?;
                files.sync(File::Ahead)?;
            }
            Op::Remove => files.remove()?,
        }
        Ok(Done::Nothing)
    }
}

/// The image mixes moments until its log is applied up to this index.
///
/// # Errors
/// Those of the disk.
pub fn ahead(files: &mut dyn Files) -> Result<u64> {
    let mut stored = [0; STAMP];
    files.read(File::Ahead, 0, &mut stored)?;
    let index = unstamp(0, &stored).map(|(index, _)| index).or((stored == [0; STAMP]).then_some(0));
    index.ok_or_else(|| Error::Io("the file `ahead` is damaged".to_owned()))
}

/// The newest index of any block. It reads all stamps.
///
/// # Errors
/// Those of the disk.
pub fn newest(files: &mut dyn Files) -> Result<u64> {
    const BATCH: u64 = 1 << 16;
    (0..files.length(File::Stamps)? / STAMP as u64).step_by(BATCH as usize).try_fold(0, |newest, first| {
        let stamps = read(files, File::Stamps, &(first..first + BATCH))?;
        let indexes = (first..).zip(stamps.as_chunks().0).filter_map(|(block, stored)| Some(unstamp(block, stored)?.0));
        Ok(indexes.fold(newest, u64::max))
    })
}

fn check_reached(files: &mut dyn Files, expected: SyncPoint) -> Result {
    let mut stored = [0; STAMP];
    files.read(File::Ahead, SYNC_POINT_OFFSET, &mut stored)?;
    let reason = match unstamp(1, &stored) {
        Some((_, owner)) if owner != expected.owner => "its files are those of another node or cluster",
        Some((index, _)) if index >= expected.index => return Ok(()),
        _ => "its files are older than its log, as if `volumes` were an earlier copy or another disk",
    };
    Err(Error::Io(reason.to_owned()))
}

fn change(files: &mut dyn Files, change: &Change, is_short_of_space: bool) -> Result {
    match change {
        Change::Create => {
            files.create()?;
            // A sync must find room for its point on a full disk.
            files.write(File::Ahead, SYNC_POINT_OFFSET, &stamp(1, 0, 0))
        }
        Change::Expect(blocks, point) => {
            for file in [File::Disk, File::Stamps] {
                if files.length(file)? < file.offset(*blocks) {
                    return Err(Error::Io(format!("the file `{}` is too short", file.name())));
                }
            }
            point.map_or(Ok(()), |point| check_reached(files, point))
        }
        Change::Grow(blocks) => [File::Disk, File::Stamps].into_iter().try_for_each(|file| {
            if files.length(file)? < file.offset(*blocks) {
                files.set_length(file, file.offset(*blocks))
            } else {
                Ok(())
            }
        }),
        Change::Ahead(index) => {
            files.write(File::Ahead, 0, &stamp(0, *index, 0))?;
            files.sync(File::Ahead)
        }
        Change::Put(Run { blocks, content: Content::Hole }) => [File::Disk, File::Stamps]
            .into_iter()
            .try_for_each(|file| files.punch(file, file.offset(blocks.start)..file.offset(blocks.end))),
        Change::Put(Run { blocks, content: Content::Damaged { index: lost } }) => {
            // An earlier pass may have copied these blocks while they were sound.
            let is_sound_copy = |run: &Run| matches!(run.content, Content::Data { index, .. } if Some(index) == *lost);
            scan(files, blocks, 0)?.into_iter().filter(|run| !is_sound_copy(run)).try_for_each(
                |Run { blocks, .. }| {
                    files.write(File::Stamps, File::Stamps.offset(blocks.start), &[0xff; STAMP].repeat(blocks.count()))
                },
            )
        }
        Change::Put(run @ Run { blocks, content: Content::Data { index, bytes } }) => {
            assert!(run.is_well_formed(), "entry {index} has {} bytes for the blocks {blocks:?}", bytes.len());
            if is_short_of_space && read(files, File::Stamps, blocks)?.as_chunks().0.contains(&[0; STAMP]) {
                return Err(Error::Full);
            }
            let stamps: Vec<_> = blocks
                .clone()
                .zip(bytes.chunks(BLOCK))
                .map(|(block, data)| stamp(block, *index, crc32c::crc32c(data)))
                .collect();
            files.write(File::Disk, File::Disk.offset(blocks.start), bytes)?;
            files.write(File::Stamps, File::Stamps.offset(blocks.start), stamps.as_flattened())
        }
    }
}

fn stamp(block: u64, index: u64, crc: u32) -> [u8; STAMP] {
    let fields = u128::from(index) | u128::from(crc) << 64;
    let own = crc32c::crc32c(&(fields | u128::from(block) << 96).to_le_bytes());
    (fields | u128::from(own) << 96).to_le_bytes()
}

/// The index and checksum in a sound stamp of written data.
fn unstamp(block: u64, stored: &[u8; STAMP]) -> Option<(u64, u32)> {
    let fields = u128::from_le_bytes(*stored);
    let index = fields as u64;
    let crc = (fields >> 64) as u32;
    ((1..u64::MAX).contains(&index) && stamp(block, index, crc) == *stored).then_some((index, crc))
}

/// An unreadable piece is filled with bytes that fail the verification.
fn read(files: &mut dyn Files, file: File, blocks: &Range<u64>) -> Result<Bytes> {
    let mut buffer = vec![0; file.offset(blocks.end - blocks.start) as usize];
    match files.read(file, file.offset(blocks.start), &mut buffer) {
        Err(Error::Io(_)) => {
            for (offset, piece) in (file.offset(blocks.start)..).step_by(BLOCK).zip(buffer.chunks_mut(BLOCK)) {
                if files.read(file, offset, piece).is_err() {
                    piece.fill(0xff);
                }
            }
        }
        outcome => outcome?,
    }
    Ok(buffer.into())
}

fn scan(files: &mut dyn Files, blocks: &Range<u64>, since: u64) -> Result<Vec<Run>> {
    let stamps = read(files, File::Stamps, blocks)?;
    let is_wanted =
        |(block, stored): &(u64, &[u8; STAMP])| unstamp(*block, stored).is_none_or(|(index, _)| index > since);
    let wanted: Vec<u64> = blocks.clone().zip(stamps.as_chunks().0).filter(is_wanted).map(|(block, _)| block).collect();
    let mut runs = Vec::new();
    for adjacent in wanted.chunk_by(|block, next| block + 1 == *next) {
        let first = adjacent[0];
        let data = read(files, File::Disk, &(first..first + adjacent.len() as u64))?;
        runs.extend(verify(first, &stamps[(first - blocks.start) as usize * STAMP..], &data));
    }
    Ok(runs)
}

fn verify(first: u64, stamps: &[u8], data: &Bytes) -> Vec<Run> {
    // A hole has the index 0, and a damaged block is an error.
    let index_of = |((block, stored), data): ((u64, &[u8; STAMP]), &[u8])| match unstamp(block, stored) {
        Some((index, crc)) => {
            (crc == crc32c::crc32c(data) || planted(Plant::BlocksNotVerified)).then_some(index).ok_or(Some(index))
        }
        None => (*stored == [0; STAMP] && data == [0; BLOCK]).then_some(0).ok_or(None),
    };
    let indexes: Vec<_> = (first..).zip(stamps.as_chunks().0).zip(data.chunks(BLOCK)).map(index_of).collect();
    let mut end = 0;
    let run = |equal: &[std::result::Result<u64, Option<u64>>]| {
        let start = end;
        end += equal.len();
        let content = match equal[0] {
            Err(index) => Content::Damaged { index },
            Ok(0) => Content::Hole,
            Ok(index) => Content::Data { index, bytes: data.slice(start * BLOCK..end * BLOCK) },
        };
        Run { blocks: first + start as u64..first + end as u64, content }
    };
    indexes.chunk_by(PartialEq::eq).map(run).collect()
}
