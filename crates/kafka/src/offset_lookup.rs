//! Finds offsets by time and at the ends of a partition that has a replica here.

use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use bytes::Bytes;
use engine::{ReadLog, Reply, Request, Target};
use stream::{BatchHeader, ListOffset, ListQuery, Reader, Seek};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Broker;
use crate::limits::TIME_LOOKUPS_MAX;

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
    use OffsetLookupError::{Failed, FencedEpoch, NotLeader, UnknownEpoch};
    let reader = broker.reader(group).ok_or(NotLeader)?;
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
        let wait = Duration::from_millis(REQUEST_DEADLINE_DEFAULT.0);
        let turn = timeout(wait, TURNS.acquire()).await.ok().and_then(Result::ok);
        let _turn = turn.ok_or(Failed(ErrorCode::Busy))?;
        let batch = match data {
            Some(batch) => batch,
            None => match read_batch(broker, group, index, seek).await? {
                Some(batch) => batch,
                None => continue,
            },
        };
        // Of archived batches only they themselves know it.
        let own_epoch = BatchHeader::read(&batch).map_or(-1, |header| header.leader_epoch);
        let leader_epoch = if leader_epoch < 0 { own_epoch } else { leader_epoch };
        let looked = tokio::task::spawn_blocking(move || Reader::look_into(query, &batch)).await;
        let looked = looked.map_err(|_| Failed(ErrorCode::Internal))?;
        let (offset, timestamp) = looked.map_err(|_| Failed(ErrorCode::Corrupt))?;
        // The first records of the batch may be deleted.
        return Ok(FoundOffset { offset: offset.max(start), timestamp, leader_epoch });
    }
    Ok(FoundOffset::NONE)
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
