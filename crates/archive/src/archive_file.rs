//! Defines the format of an archive file.
//!
//! A reader has to find an entry by index, offset or time without reading the whole file, and has to notice damage. So
//! each file has a sparse index, and each record has a checksum.
//!
//! ```text
//! head    "musterAR", format u32, CRC u32, group u64, replica u64, first index u64, zeros up to 64 bytes
//! record  length u32, CRC u32, index u64, term u64, kind u8, 7 zeros, payload
//! ...     one record for each entry
//! index   a record of its own kind; its payload is a list of slots
//! slot    index u64, base offset i64, greatest timestamp i64, place u64: the first of about 64 KiB of records
//! state   a record of its own kind: what the partition was before the first entry, for replicas that begin with it
//! ```
//!
//! A compacted file has only batches, with gaps between their indexes and offsets, and an empty state. In its head, its
//! number with the highest bit set stands for the first index.
//!
//! An indexed file has no records for its entries: they lie in pinned WAL segments, as the journal wrote them. A slot
//! then stands for records without a gap between them, and has an extent instead of a place: WAL segment u64, offset
//! u32, bytes u32, and a byte that is 1 if it continues a run.
//!
//! Numbers are little-endian, checksums CRC-32C. Those of records begin with the checksum of the head, so that no record of
//! another file is taken for one of this.

use base::{GroupId, ReplicaId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc32c::{crc32c, crc32c_append};
use journal::{Extent, FileId, RecordCheck, RecordFormat, record_crc};
use minicbor::{Decode, Encode};
use stream::BatchHeader;
use wire::{Entry, EntryKind};

use crate::outline::{Outline, header_of};

const MAGIC: [u8; 8] = *b"musterAR";
/// The format that this version writes and reads.
pub const FORMAT: u32 = 1;
pub(crate) const HEAD_BYTES: u64 = 64;
pub(crate) const RECORD_HEAD_BYTES: usize = 32;
/// Records between two slots of the index, in bytes.
pub(crate) const SLOT_BYTES: u64 = 64 << 10;
const INDEX_KIND: u8 = 255;
const STATE_KIND: u8 = 254;
const EXTENTS_KIND: u8 = 253;
/// The bytes of a slot with a place, and with an extent.
const SLOT_SIZES: (usize, usize) = (32, 41);
/// Larger payloads are handed to the disk as they are.
const COPY_BYTES_MAX: usize = 4_096;

/// An immutable file for a range of one partition's entries.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ArchiveFile {
    /// The index of its first entry.
    #[n(0)]
    pub first: u64,
    #[n(1)]
    pub last: u64,
    /// Offset of the first record in it, or behind it if there is none.
    #[n(2)]
    pub base_offset: i64,
    /// Offset after the last record.
    #[n(3)]
    pub next_offset: i64,
    /// The greatest timestamp of its records, in milliseconds since 1970.
    #[n(4)]
    pub max_timestamp: i64,
    /// Size of the file.
    #[n(5)]
    pub bytes: u64,
    /// Where its index begins.
    #[n(6)]
    pub index_at: u64,
    /// Where the partition's state before its first entry begins.
    #[n(7)]
    pub state_at: u64,
    /// Bytes of its record batches.
    #[n(8)]
    pub batch_bytes: u64,
    /// Greatest timestamp of its first batch.
    #[n(9)]
    pub first_timestamp: i64,
    /// The number of a compacted file. Such a file may lack its first indexes and offsets, but never its last ones.
    #[n(10)]
    pub number: Option<u64>,
    /// The parts of pinned WAL segments that hold the entries of an indexed file.
    #[n(11)]
    pub shares: Option<Vec<Share>>,
}

/// The part that an [`ArchiveFile`] has in a pinned WAL segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Share {
    /// The number of the pinned WAL segment.
    #[n(0)]
    pub segment: u64,
    /// The bytes of its records there.
    #[n(1)]
    pub bytes: u64,
    /// The offset behind the last of them.
    #[n(2)]
    pub end: u64,
}

impl ArchiveFile {
    /// Whether it holds what compaction has left, and not entries of Raft's log.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.number.is_some()
    }

    /// Its parts of pinned WAL segments; none unless it is indexed.
    #[must_use]
    pub fn shares(&self) -> &[Share] {
        self.shares.as_deref().unwrap_or_default()
    }

    /// The bytes of its file and of its shares.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.bytes + self.shares().iter().map(|share| share.bytes).sum::<u64>()
    }

    /// The offset and length of its index.
    pub(crate) fn index_range(&self) -> (u64, usize) {
        (self.index_at, (self.state_at - self.index_at) as usize)
    }

    /// Its name on the disk.
    #[must_use]
    pub fn file(&self, group: GroupId, replica: ReplicaId) -> FileId {
        match self.number {
            Some(number) => FileId::Compacted { group, replica, number },
            None => FileId::Archive { group, replica, first: self.first },
        }
    }

    /// Tells it from the other files of its replica.
    pub(crate) fn identity(&self) -> u64 {
        self.number.map_or(self.first, |number| 1 << 63 | number)
    }
}

/// One element of an archive file's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Slot<Place = u64> {
    pub index: u64,
    pub base_offset: i64,
    pub max_timestamp: i64,
    pub at: Place,
}

/// The slots of an archive file.
#[derive(Debug)]
pub(crate) enum Index {
    Places(Vec<Slot>),
    Extents(Vec<Slot<Extent>>),
}

impl Index {
    pub(crate) fn len(&self) -> usize {
        match self {
            Index::Places(slots) => slots.len(),
            Index::Extents(slots) => slots.len(),
        }
    }
}

impl<Place> Slot<Place> {
    fn read(bytes: &[u8], at: Place) -> Self {
        Slot {
            index: u64_at(bytes, 0),
            base_offset: u64_at(bytes, 8) as i64,
            max_timestamp: u64_at(bytes, 16) as i64,
            at,
        }
    }

    /// Writes all but its place.
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.index);
        out.put_i64_le(self.base_offset);
        out.put_i64_le(self.max_timestamp);
    }
}

/// The head of a file.
pub(crate) fn head(group: GroupId, replica: ReplicaId, first: u64) -> Vec<u8> {
    let mut head = vec![0u8; HEAD_BYTES as usize];
    head[..8].copy_from_slice(&MAGIC);
    head[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    head[12..16].copy_from_slice(&seed(group, replica, first).to_le_bytes());
    head[16..24].copy_from_slice(&group.0.to_le_bytes());
    head[24..32].copy_from_slice(&replica.0.to_le_bytes());
    head[32..40].copy_from_slice(&first.to_le_bytes());
    head
}

/// What the checksums of a file's records begin with.
pub(crate) fn seed(group: GroupId, replica: ReplicaId, first: u64) -> u32 {
    let numbers = [group.0.to_le_bytes(), replica.0.to_le_bytes(), first.to_le_bytes()].concat();
    crc32c_append(crc32c(&FORMAT.to_le_bytes()), &numbers)
}

fn code(kind: EntryKind) -> u8 {
    match kind {
        EntryKind::Noop => 1,
        EntryKind::Membership => 2,
        EntryKind::Command => 3,
        EntryKind::Batch => 4,
    }
}

fn kind(code: u8) -> Option<EntryKind> {
    Some(match code {
        1 => EntryKind::Noop,
        2 => EntryKind::Membership,
        3 => EntryKind::Command,
        4 => EntryKind::Batch,
        _ => return None,
    })
}

fn record_head(seed: u32, (index, term, kind): (u64, u64, u8), payload: &[u8]) -> [u8; RECORD_HEAD_BYTES] {
    let mut head = [0u8; RECORD_HEAD_BYTES];
    let length = u32::try_from(payload.len()).expect("entries are below 4 GiB");
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[8..16].copy_from_slice(&index.to_le_bytes());
    head[16..24].copy_from_slice(&term.to_le_bytes());
    head[24] = kind;
    let crc = crc(seed, &head, payload);
    head[4..8].copy_from_slice(&crc.to_le_bytes());
    head
}

/// The whole record of an entry.
pub(crate) fn record(seed: u32, entry: &Entry) -> Bytes {
    [&record_head(seed, (entry.index, entry.term, code(entry.kind)), &entry.data), &entry.data[..]].concat().into()
}

/// The index in a record's head, which may be damaged.
pub(crate) fn claimed_index(record: &[u8]) -> Option<u64> {
    record.get(..RECORD_HEAD_BYTES).map(|head| u64_at(head, 8))
}

pub(crate) fn crc(seed: u32, head: &[u8], payload: &[u8]) -> u32 {
    record_crc(seed, &head[..RECORD_HEAD_BYTES], payload)
}

/// The check for a read of `len` bytes that begins with a record.
pub(crate) fn check(seed: u32, len: usize) -> RecordCheck {
    let format = RecordFormat { head_bytes: RECORD_HEAD_BYTES, kind_at: 24, batch_kind: code(EntryKind::Batch) };
    RecordCheck { format, seed, spans: std::iter::once(0..len).collect() }
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// What a stretch of a file begins with.
pub(crate) enum Parsed {
    Entry(Entry),
    /// The index of the file: its entries end here.
    Index,
    /// The input ends within a record of this many bytes.
    Short(usize),
    Damaged,
}

/// Reads the record at the start of `bytes`; returns how many it takes.
pub(crate) fn parse(seed: u32, bytes: &Bytes, verified: bool) -> (usize, Parsed) {
    let Some(head) = bytes.get(..RECORD_HEAD_BYTES) else { return (0, Parsed::Short(RECORD_HEAD_BYTES)) };
    let length = u32::from_le_bytes(head[..4].try_into().expect("four bytes")) as usize;
    let end = RECORD_HEAD_BYTES + length;
    if matches!(head[24], INDEX_KIND | EXTENTS_KIND) {
        return (end, Parsed::Index);
    }
    let Some(payload) = bytes.get(RECORD_HEAD_BYTES..end) else { return (0, Parsed::Short(end)) };
    if !verified && crc(seed, head, payload).to_le_bytes() != head[4..8] {
        return (0, Parsed::Damaged);
    }
    let Some(kind) = kind(head[24]) else { return (0, Parsed::Damaged) };
    let data = bytes.slice(RECORD_HEAD_BYTES..end);
    (end, Parsed::Entry(Entry { index: u64_at(head, 8), term: u64_at(head, 16), kind, data }))
}

/// Reads an index record; `None` if it is damaged.
pub(crate) fn parse_index(seed: u32, bytes: &[u8]) -> Option<Index> {
    let (head, payload) = bytes.split_at_checked(RECORD_HEAD_BYTES)?;
    let sound = crc(seed, head, payload).to_le_bytes() == head[4..8];
    let place = |slot: &[u8]| Slot::read(slot, u64_at(slot, 24));
    let extent = |slot: &[u8]| {
        let mut rest = &slot[24..];
        let (segment, offset, bytes) = (rest.get_u64_le(), rest.get_u32_le(), rest.get_u32_le());
        Slot::read(slot, Extent { segment, offset, bytes, continues: rest.get_u8() == 1 })
    };
    match head[24] {
        INDEX_KIND if sound => {
            Some(Index::Places(payload.as_chunks::<{ SLOT_SIZES.0 }>().0.iter().map(|slot| place(slot)).collect()))
        }
        EXTENTS_KIND if sound => {
            Some(Index::Extents(payload.as_chunks::<{ SLOT_SIZES.1 }>().0.iter().map(|slot| extent(slot)).collect()))
        }
        _ => None,
    }
}

pub(crate) fn state_record(seed: u32, state: &[u8]) -> Bytes {
    [&record_head(seed, (0, 0, STATE_KIND), state), state].concat().into()
}

/// Reads a state record; `None` if it is damaged.
pub(crate) fn parse_state(seed: u32, bytes: &Bytes) -> Option<Bytes> {
    let (head, payload) = bytes.split_at_checked(RECORD_HEAD_BYTES)?;
    let sound = crc(seed, head, payload).to_le_bytes() == head[4..8] && head[24] == STATE_KIND;
    sound.then(|| bytes.slice(RECORD_HEAD_BYTES..))
}

/// Puts an archive file together, piece by piece.
#[derive(Debug)]
pub(crate) struct Builder {
    state: Bytes,
    head: Vec<u8>,
    seed: u32,
    pub archive_file: ArchiveFile,
    slots: Vec<Slot>,
    /// The extent of each entry, if the file is an indexed one.
    extents: Vec<Extent>,
    extent_slots: Vec<Slot<Extent>>,
}

impl Builder {
    pub(crate) fn new(group: GroupId, replica: ReplicaId, (first, base_offset): (u64, i64), state: Bytes) -> Builder {
        let archive_file = ArchiveFile {
            first,
            last: first - 1,
            base_offset,
            next_offset: base_offset,
            max_timestamp: i64::MIN,
            bytes: HEAD_BYTES,
            index_at: 0,
            state_at: 0,
            batch_bytes: 0,
            first_timestamp: i64::MIN,
            number: None,
            shares: None,
        };
        let (head, seed) = (head(group, replica, first), seed(group, replica, first));
        Builder { state, head, seed, archive_file, slots: Vec::new(), extents: Vec::new(), extent_slots: Vec::new() }
    }

    /// Makes it an indexed file of the entries at these extents.
    pub(crate) fn indexed(mut self, extents: Vec<Extent>) -> Builder {
        let share = |extents: &[Extent]| Share {
            segment: extents[0].segment,
            bytes: extents.iter().map(|it| u64::from(it.bytes)).sum(),
            end: extents[extents.len() - 1].range().end,
        };
        self.archive_file.shares = Some(extents.chunk_by(|one, next| one.segment == next.segment).map(share).collect());
        Builder { extents, ..self }
    }

    /// Adds the next entry to an indexed file. Returns whether that was the last.
    pub(crate) fn add_outline(&mut self, outline: &Outline) -> bool {
        assert_eq!(outline.index(), self.archive_file.last + 1, "an index has no gaps");
        self.archive_file.last += 1;
        let position = (self.archive_file.last - self.archive_file.first) as usize;
        let (at, base_offset) = (self.extents[position], self.archive_file.next_offset);
        let max_timestamp = self.count(outline.header());
        let takes = |last: Extent| {
            last.segment == at.segment && last.range().end == at.range().start && u64::from(last.bytes) < SLOT_BYTES
        };
        match self.extent_slots.last_mut().filter(|slot| takes(slot.at)) {
            Some(slot) => {
                slot.at.bytes += at.bytes;
                slot.max_timestamp = slot.max_timestamp.max(max_timestamp);
            }
            None => self.extent_slots.push(Slot { index: outline.index(), base_offset, max_timestamp, at }),
        }
        position + 1 == self.extents.len()
    }

    pub(crate) fn compacted(group: GroupId, replica: ReplicaId, begins: (u64, i64), number: u64) -> Builder {
        let plain = Builder::new(group, replica, begins, Bytes::new());
        let archive_file = ArchiveFile { number: Some(number), ..plain.archive_file };
        let identity = archive_file.identity();
        Builder { head: head(group, replica, identity), seed: seed(group, replica, identity), archive_file, ..plain }
    }

    /// The bytes of the next entries, with the head before the first, index and state behind the last, and where they go.
    pub(crate) fn add(&mut self, entries: &[Entry], last: bool) -> (u64, Vec<Bytes>) {
        let (mut parts, mut buffer) = (Vec::new(), BytesMut::new());
        let mut at = self.archive_file.bytes;
        if at == HEAD_BYTES {
            buffer.put_slice(&self.head);
            at = 0;
        }
        for entry in entries {
            self.note(entry);
            buffer.put_slice(&record_head(self.seed, (entry.index, entry.term, code(entry.kind)), &entry.data));
            if entry.data.len() <= COPY_BYTES_MAX {
                buffer.put_slice(&entry.data);
            } else {
                parts.push(buffer.split().freeze());
                parts.push(entry.data.clone());
            }
        }
        if last {
            let index = self.index();
            self.archive_file.index_at = self.archive_file.bytes;
            self.archive_file.state_at = self.archive_file.index_at + index.len() as u64;
            self.archive_file.bytes = self.archive_file.state_at + (RECORD_HEAD_BYTES + self.state.len()) as u64;
            buffer.put_slice(&index);
            buffer.put_slice(&state_record(self.seed, &self.state));
        }
        parts.push(buffer.freeze());
        (at, parts)
    }

    /// Enters the next record into the index.
    pub(crate) fn note(&mut self, entry: &Entry) {
        let archive_file = &mut self.archive_file;
        if self.slots.last().is_none_or(|slot| archive_file.bytes - slot.at >= SLOT_BYTES) {
            let (index, base_offset, at) = (entry.index, archive_file.next_offset, archive_file.bytes);
            self.slots.push(Slot { index, base_offset, max_timestamp: i64::MIN, at });
        }
        self.archive_file.last = entry.index;
        self.archive_file.bytes += (RECORD_HEAD_BYTES + entry.data.len()) as u64;
        let max_timestamp = self.count(header_of(entry));
        if let Some(slot) = self.slots.last_mut() {
            slot.max_timestamp = slot.max_timestamp.max(max_timestamp);
        }
    }

    /// Counts the next entry if it is a batch. Returns its greatest timestamp.
    fn count(&mut self, header: Option<BatchHeader>) -> i64 {
        let (archive_file, Some(header)) = (&mut self.archive_file, header) else { return i64::MIN };
        if archive_file.batch_bytes == 0 {
            archive_file.first_timestamp = header.max_timestamp;
        }
        archive_file.next_offset = header.last_offset() + 1;
        archive_file.batch_bytes += header.bytes as u64;
        archive_file.max_timestamp = archive_file.max_timestamp.max(header.max_timestamp);
        header.max_timestamp
    }

    pub(crate) fn index(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        for slot in &self.slots {
            slot.put(&mut payload);
            payload.put_u64_le(slot.at);
        }
        for slot in &self.extent_slots {
            slot.put(&mut payload);
            payload.put_u64_le(slot.at.segment);
            payload.put_u32_le(slot.at.offset);
            payload.put_u32_le(slot.at.bytes);
            payload.put_u8(slot.at.continues.into());
        }
        let kind = if self.archive_file.shares.is_some() { EXTENTS_KIND } else { INDEX_KIND };
        [&record_head(self.seed, (0, 0, kind), &payload)[..], &payload].concat()
    }
}
