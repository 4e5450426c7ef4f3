//! Chooses the records from which a table's fields are inferred. Parts know the fields of all their records.

use std::ops::Range;

use datafusion::error::Result;
use futures::{StreamExt, TryStreamExt};
use query_protocol::parts::Kind;
use query_protocol::{Partition, Topic};

use super::{OpenPiece, length, open_pieces};
use crate::records::{Decoder, LogReader, Survey};

const WINDOWS_AT_ONCE: usize = 8;
/// Of larger records, fewer are read.
const RECORD_BYTES: u64 = 2 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Effort {
    offsets: u64,
    gaps: usize,
    windows_per_gap: u64,
}

impl Effort {
    pub const QUICK: Effort = Effort { offsets: 20_000, gaps: 16, windows_per_gap: 2 };
    /// For a query that names a column which the quick sample lacks.
    pub const THOROUGH: Effort = Effort { offsets: 2_000_000, gaps: 1_000, windows_per_gap: 16 };
    pub const COMPLETE: Effort = Effort { offsets: u64::MAX, gaps: usize::MAX, windows_per_gap: 2 };
}

pub(super) async fn survey(topic: &Topic, effort: Effort) -> Result<Survey> {
    let mut survey = Survey::default();
    let mut gaps = Vec::new();
    for partition in &topic.partitions {
        for piece in
            open_pieces(topic, partition, partition.parts.iter().map(|part| part.kind).min().unwrap_or(Kind::Columns))
        {
            match &piece.part {
                Some(part) => survey.add(&part.manifest.survey),
                None => gaps.push(piece),
            }
        }
    }
    let windows = windows(&gaps, effort);
    let bytes_max = (effort.offsets / windows.len().max(1) as u64).saturating_mul(RECORD_BYTES);
    let reads: Vec<_> =
        windows.into_iter().map(|(partition, offsets)| survey_window(topic, partition, offsets, bytes_max)).collect();
    let mut reads = futures::stream::iter(reads).buffered(WINDOWS_AT_ONCE);
    while let Some(seen) = reads.try_next().await? {
        survey.add(&seen);
    }
    Ok(survey)
}

/// Everything if that is within the effort. Otherwise evenly spaced windows, which include both ends of a gap.
fn windows<'a>(gaps: &[OpenPiece<'a>], effort: Effort) -> Vec<(&'a Partition, Range<i64>)> {
    let is_small = gaps.iter().map(OpenPiece::length).sum::<u64>() <= effort.offsets;
    let chosen = gaps.iter().step_by(if is_small { 1 } else { gaps.len().div_ceil(effort.gaps) });
    let share = effort.offsets / chosen.len().max(1) as u64;
    let mut windows = Vec::new();
    for OpenPiece { partition, offsets, .. } in chosen {
        if is_small || length(offsets) <= share {
            windows.push((*partition, offsets.clone()));
            continue;
        }
        let size = share / effort.windows_per_gap;
        for at in 0..effort.windows_per_gap {
            let start = offsets.start + ((length(offsets) - size) * at / (effort.windows_per_gap - 1)) as i64;
            windows.push((*partition, start..start + size as i64));
        }
    }
    windows
}

async fn survey_window(topic: &Topic, partition: &Partition, offsets: Range<i64>, bytes_max: u64) -> Result<Survey> {
    let mut survey = Survey::default();
    let mut decoder = Decoder::new(topic);
    let mut bytes = 0;
    LogReader::new(&topic.name, partition, offsets)
        .visit(|record| {
            if let Some(value) = decoder.value(record) {
                survey.observe(&value);
            }
            bytes += record.value.map_or(0, <[u8]>::len) as u64;
            Ok(bytes < bytes_max)
        })
        .await?;
    Ok(survey)
}
