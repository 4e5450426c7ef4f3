//! The few fields of a record batch that a broker must look at.

use anyhow::ensure;
use bytes::{Buf, BufMut};

const HEADER_BYTES: usize = 61;
const CHECKSUM_AT: usize = 17;
const CHECKED_FROM: usize = 21;
const RECORD_COUNT_AT: usize = 57;

/// Checks the checksum, and returns the number of records.
pub fn verify(batch: &[u8]) -> anyhow::Result<i64> {
    ensure!(batch.len() >= HEADER_BYTES, "a batch is shorter than its header");
    ensure!(crc32c::crc32c(&batch[CHECKED_FROM..]) == (&batch[CHECKSUM_AT..]).get_u32(), "a batch is damaged");
    Ok((&batch[RECORD_COUNT_AT..]).get_u32().into())
}

pub fn base_offset(mut batch: &[u8]) -> i64 {
    batch.get_i64()
}

pub fn set_base_offset(mut batch: &mut [u8], offset: i64) {
    batch.put_i64(offset);
}
