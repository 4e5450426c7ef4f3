//! Goes through the records of one batch: to find one by its time, and to see whether they are what the header promises.

use std::io::{self, BufRead, Read};

use base::limits::{RECORDS_CHECKED_BYTES_MAX, TIME_LOOKUP_BYTES_MAX};
use bytes::Bytes;

use crate::batch::{BatchError, BatchHeader, Compression, HEADER_BYTES};
use crate::compression::{self, damaged, too_large};

/// (offset, timestamp) of the first record at or after `timestamp`; `None` if there is none within the first
/// [`TIME_LOOKUP_BYTES_MAX`] uncompressed bytes, or if the records cannot be read.
pub(crate) fn find(header: &BatchHeader, batch: &Bytes, timestamp: i64) -> Option<(i64, i64)> {
    let records = compression::reader(header.compression().ok()?, batch.get(HEADER_BYTES..)?).ok()?;
    let mut records = records.take(TIME_LOOKUP_BYTES_MAX);
    for _ in 0..header.record_count {
        let record = next(&mut records).ok()?;
        let time = header.base_timestamp.wrapping_add(record.timestamp_delta);
        if time >= timestamp {
            return Some((header.base_offset.wrapping_add(record.offset_delta), time));
        }
    }
    None
}

/// Calls `each` with a record's index, its timestamp and whether it has a key, for the records that [`check_records`] reads.
pub(crate) fn visit(batch: &Bytes, mut each: impl FnMut(i32, i64, bool)) {
    let Ok(header) = BatchHeader::read(batch) else { return };
    let Ok(codec) = header.compression() else { return };
    let Ok(records) = compression::reader(codec, &batch[HEADER_BYTES..]) else { return };
    let mut records = records.take(RECORDS_CHECKED_BYTES_MAX);
    for index in 0..header.record_count {
        let Ok(record) = next(&mut records) else { return };
        each(index, header.base_timestamp.wrapping_add(record.timestamp_delta), record.has_key);
    }
}

/// Checks that the records can be read and are as many, at the offsets, as the header says. A consumer stops for good at a
/// batch of which that is not true. Returns the least and the greatest timestamp, which the header may have wrong.
///
/// What a batch holds beyond [`RECORDS_CHECKED_BYTES_MAX`] uncompressed bytes, or in blocks that take too much memory, is not
/// looked at; then the header is believed.
///
/// # Errors
/// [`BatchError::Records`], [`BatchError::LinkedBlocks`].
pub fn check_records(header: &BatchHeader, batch: &Bytes) -> Result<(i64, i64), BatchError> {
    check_batch(header, batch, &mut false)
}

/// As [`check_records`], for a compacted topic.
///
/// # Errors
/// Also [`BatchError::KeyMissing`].
pub fn check_keyed_records(header: &BatchHeader, batch: &Bytes) -> Result<(i64, i64), BatchError> {
    let mut keyless = false;
    let times = check_batch(header, batch, &mut keyless)?;
    if keyless { Err(BatchError::KeyMissing) } else { Ok(times) }
}

/// Sets `keyless` when it sees a record without a key.
fn check_batch(header: &BatchHeader, batch: &Bytes, keyless: &mut bool) -> Result<(i64, i64), BatchError> {
    let records = batch.get(HEADER_BYTES..).unwrap_or_default();
    let checked = match header.compression()? {
        Compression::None => check(header, &mut &records[..], keyless),
        Compression::Lz4 if compression::has_linked_blocks(records) => return Err(BatchError::LinkedBlocks),
        codec => compression::reader(codec, records).and_then(|reader| {
            let mut reader = reader.take(RECORDS_CHECKED_BYTES_MAX);
            let checked = check(header, &mut reader, keyless);
            if checked.is_err() && reader.limit() == 0 { Err(too_large()) } else { checked }
        }),
    };
    match checked {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Ok((header.base_timestamp, header.max_timestamp)),
        checked => checked.map_err(|_| BatchError::Records),
    }
}

fn check(header: &BatchHeader, records: &mut impl BufRead, keyless: &mut bool) -> io::Result<(i64, i64)> {
    let (mut least, mut greatest) = (i64::MAX, i64::MIN);
    for number in 0..i64::from(header.record_count) {
        let record = next(records)?;
        *keyless |= !record.has_key;
        if record.offset_delta != number {
            return Err(damaged());
        }
        let time = header.base_timestamp.wrapping_add(record.timestamp_delta);
        (least, greatest) = (least.min(time), greatest.max(time));
    }
    if records.fill_buf()?.is_empty() { Ok((least, greatest)) } else { Err(damaged()) }
}

struct RecordHead {
    timestamp_delta: i64,
    offset_delta: i64,
    has_key: bool,
}

/// The next record; its key, value and headers are passed over.
fn next(from: &mut impl BufRead) -> io::Result<RecordHead> {
    let length = u64::try_from(varint(from)?).map_err(io::Error::other)?;
    // Most records are at hand as a whole, and a slice is read faster.
    if let Some(mut record) = from.fill_buf()?.get(..usize::try_from(length).unwrap_or(usize::MAX)) {
        let (bytes, head, left) = (record.len(), fields(&mut record)?, record.len());
        from.consume(bytes);
        return if left == 0 { Ok(head) } else { Err(damaged()) };
    }
    let mut record = from.take(length);
    let head = fields(&mut record)?;
    if record.limit() == 0 { Ok(head) } else { Err(damaged()) }
}

fn fields(record: &mut impl BufRead) -> io::Result<RecordHead> {
    record.read_exact(&mut [0])?; // Attributes: none are defined.
    let (timestamp_delta, offset_delta) = (varint(record)?, varint(record)?);
    let head = RecordHead { timestamp_delta, offset_delta, has_key: pass_field(record)? };
    pass_field(record)?;
    for _ in 0..u64::try_from(varint(record)?).map_err(io::Error::other)? {
        let name = u64::try_from(varint(record)?).map_err(io::Error::other)?;
        pass(record, name)?;
        pass_field(record)?;
    }
    Ok(head)
}

/// Passes over a field that may be null; `false` if it is.
fn pass_field(record: &mut impl BufRead) -> io::Result<bool> {
    match varint(record)? {
        -1 => Ok(false),
        length => pass(record, u64::try_from(length).map_err(io::Error::other)?).map(|()| true),
    }
}

fn pass(record: &mut impl BufRead, mut bytes: u64) -> io::Result<()> {
    while bytes > 0 {
        let at_hand = record.fill_buf()?.len().min(usize::try_from(bytes).unwrap_or(usize::MAX));
        if at_hand == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        record.consume(at_hand);
        bytes -= at_hand as u64;
    }
    Ok(())
}

#[inline]
fn varint(from: &mut impl Read) -> io::Result<i64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let mut byte = [0];
        from.read_exact(&mut byte)?;
        value |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] & 0x80 == 0 {
            return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    Err(damaged())
}
