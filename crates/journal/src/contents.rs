//! Lists the records of a WAL segment. An operator needs that most when no node can start with the file, so the listing
//! continues at the next sound frame after any damage.

use base::GroupId;
use bytes::Bytes;
use wire::journal::{CheckpointPosition, ReplicaState};
use wire::{EntryKind, HardState};

use crate::api::{DiskError, JournalError};
use crate::framing::{BLOCK_BYTES, Kind, Record};
use crate::scan::{FrameScan, Scanned, TailScan};
use crate::segment::Header;

/// A record of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogRecord {
    /// The record's offset in the file.
    pub offset: u64,
    /// Log sequence number.
    pub lsn: u64,
    pub group: GroupId,
    pub content: RecordContent,
}

/// What a record says of its group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordContent {
    Entry {
        index: u64,
        term: u64,
        kind: EntryKind,
        data: Bytes,
    },
    HardState(HardState),
    Checkpoint(CheckpointPosition),
    /// The whole state of a replica, at the beginning of a segment.
    Replica(ReplicaState),
    Removed,
    /// Nothing that this version can read.
    Unknown,
}

/// What comes next in a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all are records, and each is handed over at once")]
pub enum Found {
    Record(LogRecord),
    /// Between sound frames, records from one number up to before another are missing.
    Gap {
        offset: u64,
        from: u64,
        to: u64,
    },
}

/// A segment that was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentSummary {
    /// Number of the first record that belongs into it.
    pub first_lsn: u64,
    /// Number after the last one found.
    pub next_lsn: u64,
    /// Where the last sound frame ends.
    pub end: u64,
}

/// Hands over every record of a segment file, in order. `read` reads up to so many bytes at an offset of it. `None`: the file
/// was never opened as this segment, or its header is damaged.
///
/// # Errors
/// If it cannot be read, or a newer version wrote it.
pub fn read_segment(
    (sequence, file_bytes): (u64, u64),
    mut read: impl FnMut(u64, usize) -> Result<Bytes, DiskError>,
    mut take: impl FnMut(Found),
) -> Result<Option<SegmentSummary>, JournalError> {
    let mut read = |(offset, len): (u64, usize)| {
        let operation = || format!("reading at byte {offset}");
        read(offset, len).map_err(|error| JournalError::Disk { operation: operation(), reason: error.to_string() })
    };
    let Some(header) = Header::decode(&read((0, BLOCK_BYTES as usize))?, sequence)? else { return Ok(None) };
    let bytes = header.bytes.min(file_bytes);
    let mut scan = FrameScan::new(sequence, bytes);
    let mut summary = SegmentSummary { first_lsn: header.first_lsn, next_lsn: header.first_lsn, end: BLOCK_BYTES };
    loop {
        match scan.next(summary.next_lsn) {
            Scanned::More => {
                let data = read(scan.wanted())?;
                if data.is_empty() {
                    return Ok(Some(summary));
                }
                scan.feed(&data);
            }
            Scanned::Frame { head, records, .. } => {
                records.into_iter().for_each(|(offset, record)| take(Found::Record(content(offset, &record))));
                (summary.next_lsn, summary.end) = (head.last_lsn + 1, scan.offset());
            }
            Scanned::End => {
                let Some((offset, lsn)) = next_sound((sequence, bytes), &summary, &mut read)? else {
                    return Ok(Some(summary));
                };
                take(Found::Gap { offset: summary.end, from: summary.next_lsn, to: lsn });
                scan = FrameScan::from(sequence, bytes, offset);
                summary.next_lsn = lsn;
            }
        }
    }
}

/// Where the next sound frame begins behind what was read, and the number of its first record.
fn next_sound(
    (sequence, bytes): (u64, u64),
    summary: &SegmentSummary,
    read: &mut impl FnMut((u64, usize)) -> Result<Bytes, JournalError>,
) -> Result<Option<(u64, u64)>, JournalError> {
    let mut tail = TailScan::new(sequence, bytes, summary.end);
    while let Some(wanted) = tail.wanted() {
        let data = read(wanted)?;
        if data.len() < BLOCK_BYTES as usize {
            break;
        }
        tail.feed(&data);
    }
    for (offset, head) in tail.heads.iter().filter(|(_, head)| head.lsn >= summary.next_lsn) {
        let mut scan = FrameScan::from(sequence, bytes, *offset);
        loop {
            match scan.next(head.lsn) {
                Scanned::More => {
                    let data = read(scan.wanted())?;
                    if data.is_empty() {
                        break;
                    }
                    scan.feed(&data);
                }
                Scanned::Frame { .. } => return Ok(Some((*offset, head.lsn))),
                Scanned::End => break,
            }
        }
    }
    Ok(None)
}

fn content(offset: u64, record: &Record) -> LogRecord {
    let content = match Kind::from_code(record.kind) {
        Some(Kind::Entry(kind)) => {
            Some(RecordContent::Entry { index: record.index, term: record.term, kind, data: record.payload.clone() })
        }
        Some(Kind::HardState) => wire::decode(&record.payload).ok().map(RecordContent::HardState),
        Some(Kind::Checkpoint) => wire::decode(&record.payload).ok().map(RecordContent::Checkpoint),
        Some(Kind::Replica) => wire::decode(&record.payload).ok().map(RecordContent::Replica),
        Some(Kind::Removed) => Some(RecordContent::Removed),
        Some(Kind::FrameHead) | None => None,
    };
    let content = content.unwrap_or(RecordContent::Unknown);
    LogRecord { offset, lsn: record.lsn, group: record.group, content }
}
