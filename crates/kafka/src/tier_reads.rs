//! Reads the records of a partition that are only in the store.

use std::sync::Arc;
use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use engine::RequestError;
use stream::Seek;
use stream::tier::{Block, Tier};

use crate::{Broker, PartitionReader};

/// # Errors
/// `corrupt` if the store has lost the records, `offset_out_of_range` if they were deleted meanwhile, and otherwise an error
/// after which clients try again.
pub async fn read_tier(
    broker: &dyn Broker,
    group: GroupId,
    reader: &PartitionReader,
    seek: Seek,
    bytes_max: usize,
) -> Result<Block, RequestError> {
    let (Seek::Offset(offset) | Seek::Timestamp(_, offset)) = seek;
    ask_store(reader, offset, |tier| broker.read_tier(group, tier, seek, bytes_max)).await
}

/// The greatest timestamp in the store of a log that begins at `start`. It fails as [`read_tier`] does.
pub(crate) async fn max_timestamp_in_tier(
    broker: &dyn Broker,
    group: GroupId,
    reader: &PartitionReader,
    start: i64,
) -> Result<Option<i64>, RequestError> {
    ask_store(reader, start, |tier| broker.max_timestamp_in_tier(group, tier)).await
}

/// Asks about the records from `offset` on, for a limited time.
async fn ask_store<T, F: Future<Output = Result<T, RequestError>>>(
    reader: &PartitionReader,
    offset: i64,
    ask: impl FnOnce(Arc<Tier>) -> F,
) -> Result<T, RequestError> {
    let failed = |code, message: &str| RequestError { code, message: message.to_owned(), leader: None };
    let deleted = || failed(ErrorCode::OffsetOutOfRange, "the records were deleted while they were read");
    let tier = || reader.read().tier().filter(|tier| tier.start <= offset).cloned().ok_or_else(deleted);
    let read = tokio::time::timeout(Duration::from_millis(REQUEST_DEADLINE_DEFAULT.0), ask(tier()?)).await;
    let read = read.unwrap_or_else(|_| {
        Err(failed(ErrorCode::Unreachable, "the store of tiered topics does not answer: see `muster tier status`"))
    });
    read.or_else(|error| tier().and(Err(error)))
}
