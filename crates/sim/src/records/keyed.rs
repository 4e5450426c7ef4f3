//! Batches with keys and tombstones, from which compaction may have taken records.

use bytes::Bytes;

use super::{CHECKED_FROM, Producer, Reader, frame, varint};

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyed {
    pub key: Vec<u8>,
    /// `None`: a tombstone. Never empty.
    pub value: Option<Vec<u8>>,
}

/// What a consumer sees of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyedBatch {
    pub base_offset: i64,
    pub last_offset: i64,
    /// The producer, if it belongs to a transaction.
    pub transaction_of: Option<i64>,
    /// Of a marker.
    pub commits: Option<bool>,
    /// With their offsets.
    pub records: Vec<(i64, Keyed)>,
}

/// Makes a batch as a client sends it; with a producer, one of its transaction.
#[must_use]
pub fn encode_keyed(records: &[Keyed], timestamp: i64, producer: Option<Producer>) -> Bytes {
    let mut all = Vec::new();
    for (delta, Keyed { key, value }) in records.iter().enumerate() {
        let mut body = vec![0, 0]; // attributes, timestamp delta
        varint(&mut body, delta as i64);
        for field in [Some(key), value.as_ref()] {
            varint(&mut body, field.map_or(-1, |bytes| bytes.len() as i64));
            body.extend(field.into_iter().flatten());
        }
        varint(&mut body, 0); // headers
        varint(&mut all, body.len() as i64);
        all.extend(body);
    }
    frame(&all, records.len(), producer.map_or(0, |_| TRANSACTIONAL), timestamp, producer.unwrap_or(Producer::NONE))
}

/// Reads one whole batch and checks it.
///
/// # Errors
/// What is wrong with it.
pub fn decode_keyed(data: &[u8]) -> Result<KeyedBatch, String> {
    let mut at = Reader { data };
    let base_offset = i64::from_be_bytes(at.take("base offset")?);
    let whole = i32::from_be_bytes(at.take("length")?) as usize == at.data.len();
    at.take::<5>("leader epoch and magic")?;
    if u32::from_be_bytes(at.take("checksum")?) != crc32c::crc32c(&data[CHECKED_FROM..]) || !whole {
        return Err(format!("length or checksum of the batch at offset {base_offset} do not match"));
    }
    let attributes = i16::from_be_bytes(at.take("attributes")?);
    let last_offset = base_offset + i64::from(i32::from_be_bytes(at.take("last offset delta")?));
    at.take::<16>("timestamps")?;
    let producer = i64::from_be_bytes(at.take("producer")?);
    let transaction_of = (attributes & TRANSACTIONAL != 0).then_some(producer);
    at.take::<6>("epoch and sequence")?;
    let mut records = Vec::new();
    for _ in 0..i32::from_be_bytes(at.take("count")?) {
        let mut record = Reader { data: &at.bytes("record")? };
        record.take::<1>("record attributes")?;
        record.varint("timestamp delta")?;
        let offset = base_offset + record.varint("offset delta")?;
        let (key, value) = (record.bytes("key")?, record.bytes("value")?);
        records.push((offset, Keyed { key, value: Some(value).filter(|value| !value.is_empty()) }));
    }
    if !at.data.is_empty() || records.iter().any(|(offset, _)| !(base_offset..=last_offset).contains(offset)) {
        return Err(format!("the records of the batch at offset {base_offset} do not match its header"));
    }
    let commits = records.first().filter(|_| attributes & CONTROL != 0).map(|(_, marker)| marker.key == [0, 0, 0, 1]);
    Ok(KeyedBatch { base_offset, last_offset, transaction_of, commits, records })
}
