//! Record batches v2 (KIP-98; Kafka's `DefaultRecordBatch`): a 61-byte header in front of records that are usually
//! compressed. Only the header is read and patched on the way to the log and back; the records are checked once, when they
//! come from a producer ([`crate::check_records`]).
//!
//! ```text
//!  0 base offset i64 | 8 length i32 (of what follows) | 12 leader epoch i32 | 16 magic i8 | 17 CRC-32C u32
//! 21 attributes i16 | 23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64
//! 43 producer id i64 | 51 producer epoch i16 | 53 base sequence i32 | 57 record count i32 | 61 records
//! ```
//!
//! The CRC covers everything from the attributes on, so that base offset and leader epoch can be set without it.

use base::limits::LARGE_BATCH_BYTES_MAX;
use base::{Millis, Wall};
use bytes::{Bytes, BytesMut};

/// Bytes of the header.
pub const HEADER_BYTES: usize = 61;
/// Bytes in front of what the length field counts.
const LENGTH_END: usize = 12;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;
const COUNT_AT: usize = 57;

pub(crate) const COMPRESSION_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
pub(crate) const TRANSACTIONAL: i16 = 0x10;
pub(crate) const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;

/// What is wrong with a record batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BatchError {
    #[error("the record batch is truncated: it has {have} bytes and needs at least {need}")]
    Truncated { have: usize, need: usize },
    #[error("{extra} bytes follow the record batch")]
    Trailing { extra: usize },
    #[error("the record batch has an invalid length field: {0}")]
    Length(i32),
    #[error("unsupported record format {0}: use a client for Kafka 0.11 or later, which writes format 2")]
    Magic(i8),
    #[error("the record batch has {bytes} bytes, the maximum is {max}: reduce the producer's batch or record size")]
    TooLarge { bytes: usize, max: usize },
    #[error("the record batch's checksum is wrong: stored {stored:#010x}, computed {computed:#010x}")]
    Crc { stored: u32, computed: u32 },
    #[error("the record batch contradicts itself: {count} records, last offset delta {last_offset_delta}")]
    Count { count: i32, last_offset_delta: i32 },
    #[error("a producer's record batch must have base offset 0, not {0}")]
    BaseOffset(i64),
    #[error("unknown compression codec {0}")]
    Compression(u8),
    #[error("producers must not write control batches")]
    Control,
    #[error("attributes {0:#06x} are invalid: only brokers set log append time and delete horizon")]
    Attributes(i16),
    #[error("producer {id} sent epoch {epoch} and sequence {sequence}: both must be 0 or more")]
    Producer { id: i64, epoch: i16, sequence: i32 },
    #[error(
        "a record's timestamp, {timestamp}, is more than {max} ahead of the broker's clock \
         (message.timestamp.after.max.ms): check the clock of the producer's host, and that timestamps are in \
         milliseconds"
    )]
    TimestampAhead { timestamp: i64, max: Millis },
    #[error(
        "a record's timestamp, {timestamp}, is more than {max} behind the broker's clock \
         (message.timestamp.before.max.ms)"
    )]
    TimestampBehind { timestamp: i64, max: Millis },
    #[error("a transaction's record batch must name its producer")]
    TransactionWithoutProducer,
    #[error("the control batch is not the end of a transaction")]
    Marker,
    #[error("the records are damaged, or too large when they are uncompressed")]
    Compressed,
    #[error("the LZ4 blocks of the batch are linked, which Java clients cannot read: use independent blocks")]
    LinkedBlocks,
    #[error("the records do not match the header, or are truncated")]
    Records,
    #[error("the topic is compacted (cleanup.policy): every record needs a key")]
    KeyMissing,
    #[error("the request contains {0} record batches for one partition, and must contain one")]
    Several(usize),
    #[error("the request contains no record batch")]
    Empty,
}

/// How the records are compressed, in the order of the numbers that a header has for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compression {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The header, read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchHeader {
    pub base_offset: i64,
    /// Of the whole batch, header included.
    pub bytes: usize,
    pub leader_epoch: i32,
    pub magic: i8,
    pub crc: u32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    /// Milliseconds since 1970: the first record's.
    pub base_timestamp: i64,
    /// Milliseconds since 1970: the greatest.
    pub max_timestamp: i64,
    /// -1: none.
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub record_count: i32,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`, which may hold more than this batch. Checks magic and that the
    /// batch is whole, nothing else.
    ///
    /// # Errors
    /// Too short, a length that cannot be, another magic.
    pub fn read(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let truncated = |need| BatchError::Truncated { have: bytes.len(), need };
        // An old message set is shorter than our header: its magic tells it from a torn batch.
        if let Some(magic) = bytes.get(16).filter(|magic| **magic != 2) {
            return Err(BatchError::Magic(*magic as i8));
        }
        let head = bytes.first_chunk::<HEADER_BYTES>().ok_or_else(|| truncated(HEADER_BYTES))?;
        let length = i32::from_be_bytes(field(head, 8));
        let bytes_total = usize::try_from(length)
            .ok()
            .and_then(|length| length.checked_add(LENGTH_END))
            .filter(|total| *total >= HEADER_BYTES)
            .ok_or(BatchError::Length(length))?;
        if bytes.len() < bytes_total {
            return Err(truncated(bytes_total));
        }
        Ok(BatchHeader {
            base_offset: i64::from_be_bytes(field(head, 0)),
            bytes: bytes_total,
            leader_epoch: i32::from_be_bytes(field(head, 12)),
            magic: head[16] as i8,
            crc: u32::from_be_bytes(field(head, CRC_AT)),
            attributes: i16::from_be_bytes(field(head, ATTRIBUTES_AT)),
            last_offset_delta: i32::from_be_bytes(field(head, 23)),
            base_timestamp: i64::from_be_bytes(field(head, 27)),
            max_timestamp: i64::from_be_bytes(field(head, MAX_TIMESTAMP_AT)),
            producer_id: i64::from_be_bytes(field(head, 43)),
            producer_epoch: i16::from_be_bytes(field(head, 51)),
            base_sequence: i32::from_be_bytes(field(head, 53)),
            record_count: i32::from_be_bytes(field(head, COUNT_AT)),
        })
    }

    /// Reads the header of a byte string that is exactly one batch.
    ///
    /// # Errors
    /// As [`BatchHeader::read`], and for bytes that follow.
    pub fn parse(batch: &[u8]) -> Result<BatchHeader, BatchError> {
        let header = Self::read(batch)?;
        match batch.len() - header.bytes {
            0 => Ok(header),
            extra => Err(BatchError::Trailing { extra }),
        }
    }

    /// Offset of the batch's last record.
    #[must_use]
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Whether the batch was written by an idempotent producer.
    #[must_use]
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// How the records are compressed.
    ///
    /// # Errors
    /// A codec that Kafka does not know.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & COMPRESSION_MASK {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            other => Err(BatchError::Compression(other as u8)),
        }
    }

    /// What Kafka's broker checks of a batch that a producer sends (`LogValidator.validateBatch`), from the header
    /// alone.
    ///
    /// # Errors
    /// The first rule broken.
    pub fn check_produced(&self) -> Result<(), BatchError> {
        if self.bytes > LARGE_BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge { bytes: self.bytes, max: LARGE_BATCH_BYTES_MAX });
        }
        if self.base_offset != 0 {
            return Err(BatchError::BaseOffset(self.base_offset));
        }
        if self.record_count <= 0 || self.last_offset_delta != self.record_count - 1 {
            return Err(BatchError::Count { count: self.record_count, last_offset_delta: self.last_offset_delta });
        }
        self.compression()?;
        if self.is_control() {
            return Err(BatchError::Control);
        }
        if self.is_transactional() && !self.has_producer() {
            return Err(BatchError::TransactionWithoutProducer);
        }
        if self.attributes & DELETE_HORIZON != 0 {
            return Err(BatchError::Attributes(self.attributes));
        }
        if self.has_producer() && (self.producer_epoch < 0 || self.base_sequence < 0) {
            let (id, epoch, sequence) = (self.producer_id, self.producer_epoch, self.base_sequence);
            return Err(BatchError::Producer { id, epoch, sequence });
        }
        Ok(())
    }

    /// Whether the batch belongs to a transaction.
    #[must_use]
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether the batch is not for applications: see [`crate::Marker`].
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether the broker's time stands in the place of the records' own.
    #[must_use]
    pub fn has_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME != 0
    }
}

/// Checks one whole batch from a producer: shape, rules and checksum.
///
/// # Errors
/// The first thing that is wrong.
pub fn check_produced(batch: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(batch)?;
    header.check_produced()?;
    if header.has_append_time() {
        return Err(BatchError::Attributes(header.attributes));
    }
    check_crc(batch, &header)?;
    Ok(header)
}

/// Compares the stored CRC-32C with the bytes.
///
/// # Errors
/// They differ.
pub fn check_crc(batch: &[u8], header: &BatchHeader) -> Result<(), BatchError> {
    match crc(batch) {
        computed if computed == header.crc => Ok(()),
        computed => Err(BatchError::Crc { stored: header.crc, computed }),
    }
}

/// The checksum that belongs into the header of `batch` (which has a whole header).
fn crc(batch: &[u8]) -> u32 {
    crc32c::crc32c(batch.get(ATTRIBUTES_AT..).unwrap_or_default())
}

/// A copy of `batch` with base offset and leader epoch set; everything else, the checksum included, is as it was.
///
/// # Errors
/// Not exactly one batch.
pub fn patch(batch: &[u8], base_offset: i64, leader_epoch: i32) -> Result<Bytes, BatchError> {
    BatchHeader::parse(batch)?;
    Ok(place(batch.into(), base_offset, leader_epoch))
}

/// Like [`patch`], for a batch whose header has been parsed.
pub(crate) fn place(mut batch: BytesMut, base_offset: i64, leader_epoch: i32) -> Bytes {
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[LENGTH_END..16].copy_from_slice(&leader_epoch.to_be_bytes());
    batch.freeze()
}

/// A copy of `batch` with another greatest timestamp, and the checksum that belongs to it.
///
/// # Errors
/// Not exactly one batch.
pub fn with_max_timestamp(batch: &[u8], timestamp: i64) -> Result<Bytes, BatchError> {
    let header = BatchHeader { max_timestamp: timestamp, ..BatchHeader::parse(batch)? };
    Ok(with_records(batch, &header, &batch[HEADER_BYTES..]))
}

/// A copy of `batch` whose records all have the broker's time, and the checksum that belongs to it.
///
/// # Errors
/// Not exactly one batch.
pub fn with_append_time(batch: &[u8], wall: Wall) -> Result<Bytes, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let header = BatchHeader { attributes: header.attributes | LOG_APPEND_TIME, max_timestamp: wall.0, ..header };
    Ok(with_records(batch, &header, &batch[HEADER_BYTES..]))
}

/// The header of `batch` in front of other records, with the attributes, the greatest timestamp and the count of `header`.
pub(crate) fn with_records(batch: &[u8], header: &BatchHeader, records: &[u8]) -> Bytes {
    let mut out = [&batch[..HEADER_BYTES], records].concat();
    out[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&header.attributes.to_be_bytes());
    out[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&header.max_timestamp.to_be_bytes());
    out[COUNT_AT..HEADER_BYTES].copy_from_slice(&header.record_count.to_be_bytes());
    set_length_and_crc(&mut out);
    out.into()
}

/// Completes the header of a batch whose other bytes are final.
pub(crate) fn set_length_and_crc(batch: &mut [u8]) {
    let length = i32::try_from(batch.len() - LENGTH_END).expect("batches are far below 2 GiB");
    batch[8..LENGTH_END].copy_from_slice(&length.to_be_bytes());
    let crc = crc(batch);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

/// Cuts a byte string of batches, one after the other, into its batches, without copying. An empty string has none.
///
/// # Errors
/// A batch that is not whole, or not version 2.
pub fn split(mut bytes: Bytes) -> Result<Vec<Bytes>, BatchError> {
    let mut out = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::read(&bytes)?;
        out.push(bytes.split_to(header.bytes));
    }
    Ok(out)
}

/// The `N` bytes at `at`; the header is longer than every field's end.
fn field<const N: usize>(head: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&head[at..at + N]);
    out
}
