//! The end of a transaction in a partition: a control batch of one record (KIP-98; Kafka's `EndTransactionMarker`), which
//! takes an offset and which consumers look for.
//!
//! ```text
//! key:   version i16 = 0 | type i16: 0 abort, 1 commit
//! value: version i16 = 0 | coordinator epoch i32 | number u64
//! ```
//!
//! The number is muster's own, behind all that others read. Kafka recognises an outdated coordinator by the epoch; here the
//! number does that, and more (see [`coordinator::EndedTransactions`]).

use base::Wall;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coordinator::Marker;

use crate::batch::{BatchError, BatchHeader, CONTROL, TRANSACTIONAL};
use crate::record::{self, ProducerStamp, Record};

const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// The marker as it is staged: with base offset 0.
#[must_use]
pub fn encode(marker: &Marker, wall: Wall) -> Bytes {
    let mut key = BytesMut::new();
    key.put_i16(VERSION);
    key.put_i16(if marker.commit { COMMIT } else { ABORT });
    let mut value = BytesMut::new();
    value.put_i16(VERSION);
    value.put_i32(0);
    value.extend(marker.number.map(u64::to_be_bytes).into_iter().flatten());
    let record =
        Record { key: Some(key.freeze()), value: Some(value.freeze()), timestamp: wall.0, ..Record::default() };
    let stamp = ProducerStamp { id: marker.producer_id, epoch: marker.epoch, base_sequence: -1 };
    record::encode(&[record], Some(stamp), CONTROL | TRANSACTIONAL, base::limits::RECORD_BATCH_BYTES_MAX)
        .expect("one small record fits into a batch")
}

/// Reads a control batch.
///
/// # Errors
/// It is no marker.
pub fn read(header: &BatchHeader, batch: &Bytes) -> Result<Marker, BatchError> {
    let records = record::decode_batch(batch)?;
    let [(_, Record { key: Some(key), value: Some(value), .. })] = records.as_slice() else {
        return Err(BatchError::Marker);
    };
    let (mut key, mut value) = (&key[..], &value[..]);
    let (Ok(_), Ok(kind)) = (key.try_get_i16(), key.try_get_i16()) else { return Err(BatchError::Marker) };
    let (Ok(_), Ok(_)) = (value.try_get_i16(), value.try_get_i32()) else { return Err(BatchError::Marker) };
    let BatchHeader { producer_id, producer_epoch: epoch, .. } = *header;
    if producer_id < 0 || ![ABORT, COMMIT].contains(&kind) {
        return Err(BatchError::Marker);
    }
    Ok(Marker { producer_id, epoch, number: value.try_get_u64().ok(), commit: kind == COMMIT })
}
