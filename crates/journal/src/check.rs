//! Verifies records on the thread that has read them, so that the core looks only at their heads.
//!
//! The records of the log and of the archive both begin with their payload's length and a checksum, which covers the rest
//! of the head and the payload. A record batch has a checksum of its own. One pass over its bytes verifies both.

use std::ops::Range;

use base::simulation::{Plant, planted};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};

use crate::DiskDone;
use crate::limits::WAL_READ_GAP_BYTES;

/// The place of a record batch's CRC-32C, which is big-endian and covers all that follows (KIP-98).
const BATCH_CRC: Range<usize> = 17..21;
/// Shorter batches are summed twice, which takes less time than combining their checksum.
const COMBINED_BYTES_MIN: usize = 2_048;

/// The layout of a record's head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordFormat {
    pub head_bytes: usize,
    /// The place of the byte that gives the record's kind.
    pub kind_at: usize,
    /// The kind of a record batch.
    pub batch_kind: u8,
}

/// The records that a read is expected to bring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordCheck {
    pub format: RecordFormat,
    /// The value with which their checksums begin.
    pub seed: u32,
    /// The ranges of the read in which one record follows another. A record that reaches beyond its range is not checked,
    /// and must not be used.
    pub spans: Vec<Range<usize>>,
}

impl RecordCheck {
    /// Whether the spans lie so far apart that only they are read. The answer then has one after the other.
    #[must_use]
    pub fn is_scattered(&self) -> bool {
        self.spans.windows(2).any(|pair| (pair[1].start - pair[0].end) as u64 > WAL_READ_GAP_BYTES)
    }

    /// The place of each span in the answer.
    pub fn places(&self) -> impl Iterator<Item = Range<usize>> {
        let is_scattered = self.is_scattered();
        self.spans.iter().scan(0, move |end, span| {
            *end += span.len();
            Some(if is_scattered { *end - span.len()..*end } else { span.clone() })
        })
    }

    /// The data of the answer, from all bytes of the read.
    fn select(&self, data: Bytes) -> Bytes {
        if !self.is_scattered() {
            return data;
        }
        Vec::from_iter(self.spans.iter().map_while(|span| data.get(span.clone()))).concat().into()
    }

    /// The answer to the read that brought `data`.
    #[must_use]
    pub fn run(&self, data: Bytes) -> DiskDone {
        self.run_on_selected(self.select(data))
    }

    /// The same, for a disk that has read only the spans of a scattered read.
    #[must_use]
    pub fn run_on_selected(&self, data: Bytes) -> DiskDone {
        let is_sound = |place| data.get(place).is_some_and(|bytes| self.are_sound(bytes));
        let verified = self.places().all(is_sound) || planted(Plant::DamagedReadPassed);
        DiskDone::Records { data, verified }
    }

    fn are_sound(&self, mut records: &[u8]) -> bool {
        while let Some((head, rest)) = records.split_at_checked(self.format.head_bytes)
            && let Some((payload, rest)) = rest.split_at_checked(u32_at(head, 0) as usize)
        {
            if !self.is_sound(head, payload) {
                return false;
            }
            records = rest;
        }
        true
    }

    fn is_sound(&self, head: &[u8], payload: &[u8]) -> bool {
        let is_batch = head[self.format.kind_at] == self.format.batch_kind;
        if is_batch && batch_crc(payload).is_none_or(|stored| stored != crc32c(&payload[BATCH_CRC.end..])) {
            return false;
        }
        if is_batch && payload.len() >= COMBINED_BYTES_MIN {
            return crc_with_sound_batch(self.seed, head, payload) == Some(u32_at(head, 4));
        }
        record_crc(self.seed, head, payload) == u32_at(head, 4)
    }
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

/// The checksum of a record.
#[must_use]
pub fn record_crc(seed: u32, head: &[u8], payload: &[u8]) -> u32 {
    crc32c_append(crc32c_append(crc32c_append(seed, &head[..4]), &head[8..]), payload)
}

fn batch_crc(batch: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(batch.get(BATCH_CRC)?.try_into().ok()?))
}

/// The checksum that a record would have if its batch were what the batch's own checksum says. If that is the stored one, the
/// record's head and the batch's offset are sound, and any damage lies behind them.
pub(crate) fn crc_with_sound_batch(seed: u32, head: &[u8], batch: &[u8]) -> Option<u32> {
    let of_body = batch_crc(batch)?;
    Some(combine(record_crc(seed, head, &batch[..BATCH_CRC.end]), of_body, batch.len() - BATCH_CRC.end))
}

/// The checksum of two pieces from theirs. The library's function takes longer than summing 128 KiB again.
fn combine(first: u32, second: u32, second_bytes: usize) -> u32 {
    let factors = SHIFTS.iter().enumerate().filter(|(bit, _)| second_bytes >> bit & 1 == 1);
    factors.fold(first, |crc, (_, factor)| multiply(crc, *factor)) ^ second
}

/// Element `n` shifts a checksum by 2^n bytes: it is x to the power of that many bits.
const SHIFTS: [u32; 32] = {
    let mut shifts = [1 << (31 - 8); 32];
    let mut n = 1;
    while n < shifts.len() {
        shifts[n] = multiply(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// Multiplies modulo Castagnoli's polynomial. The highest bit stands for x^0.
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let mut product = 0;
    while left != 0 {
        product ^= right * (left >> 31);
        right = (right >> 1) ^ (POLYNOMIAL * (right & 1));
        left <<= 1;
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combining_agrees_with_the_library() {
        let mut random = base::SplitMix64::new(1);
        for bits in 1..32 {
            let (first, second) = (random.below(1 << 32) as u32, random.below(1 << 32) as u32);
            let bytes = 1 + random.below(1 << bits) as usize;
            assert_eq!(combine(first, second, bytes), crc32c::crc32c_combine(first, second, bytes));
        }
    }

    fn record(batch: &[u8]) -> Vec<u8> {
        let mut head = [&(batch.len() as u32).to_le_bytes()[..], &[0, 0, 0, 0, 9]].concat();
        let crc = record_crc(7, &head, batch);
        head[4..8].copy_from_slice(&crc.to_le_bytes());
        [&head, batch].concat()
    }

    #[test]
    fn damage_is_noticed_in_any_byte_and_also_in_a_copy_of_a_damaged_batch() {
        let format = RecordFormat { head_bytes: 9, kind_at: 8, batch_kind: 9 };
        let check = RecordCheck { format, seed: 7, spans: Vec::new() };
        for bytes in [100, COMBINED_BYTES_MIN] {
            let mut batch = vec![5; bytes];
            let crc = crc32c(&batch[BATCH_CRC.end..]);
            batch[BATCH_CRC].copy_from_slice(&crc.to_be_bytes());
            let sound = record(&batch);
            assert!(check.are_sound(&sound.repeat(2)));
            for at in 4..sound.len() {
                let mut damaged = sound.repeat(2);
                damaged[sound.len() + at] ^= 4;
                assert!(!check.are_sound(&damaged), "byte {at}");
            }
            batch[50] ^= 1;
            assert!(!check.are_sound(&record(&batch)));
        }
    }
}
