//! Thins out a topic of periodic samples for a chart. Each step costs one look-up by time, so a week is about as cheap as a day.

use std::collections::BTreeMap;

use base::{ErrorCode, GroupId, Mono, Wall};
use bytes::Bytes;
use engine::ReadPartition;
use futures::{StreamExt, TryStreamExt};
use ports::Core;
use records::read_partition;
use rpc::OpError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::record::{Record, decode_batch};

const MINUTE_MS: i64 = 60_000;
const READS_AT_ONCE: usize = 16;
/// A first guess, which is doubled while it is too small.
const SAMPLE_BYTES: usize = 1_024;

/// How far back to look.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Period {
    /// In steps of a minute.
    #[default]
    Hour,
    /// In steps of 10 minutes.
    Day,
    /// In steps of an hour.
    Week,
}

impl Period {
    /// The beginnings of its steps, followed by `now`.
    #[must_use]
    pub fn times(self, now: Wall) -> Vec<i64> {
        let (steps, step_ms) = match self {
            Period::Hour => (60, MINUTE_MS),
            Period::Day => (144, 10 * MINUTE_MS),
            Period::Week => (168, 60 * MINUTE_MS),
        };
        let last = (now.0 - 1).div_euclid(step_ms);
        (last - steps..=last).map(|step| step * step_ms).chain([now.0]).collect()
    }
}

/// The first sample of each key in one step.
pub type Round = BTreeMap<Bytes, Record>;

/// Reads one round between each two of `times`. About `writers` keys are expected.
///
/// # Errors
/// If the partition has no leader, or is damaged.
pub async fn read_rounds(
    core: &dyn Core,
    deadline: Mono,
    group: GroupId,
    times: &[i64],
    writers: usize,
) -> Result<Vec<Round>, OpError> {
    let reads: Vec<_> =
        times.windows(2).map(|step| read_round(core, deadline, group, step[0]..step[1], writers)).collect();
    futures::stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await
}

async fn read_round(
    core: &dyn Core,
    deadline: Mono,
    group: GroupId,
    step: std::ops::Range<i64>,
    writers: usize,
) -> Result<Round, OpError> {
    let mut round = Round::new();
    let bytes_max = ((writers + 1) * SAMPLE_BYTES) as u32;
    let mut request = ReadPartition { since: Some(step.start.max(0)), ..ReadPartition::at(group, 0, bytes_max) };
    // Samples arrive slightly out of order, so a few that do not belong to the round must not end it.
    let mut strays = 0;
    loop {
        let read = read_partition(core, deadline, request).await?;
        for batch in &read.batches {
            for (offset, record) in
                decode_batch(batch).map_err(|error| OpError::new(ErrorCode::Corrupt, error.to_string()))?
            {
                request.offset = offset + 1;
                let key = record.key.clone().unwrap_or_default();
                if step.contains(&record.timestamp) && !round.contains_key(&key) {
                    round.insert(key, record);
                } else {
                    strays += 1;
                }
            }
        }
        if strays >= writers.max(round.len()) || read.batches.is_empty() || request.offset >= read.high_watermark {
            return Ok(round);
        }
        request.since = None;
        request.bytes_max = request.bytes_max.saturating_mul(2);
    }
}
