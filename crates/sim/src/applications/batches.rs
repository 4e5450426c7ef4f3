//! What transactions add to record batches (KIP-98). Like [`crate::records`], written without the product's code.

use bytes::{Buf, Bytes};
use coordinator::Marker;

use crate::records::{self, Producer};

const CHECKSUM: usize = 17;
const ATTRIBUTES: usize = 21;
const PRODUCER_ID: usize = 43;
/// Of a marker's type: behind the header, five varints of one byte, and the key's version.
const MARKER_TYPE: usize = 61 + 5 + 2;
const TRANSACTIONAL: u8 = 0x10;
const CONTROL: u8 = 0x20;

/// A batch in a partition that only transactions write to.
pub struct Batch {
    pub base_offset: i64,
    pub last_offset: i64,
    pub producer_id: i64,
    pub content: Content,
}

pub enum Content {
    Values(Vec<u64>),
    Marker(Marker),
}

/// A batch of a transaction, as a client sends it.
pub fn encode(values: &[u64], timestamp: i64, producer: Producer) -> Bytes {
    let mut batch = records::encode(values, timestamp, producer).to_vec();
    batch[ATTRIBUTES + 1] |= TRANSACTIONAL;
    let checksum = crc32c::crc32c(&batch[ATTRIBUTES..]);
    batch[CHECKSUM..ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
    batch.into()
}

/// Reads a batch, or says what is wrong with it.
pub fn decode(data: &[u8]) -> Result<Batch, String> {
    let decoded = records::decode_with_gap(data)?;
    let mut producer = &data[PRODUCER_ID..];
    let (producer_id, epoch) = (producer.get_i64(), producer.get_i16());
    // A marker's value ends with the number of its transaction.
    let numbers = decoded.values.iter().map(|value| value.last_chunk().copied().map(u64::from_be_bytes));
    let numbers: Vec<u64> = numbers.collect::<Option<_>>().ok_or("a value is too short")?;
    let content = if data[ATTRIBUTES + 1] & CONTROL == 0 {
        Content::Values(numbers)
    } else {
        let commit = (&data[MARKER_TYPE..]).get_i16() == 1;
        Content::Marker(Marker { producer_id, epoch, number: numbers.first().copied(), commit })
    };
    Ok(Batch { base_offset: decoded.base_offset, last_offset: decoded.last_offset, producer_id, content })
}
