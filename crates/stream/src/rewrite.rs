//! Takes records out of a batch, or changes its codec. Records keep their bytes, and the batch keeps its range of offsets, its
//! base timestamp and its producer, so that offsets, timestamps and sequences stay what they were.

use bytes::{Buf, Bytes};

use crate::batch::{self, BatchError, BatchHeader, HEADER_BYTES};
use crate::limits::REWRITTEN_BATCH_BYTES_MAX;
use crate::record::{get_nullable, get_varint, take, uncompressed};
use crate::{Compression, compression};

/// What compaction has to know of a record.
pub(crate) struct StoredRecord {
    pub offset: i64,
    pub key: Option<Bytes>,
    pub is_tombstone: bool,
    timestamp: i64,
    /// All of it, with its length.
    bytes: Bytes,
}

/// The records of a batch, up to the first one that is damaged.
pub(crate) struct Records {
    header: BatchHeader,
    rest: Bytes,
}

impl Iterator for Records {
    type Item = StoredRecord;

    fn next(&mut self) -> Option<StoredRecord> {
        let mut behind = self.rest.clone();
        let length = get_varint(&mut behind).ok()?;
        let mut body = take(&mut behind, length).ok()?;
        body.try_get_u8().ok()?; // Attributes: none are defined.
        let timestamp = self.header.base_timestamp.wrapping_add(get_varint(&mut body).ok()?);
        let offset = self.header.base_offset.wrapping_add(get_varint(&mut body).ok()?);
        let key = get_nullable(&mut body).ok()?;
        let is_tombstone = get_varint(&mut body).ok()? < 0;
        // Older releases did not check that.
        if !(self.header.base_offset..=self.header.last_offset()).contains(&offset) {
            return None;
        }
        let bytes = self.rest.split_to(self.rest.len() - behind.len());
        Some(StoredRecord { offset, key, is_tombstone, timestamp, bytes })
    }
}

/// `None` if they cannot be unpacked.
pub(crate) fn records(header: &BatchHeader, batch: &Bytes) -> Option<Records> {
    Some(Records { header: *header, rest: uncompressed(header, batch).ok()? })
}

/// The batch with the records that stay, compressed as before; `None` if none does.
pub(crate) fn retain(
    header: &BatchHeader,
    batch: &Bytes,
    mut stays: impl FnMut(&StoredRecord) -> bool,
) -> Result<Option<Bytes>, BatchError> {
    let mut records = records(header, batch).ok_or(BatchError::Compressed)?;
    let (mut kept, mut count, mut greatest) = (Vec::new(), 0, i64::MIN);
    for record in records.by_ref().filter(|record| stays(record)) {
        kept.extend_from_slice(&record.bytes);
        (count, greatest) = (count + 1, greatest.max(record.timestamp));
    }
    if !records.rest.is_empty() {
        return Err(BatchError::Records);
    }
    if count == 0 || count == header.record_count {
        return Ok((count > 0).then(|| batch.clone()));
    }
    let codec = header.compression()?;
    let packed = compression::compress(codec, kept).map_err(|_| BatchError::Compressed)?;
    if packed.len() > REWRITTEN_BATCH_BYTES_MAX {
        return Err(BatchError::TooLarge { bytes: packed.len(), max: REWRITTEN_BATCH_BYTES_MAX });
    }
    let max_timestamp = if header.has_append_time() { header.max_timestamp } else { greatest };
    Ok(Some(batch::with_records(batch, &BatchHeader { record_count: count, max_timestamp, ..*header }, &packed)))
}

/// The batch in another codec. One that is very large when unpacked stays as it is: a few bytes must not cost seconds.
pub(crate) fn recompressed(batch: Bytes, codec: Compression) -> Result<Bytes, BatchError> {
    let header = BatchHeader::read(&batch)?;
    if header.compression()? == codec {
        return Ok(batch);
    }
    let records =
        compression::decompress(header.compression()?, &batch[HEADER_BYTES..], REWRITTEN_BATCH_BYTES_MAX as u64);
    let Some(records) = records else { return Ok(batch) };
    let packed = compression::compress(codec, records).map_err(|_| BatchError::Compressed)?;
    let attributes = header.attributes & !batch::COMPRESSION_MASK | codec as i16;
    Ok(batch::with_records(&batch, &BatchHeader { attributes, ..header }, &packed))
}

/// The batch without records, and without a time by which it could be found.
pub(crate) fn emptied(header: &BatchHeader, batch: &Bytes) -> Bytes {
    let attributes = header.attributes & !batch::COMPRESSION_MASK;
    batch::with_records(batch, &BatchHeader { record_count: 0, max_timestamp: -1, attributes, ..*header }, &[])
}
