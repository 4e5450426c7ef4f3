//! Records inside a batch: an encoder for muster's own writers (events, VM consoles, the command line) and a decoder for its
//! own readers. What Kafka's clients write and read passes through neither.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use std::borrow::Cow;

use base::limits::{LARGE_BATCH_BYTES_MAX, RECORD_BATCH_BYTES_MAX};

use crate::batch::{self, BatchError, BatchHeader, Compression, HEADER_BYTES};
use crate::compression;
use crate::limits::BATCH_READ_BYTES_MAX;

/// One record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}

/// Marks a batch as an idempotent producer's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerStamp {
    /// 0 or more.
    pub id: i64,
    /// 0 or more.
    pub epoch: i16,
    /// Sequence of the batch's first record, 0 or more.
    pub base_sequence: i32,
}

/// Why records cannot be made into a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodeError {
    #[error("a record batch needs at least one record")]
    Empty,
    #[error("the record batch would have {bytes} bytes, more than the {max} allowed")]
    TooLarge { bytes: usize, max: usize },
    #[error("producer id, epoch and sequence may not be negative")]
    Producer,
}

/// Encodes records as one uncompressed batch v2 with base offset 0 and leader epoch -1, as a producer sends it.
///
/// # Errors
/// No records, or a batch above [`RECORD_BATCH_BYTES_MAX`].
pub fn encode_batch(records: &[Record], producer: Option<ProducerStamp>) -> Result<Bytes, EncodeError> {
    encode_batch_within(records, producer, RECORD_BATCH_BYTES_MAX)
}

/// The same for a topic with a limit of its own.
///
/// # Errors
/// No records, or a batch above `bytes_max` or [`LARGE_BATCH_BYTES_MAX`].
pub fn encode_batch_within(
    records: &[Record],
    producer: Option<ProducerStamp>,
    bytes_max: usize,
) -> Result<Bytes, EncodeError> {
    if producer.is_some_and(|stamp| stamp.id < 0 || stamp.epoch < 0 || stamp.base_sequence < 0) {
        return Err(EncodeError::Producer);
    }
    encode(records, producer, 0, bytes_max.min(LARGE_BATCH_BYTES_MAX))
}

/// The same for records of a transaction.
///
/// # Errors
/// No records, or a batch above [`LARGE_BATCH_BYTES_MAX`].
pub fn encode_transactional(records: &[Record], producer: ProducerStamp) -> Result<Bytes, EncodeError> {
    encode(records, Some(producer), batch::TRANSACTIONAL, LARGE_BATCH_BYTES_MAX)
}

impl Record {
    /// An upper bound of its encoded size.
    #[must_use]
    pub fn size(&self) -> usize {
        let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| 10 + name.len() + length(value));
        size_of_val(self) + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}

/// The same with any attributes, and for control batches, which have no sequence.
pub(crate) fn encode(
    records: &[Record],
    producer: Option<ProducerStamp>,
    attributes: i16,
    bytes_max: usize,
) -> Result<Bytes, EncodeError> {
    let first = records.first().ok_or(EncodeError::Empty)?;
    let stamp = producer.unwrap_or(ProducerStamp { id: -1, epoch: -1, base_sequence: -1 });
    let max_timestamp = records.iter().map(|record| record.timestamp).max().unwrap_or(first.timestamp);
    let mut out = BytesMut::new();
    out.put_i64(0);
    out.put_i32(0); // Length, set below.
    out.put_i32(-1);
    out.put_i8(2);
    out.put_u32(0); // Checksum, set below.
    out.put_i16(attributes);
    let too_large = |bytes| EncodeError::TooLarge { bytes, max: bytes_max };
    let count = i32::try_from(records.len()).map_err(|_| too_large(records.len()))?;
    out.put_i32(count - 1);
    out.put_i64(first.timestamp);
    out.put_i64(max_timestamp);
    out.put_i64(stamp.id);
    out.put_i16(stamp.epoch);
    out.put_i32(stamp.base_sequence);
    out.put_i32(count);
    let mut body = BytesMut::new();
    for (delta, record) in records.iter().enumerate() {
        body.clear();
        put_record(&mut body, record, record.timestamp.wrapping_sub(first.timestamp), delta as i64);
        put_varint(&mut out, body.len() as i64);
        if out.len() + body.len() > bytes_max {
            return Err(too_large(out.len() + body.len()));
        }
        out.extend_from_slice(&body);
    }
    batch::set_length_and_crc(&mut out);
    Ok(out.freeze())
}

fn put_record(out: &mut BytesMut, record: &Record, timestamp_delta: i64, offset_delta: i64) {
    out.put_i8(0);
    put_varint(out, timestamp_delta);
    put_varint(out, offset_delta);
    put_nullable(out, record.key.as_deref());
    put_nullable(out, record.value.as_deref());
    put_varint(out, record.headers.len() as i64);
    for (name, value) in &record.headers {
        put_nullable(out, Some(name.as_bytes()));
        put_nullable(out, value.as_deref());
    }
}

fn put_nullable(out: &mut BytesMut, bytes: Option<&[u8]>) {
    match bytes {
        None => put_varint(out, -1),
        Some(bytes) => {
            put_varint(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
    }
}

/// Zigzag, then base 128 with the low digits first (protobuf's `sint64`).
fn put_varint(out: &mut BytesMut, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

/// Decodes a batch into (offset, record), keys and values as slices of it, or of what it holds uncompressed.
///
/// # Errors
/// Records that do not match the header, or more than [`BATCH_READ_BYTES_MAX`] uncompressed bytes of them.
pub fn decode_batch(batch: &Bytes) -> Result<Vec<(i64, Record)>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let records = uncompressed(&header, batch)?;

    let mut rest = &records[..];
    let mut out = Vec::new(); // Grows with what is found; the count is not trusted.
    while !rest.is_empty() {
        let record = RecordRef::take(&header, &mut rest)?;
        out.push((record.offset, record.to_record(&records)?));
    }
    if i32::try_from(out.len()) == Ok(header.record_count) { Ok(out) } else { Err(BatchError::Records) }
}

/// The records of a batch, for [`RecordRef::take`].
///
/// # Errors
/// They are damaged or too large.
pub fn uncompressed(header: &BatchHeader, batch: &Bytes) -> Result<Bytes, BatchError> {
    let records = match header.compression()? {
        Compression::None => return Ok(batch.slice(HEADER_BYTES..)),
        codec => compression::decompress(codec, &batch[HEADER_BYTES..], BATCH_READ_BYTES_MAX),
    };
    records.map(Bytes::from).ok_or(BatchError::Compressed)
}

/// A record that borrows from its batch, for readers of millions.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    encoded_headers: &'a [u8],
}

/// The name and value of a header.
pub type HeaderRef<'a> = (Cow<'a, str>, Option<&'a [u8]>);

impl<'a> RecordRef<'a> {
    /// Takes the first one off `records`.
    ///
    /// # Errors
    /// The record is damaged.
    #[inline]
    pub fn take(header: &BatchHeader, records: &mut &'a [u8]) -> Result<Self, BatchError> {
        let mut body = borrow_nullable(records)?.ok_or(BatchError::Records)?;
        body.try_get_u8().map_err(|_| BatchError::Records)?; // Attributes: none are defined.
        let created = header.base_timestamp.wrapping_add(get_varint(&mut body)?);
        Ok(RecordRef {
            timestamp: if header.has_append_time() { header.max_timestamp } else { created },
            offset: header.base_offset.wrapping_add(get_varint(&mut body)?),
            key: borrow_nullable(&mut body)?,
            value: borrow_nullable(&mut body)?,
            encoded_headers: body,
        })
    }

    /// The result shares the memory of `records`, from which this one was taken.
    ///
    /// # Errors
    /// Its headers are damaged.
    pub fn to_record(&self, records: &Bytes) -> Result<Record, BatchError> {
        let share = |part: Option<&[u8]>| part.map(|part| records.slice_ref(part));
        let headers = self.headers()?.into_iter().map(|(name, value)| (name.into_owned(), share(value))).collect();
        Ok(Record { key: share(self.key), value: share(self.value), headers, timestamp: self.timestamp })
    }

    /// # Errors
    /// They are damaged.
    pub fn headers(&self) -> Result<Vec<HeaderRef<'a>>, BatchError> {
        let mut rest = self.encoded_headers;
        let mut headers = Vec::new();
        for _ in 0..get_varint(&mut rest)? {
            let name = borrow_nullable(&mut rest)?.ok_or(BatchError::Records)?;
            // As Java reads it: producers may write any bytes.
            headers.push((String::from_utf8_lossy(name), borrow_nullable(&mut rest)?));
        }
        if rest.is_empty() { Ok(headers) } else { Err(BatchError::Records) }
    }
}

#[inline]
fn borrow_nullable<'a>(from: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    match get_varint(from)? {
        -1 => Ok(None),
        length => usize::try_from(length)
            .ok()
            .and_then(|length| from.split_off(..length))
            .map(Some)
            .ok_or(BatchError::Records),
    }
}

pub(crate) fn get_nullable(from: &mut Bytes) -> Result<Option<Bytes>, BatchError> {
    match get_varint(from)? {
        -1 => Ok(None),
        length => take(from, length).map(Some),
    }
}

pub(crate) fn take(from: &mut Bytes, length: i64) -> Result<Bytes, BatchError> {
    match usize::try_from(length) {
        Ok(length) if length <= from.len() => Ok(from.split_to(length)),
        _ => Err(BatchError::Records),
    }
}

#[inline]
pub(crate) fn get_varint(from: &mut impl Buf) -> Result<i64, BatchError> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = from.try_get_u8().map_err(|_| BatchError::Records)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    Err(BatchError::Records)
}
