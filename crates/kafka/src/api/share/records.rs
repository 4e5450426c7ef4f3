//! Reads the records at the offsets that a member has acquired.

use std::ops::Range;

use base::GroupId;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use bytes::Bytes;
use coordinator::share::{Acknowledgement, Pending, Verdict};
use engine::{ReadLog, Reply, Request, Target};
use kafka_protocol::ResponseError;
use stream::{BatchHeader, FetchPlan, Isolation};
use tokio::time::{Instant, timeout_at};

use super::codec::PartitionResponse;
use crate::PartitionReader;
use crate::call::Call;

/// The size of the first read, until that of a record is known.
const FIRST_READ_BYTES: usize = 64 << 10;
const READ_BYTES_MAX: usize = 1 << 20;

/// A partition that this node leads.
pub(super) struct Source {
    pub group: GroupId,
    pub reader: std::sync::Arc<PartitionReader>,
    pub isolation: Isolation,
}

/// A stretch of the log. Markers, aborted batches and the gaps of compaction have nothing to deliver.
struct Stretch {
    end: i64,
    /// The batch with a record for each of its offsets, and the end of that batch.
    batch: Option<(Bytes, i64)>,
}

impl Source {
    /// Fills `response` until `budget` is used up. Returns the verdicts for the acquired offsets that are not delivered.
    pub async fn read(
        &self,
        call: &Call,
        acquired: &[Pending],
        budget: &mut usize,
        tier_until: Instant,
        response: &mut PartitionResponse,
    ) -> Vec<Acknowledgement> {
        let mut verdicts = Vec::new();
        let mut stretches = std::collections::VecDeque::<Stretch>::new();
        let mut offset = 0;
        let mut sent_end = 0;
        let mut record_bytes = 0;
        for records in acquired {
            offset = offset.max(records.first);
            while offset < records.end && (*budget > 0 || offset < sent_end) && response.error.is_none() {
                match stretches.front() {
                    None => {
                        let bytes =
                            ((records.end - offset) as usize * record_bytes + FIRST_READ_BYTES).min(READ_BYTES_MAX);
                        match self.stretches(call, offset, bytes, tier_until).await {
                            Ok(read) => stretches = read.into(),
                            Err(error) => response.error = Some(error),
                        }
                    }
                    Some(stretch) if stretch.end <= offset => drop(stretches.pop_front()),
                    Some(&Stretch { end, batch: None }) => {
                        verdicts.push(Acknowledgement { first: offset, end, verdict: Verdict::Skip });
                        offset = end;
                    }
                    Some(&Stretch { end, batch: Some((ref batch, batch_end)) }) => {
                        if batch_end > sent_end {
                            sent_end = batch_end;
                            record_bytes = batch.len() / (batch_end - offset) as usize;
                            *budget = budget.saturating_sub(batch.len());
                            response.batches.push(batch.clone());
                        }
                        offset = deliver(
                            &mut response.acquired,
                            Pending { first: offset, end: end.min(records.end), ..*records },
                        );
                    }
                }
            }
            if offset < records.end {
                verdicts.push(Acknowledgement { first: offset, end: records.end, verdict: Verdict::Undo });
            }
        }
        // Clients ignore the records of a partition with an error.
        response.error.take_if(|_| !response.acquired.is_empty());
        verdicts
    }

    /// The log from `offset` on, without holes. The last stretch ends after `offset`.
    async fn stretches(
        &self,
        call: &Call,
        offset: i64,
        bytes_max: usize,
        tier_until: Instant,
    ) -> Result<Vec<Stretch>, ResponseError> {
        let log_start = self.reader.read().log_start_offset();
        if offset < log_start {
            return Ok(vec![Stretch { end: log_start, batch: None }]);
        }
        let plan = self.reader.read().plan_fetch(self.isolation, offset, bytes_max, None, true);
        let mut aborted_in_store = None;
        let batches = match plan {
            FetchPlan::ReadTier { offset, bytes_max } => {
                let read =
                    crate::read_tier(&*call.broker, self.group, &self.reader, stream::Seek::Offset(offset), bytes_max);
                let block = timeout_at(tier_until, read)
                    .await
                    .ok()
                    .and_then(Result::ok)
                    .ok_or(ResponseError::KafkaStorageError)?;
                aborted_in_store = Some(block.aborted);
                block.batches
            }
            FetchPlan::Tail(batches) => batches,
            FetchPlan::ReadLog { low, high, bytes_max, seek, .. } => {
                let read = Request::ReadLog(ReadLog { group: self.group, low, high, bytes_max, seek });
                match call.request(Target::Here, REQUEST_DEADLINE_DEFAULT, read).await {
                    Ok(Reply::Batches { batches, .. }) if !self.reader.read().is_offloaded(offset) => batches,
                    _ => return Err(ResponseError::KafkaStorageError),
                }
            }
            _ => return Err(ResponseError::NotLeaderOrFollower),
        };
        let (batches, aborted) = match (self.isolation, aborted_in_store) {
            (Isolation::ReadCommitted, Some(aborted)) => (batches, aborted),
            (Isolation::ReadCommitted, None) => self.reader.read().decided(offset, batches),
            (Isolation::ReadUncommitted, _) => (batches, Vec::new()),
        };
        let mut stretches = Vec::new();
        for batch in batches {
            let header = BatchHeader::read(&batch).map_err(|_| ResponseError::CorruptMessage)?;
            let is_hidden =
                header.is_control() || header.record_count == 0 || aborted.iter().any(|it| it.includes(&header));
            let batch_end = header.last_offset() + 1;
            for run in if is_hidden { Vec::new() } else { runs_of_records(&header, &batch) } {
                stretches.push(Stretch { end: run.start, batch: None });
                stretches.push(Stretch { end: run.end, batch: Some((batch.clone(), batch_end)) });
            }
            stretches.push(Stretch { end: batch_end, batch: None });
        }
        if stretches.last().is_some_and(|last| last.end > offset) {
            Ok(stretches)
        } else {
            Err(ResponseError::KafkaStorageError)
        }
    }
}

/// The offsets at which a batch has records. Compaction leaves gaps, and some clients never give a verdict on those.
fn runs_of_records(header: &BatchHeader, batch: &Bytes) -> Vec<Range<i64>> {
    let all = header.base_offset..header.last_offset() + 1;
    let has_gaps = i64::from(header.record_count) < all.end - all.start;
    // A batch that cannot be decoded is delivered whole, so that its consumer reports it.
    let Some(Ok(records)) = has_gaps.then(|| stream::record::decode_batch(batch)) else { return vec![all] };
    let runs = records.chunk_by(|(one, _), (next, _)| one + 1 == *next);
    runs.map(|run| run[0].0..run[run.len() - 1].0 + 1).collect()
}

/// Adds records to those that are delivered, and returns their end.
fn deliver(delivered: &mut Vec<Pending>, records: Pending) -> i64 {
    match delivered.last_mut() {
        Some(last) if last.end == records.first && last.deliveries == records.deliveries => last.end = records.end,
        _ => delivered.push(records),
    }
    records.end
}
