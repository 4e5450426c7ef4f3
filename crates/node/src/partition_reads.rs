//! Reading a partition that has a replica here: from its tail in memory, or from the journal below it.

use std::time::Duration;

use base::limits::{LOG_READ_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use base::{ErrorCode, GroupId};
use engine::{PartitionBatches, ReadLog, ReadPartition, Reply, Request, RequestError, Target};
use kafka::{OffsetLookupError, PartitionReader, find_offset, read_tier};
use stream::{FetchPlan, Isolation, ListQuery, Seek};

use crate::handle::NodeHandle;

/// Nobody waits longer for new records, so that a reader that is gone holds nothing for long.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Committed batches from an offset on, as the leader has them.
pub(crate) async fn read(handle: &NodeHandle, read: ReadPartition) -> Result<PartitionBatches, RequestError> {
    let failed = |code, message: String| RequestError { code, message, leader: None };
    let Some(reader) = handle.reader(read.group) else {
        return Err(failed(ErrorCode::NotLeader, format!("group {} has no replica on this node", read.group)));
    };
    let begin = match read.since {
        Some(since) => Some(first_since(handle, read.group, since).await?),
        None => None,
    };
    let bytes_max = (read.bytes_max as usize).min(LOG_READ_BYTES_MAX);
    let isolation =
        if read.read_committed == Some(true) { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
    if let (Some(ms), None) = (read.wait_ms, read.since) {
        wait_for_records(&reader, isolation, read.offset, Duration::from_millis(ms.into())).await;
    }
    let (plan, offset, mut out) = {
        let reader = reader.read();
        let out = PartitionBatches {
            batches: Vec::new(),
            aborted: None,
            stability: None,
            high_watermark: reader.high_watermark(),
            log_start_offset: reader.log_start_offset(),
            begin: begin.map(|found| found.unwrap_or(reader.high_watermark())),
        };
        let offset = out.begin.unwrap_or(read.offset).max(out.log_start_offset);
        (reader.plan_fetch(isolation, offset, bytes_max, None, true), offset, out)
    };
    let batches = match plan {
        FetchPlan::Tail(batches) => Ok(batches),
        FetchPlan::Wait | FetchPlan::OutOfRange | FetchPlan::ReadTier { .. } => Ok(Vec::new()),
        FetchPlan::ReadLog { low, high, bytes_max, seek, .. } => {
            let request = Request::ReadLog(ReadLog { group: read.group, low, high, bytes_max, seek });
            handle.request_within(REQUEST_DEADLINE_DEFAULT, Target::Here, request).await.and_then(|reply| match reply {
                Reply::Batches { batches, .. } => Ok(batches),
                other => Err(failed(ErrorCode::Internal, format!("unexpected answer {other:?}"))),
            })
        }
        _ => return Err(failed(ErrorCode::NotLeader, format!("this node no longer leads group {}", read.group))),
    };
    let is_committed = isolation == Isolation::ReadCommitted;
    {
        let reader = reader.read();
        out.stability = is_committed.then(|| reader.stability());
        // The records may also have left the disk while they were read.
        if !reader.is_offloaded(offset) {
            let (batches, aborted) =
                if is_committed { reader.decided(offset, batches?) } else { (batches?, Vec::new()) };
            return Ok(PartitionBatches { batches, aborted: is_committed.then_some(aborted), ..out });
        }
    }
    let block = read_tier(handle, read.group, &reader, Seek::Offset(offset), bytes_max).await?;
    Ok(PartitionBatches { batches: block.batches, aborted: is_committed.then_some(block.aborted), ..out })
}

/// Until there is a record at the offset, or somebody else leads the partition.
async fn wait_for_records(reader: &PartitionReader, isolation: Isolation, offset: i64, patience: Duration) {
    let mut news = reader.subscribe();
    let here = || {
        let reader = reader.read();
        let end = match isolation {
            Isolation::ReadCommitted => reader.last_stable_offset(),
            Isolation::ReadUncommitted => reader.high_watermark(),
        };
        end > offset
            || matches!(reader.plan_fetch(Isolation::ReadUncommitted, offset, 1, None, true), FetchPlan::NotLeader)
    };
    let wait = async { while !here() && news.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(patience.min(WAIT_MAX), wait).await;
}

/// Offset of the first record that is not older than `since`; `None`: all are.
async fn first_since(handle: &NodeHandle, group: GroupId, since: i64) -> Result<Option<i64>, RequestError> {
    let found = find_offset(handle, group, ListQuery::Timestamp(since), None).await;
    let found = found.map_err(|failed| {
        let code = match failed {
            OffsetLookupError::Failed(code) => code,
            OffsetLookupError::NotLeader | OffsetLookupError::FencedEpoch | OffsetLookupError::UnknownEpoch => {
                ErrorCode::NotLeader
            }
        };
        let message = format!("group {group} cannot be searched by time here: {code}");
        RequestError { code, message, leader: None }
    })?;
    Ok((found.offset >= 0).then_some(found.offset))
}
