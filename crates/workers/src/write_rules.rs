//! The settings of users' topics, for the records that a node writes to them itself.

use base::limits::LARGE_BATCH_BYTES_MAX;
use base::{ErrorCode, GroupId, Millis};
use bytes::Bytes;
use stream::topic::WriteRules;

use crate::{Context, Failure, Result};

fn of(context: &Context, group: GroupId) -> WriteRules {
    let state = context.metadata();
    let topic = state.partitions.get(&group).and_then(|partition| state.topics.get(&partition.topic));
    topic.map_or_else(|| WriteRules::of(&[]), |topic| WriteRules::of(&state.topic_config(topic)))
}

/// The bytes of records that fit into one batch of a partition.
pub(crate) fn batch_room(context: &Context, group: GroupId) -> usize {
    of(context, group).batch_bytes_max.saturating_sub(stream::batch::HEADER_BYTES)
}

/// The batch with its topic's codec and times. Neither its size nor its age is refused, because no retry would change them.
pub(crate) fn apply(context: &Context, group: GroupId, batch: Bytes) -> Result<Bytes> {
    let rules =
        WriteRules { batch_bytes_max: LARGE_BATCH_BYTES_MAX, behind_max: Millis(u64::MAX), ..of(context, group) };
    rules
        .check(0, Some(context.metadata().voters(group)))
        .map_err(|refused| Failure::new(ErrorCode::FailedPrecondition, refused.to_string()))?;
    let time = stream::BatchHeader::parse(&batch)?.max_timestamp;
    Ok(rules.apply(batch, (time, time), context.now().wall)?)
}
