//! Finds and rewrites single records in a pinned WAL segment, whose frames may be full of holes.

use base::GroupId;
use bytes::Bytes;
use wire::Entry;

use crate::Extent;
use crate::check::u32_at;
use crate::framing::{About, Accept, Kind, RECORD_HEAD_BYTES, encode_head, parse_record, seed};

/// The record of `entry`, to be written over a damaged one. It keeps the LSN that it finds there, which only recovery reads.
#[must_use]
pub fn restored_record(damaged: &[u8], segment: u64, group: GroupId, entry: &Entry) -> Option<Bytes> {
    let lsn = u64::from_le_bytes(damaged.get(8..16)?.try_into().ok()?);
    let about = About { kind: Kind::Entry(entry.kind), group, index: entry.index, term: entry.term };
    let (head, _) = encode_head(seed(segment), lsn, about, &entry.data);
    Some([&head, &entry.data[..]].concat().into())
}

/// What a piece of a segment holds.
#[derive(Debug, Default)]
pub struct Salvaged {
    pub entries: Vec<(GroupId, Entry, Extent)>,
    /// The next piece has to begin here.
    pub next: u64,
    /// It must have at least so many bytes.
    pub needed: usize,
}

/// Finds the entries in `data`, which was read at the start of `unread`. Sound records are skipped whole, so that nothing in a
/// client's data passes for one.
#[must_use]
pub fn salvage(data: &Bytes, segment: u64, unread: std::ops::Range<u64>) -> Salvaged {
    let mut found = Salvaged::default();
    let mut at = 0;
    while let Some(head) = data.get(at..at + RECORD_HEAD_BYTES) {
        let Some(kind) = Kind::from_code(head[40]).filter(|_| head[41..] == [0; 3]) else {
            at += 1;
            continue;
        };
        let offset = unread.start + at as u64;
        let bytes = RECORD_HEAD_BYTES + u32_at(head, 0) as usize;
        if at + bytes > data.len() && offset + bytes as u64 <= unread.end {
            found.needed = bytes;
            break;
        }
        let Some(record) = parse_record(data, at, seed(segment), Accept::DamagedBatches) else {
            at += 1;
            continue;
        };
        if let Kind::Entry(kind) = kind {
            let entry = Entry { index: record.index, term: record.term, kind, data: record.payload };
            let extent = Extent { segment, offset: offset as u32, bytes: bytes as u32, continues: false };
            found.entries.push((record.group, entry, extent));
        }
        at += bytes;
    }
    let is_last = unread.start + data.len() as u64 >= unread.end;
    Salvaged { next: if is_last { unread.end } else { unread.start + at as u64 }, ..found }
}
