//! Finds offsets by time and at the ends of a partition that has a replica here.

use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use bytes::Bytes;
use engine::{ReadLog, Reply, Request, RequestError, Target};
use stream::{BatchHeader, ListOffset, ListQuery, Reader, Seek};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::limits::TIME_LOOKUPS_MAX;
use crate::tier_reads::max_timestamp_in_tier;
use crate::{Broker, PartitionReader, read_tier};

/// Batches that are looked into are in memory, and unpacked: of the whole process, no more than these at a time.
static TURNS: Semaphore = Semaphore::const_new(TIME_LOOKUPS_MAX);

/// What was found: offset, timestamp and leader epoch, each -1 for "none".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundOffset {
    pub offset: i64,
    pub timestamp: i64,
    pub leader_epoch: i32,
}

impl FoundOffset {
    pub(crate) const NONE: FoundOffset = FoundOffset { offset: -1, timestamp: -1, leader_epoch: -1 };
}

/// Why an offset was not looked for, or not found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetLookupError {
    /// Another node leads the partition.
    NotLeader,
    /// The client knows an older leader epoch than the current one.
    FencedEpoch,
    /// It knows a newer one.
    UnknownEpoch,
    Failed(ErrorCode),
}

/// Looks for an offset in a partition that this node leads.
///
/// # Errors
/// See [`OffsetLookupError`].
pub async fn find_offset(
    broker: &dyn Broker,
    group: GroupId,
    query: ListQuery,
    client_epoch: Option<i32>,
) -> Result<FoundOffset, OffsetLookupError> {
    let reader = broker.reader(group).ok_or(OffsetLookupError::NotLeader)?;
    // The disk comes first, so that records which leave it meanwhile are found in the store.
    let local = find_local(broker, group, &reader, query, client_epoch).await?;
    let (offloaded, start) = {
        let reader = reader.read();
        (reader.offloaded_max_timestamp(), reader.log_start_offset())
    };
    let failed = |error: RequestError| OffsetLookupError::Failed(error.code);
    let time = match (query, offloaded) {
        (ListQuery::Timestamp(time), Some(greatest)) if greatest >= time => time,
        (ListQuery::MaxTimestamp, Some(greatest)) if greatest >= local.timestamp => {
            match max_timestamp_in_tier(broker, group, &reader, start).await.map_err(failed)? {
                Some(retained) if retained >= local.timestamp => retained,
                _ => return Ok(local),
            }
        }
        _ => return Ok(local),
    };
    let block = read_tier(broker, group, &reader, Seek::Timestamp(time, start), 0).await.map_err(failed)?;
    let Some(batch) = block.batches.into_iter().next() else { return Ok(local) };
    let _turn = take_turn().await?;
    look_into(query, batch, -1, start).await
}

async fn take_turn() -> Result<tokio::sync::SemaphorePermit<'static>, OffsetLookupError> {
    let wait = Duration::from_millis(REQUEST_DEADLINE_DEFAULT.0);
    timeout(wait, TURNS.acquire()).await.ok().and_then(Result::ok).ok_or(OffsetLookupError::Failed(ErrorCode::Busy))
}

async fn find_local(
    broker: &dyn Broker,
    group: GroupId,
    reader: &PartitionReader,
    query: ListQuery,
    client_epoch: Option<i32>,
) -> Result<FoundOffset, OffsetLookupError> {
    use OffsetLookupError::{FencedEpoch, NotLeader, UnknownEpoch};
    for archive in [true, false] {
        let (decision, start) = {
            let reader = reader.read();
            (reader.list_offset(query, client_epoch, archive), reader.log_start_offset())
        };
        let (index, seek, leader_epoch, data) = match decision {
            ListOffset::Found { offset, timestamp, leader_epoch } => {
                return Ok(FoundOffset { offset, timestamp, leader_epoch });
            }
            ListOffset::InBatch { index, seek, leader_epoch, data } => (index, seek, leader_epoch, data),
            ListOffset::NotFound => return Ok(FoundOffset::NONE),
            ListOffset::NotLeader => return Err(NotLeader),
            ListOffset::FencedEpoch => return Err(FencedEpoch),
            ListOffset::UnknownEpoch => return Err(UnknownEpoch),
        };
        let _turn = take_turn().await?;
        let batch = match data {
            Some(batch) => batch,
            None => match read_batch(broker, group, index, seek).await? {
                Some(batch) => batch,
                None => continue,
            },
        };
        return look_into(query, batch, leader_epoch, start).await;
    }
    Ok(FoundOffset::NONE)
}

async fn look_into(
    query: ListQuery,
    batch: Bytes,
    leader_epoch: i32,
    start: i64,
) -> Result<FoundOffset, OffsetLookupError> {
    use OffsetLookupError::Failed;
    // The leader epoch of an archived batch is only in its header.
    let own_epoch = BatchHeader::read(&batch).map_or(-1, |header| header.leader_epoch);
    let leader_epoch = if leader_epoch < 0 { own_epoch } else { leader_epoch };
    let looked = tokio::task::spawn_blocking(move || Reader::look_into(query, &batch)).await;
    let looked = looked.map_err(|_| Failed(ErrorCode::Internal))?;
    let (offset, timestamp) = looked.map_err(|_| Failed(ErrorCode::Corrupt))?;
    // The first records of the batch may be deleted.
    Ok(FoundOffset { offset: offset.max(start), timestamp, leader_epoch })
}

/// `None`: what is sought by time is not in the archive.
async fn read_batch(
    broker: &dyn Broker,
    group: GroupId,
    index: u64,
    seek: Option<Seek>,
) -> Result<Option<Bytes>, OffsetLookupError> {
    let high = if seek.is_some() { u64::MAX } else { index };
    let request = Request::ReadLog(ReadLog { group, low: index, high, bytes_max: 0, seek });
    match broker.request(Target::Here, REQUEST_DEADLINE_DEFAULT, request).await {
        Ok(Reply::Batches { batches, .. }) => Ok(batches.into_iter().next()),
        Ok(_) => Err(OffsetLookupError::Failed(ErrorCode::Internal)),
        Err(error) => Err(OffsetLookupError::Failed(error.code)),
    }
}
