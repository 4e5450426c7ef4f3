//! Reads the records of a partition that are only in the store.

use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use engine::RequestError;
use stream::Seek;
use stream::tier::Block;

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
    let failed = |code, message: &str| RequestError { code, message: message.to_owned(), leader: None };
    let deleted = || failed(ErrorCode::OffsetOutOfRange, "the records were deleted while they were read");
    let (Seek::Offset(offset) | Seek::Timestamp(_, offset)) = seek;
    let tier = || reader.read().tier().filter(|tier| tier.start <= offset).cloned().ok_or_else(deleted);
    let read = tokio::time::timeout(
        Duration::from_millis(REQUEST_DEADLINE_DEFAULT.0),
        broker.read_tier(group, tier()?, seek, bytes_max),
    )
    .await;
    let read = read.unwrap_or_else(|_| {
        Err(failed(ErrorCode::Unreachable, "the store of tiered topics does not answer: see `muster tier status`"))
    });
    read.or_else(|error| tier().and(Err(error)))
}
