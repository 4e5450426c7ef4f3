//! OffsetForLeaderEpoch (key 23; KIP-320): where the records of a leader epoch end.
//!
//! Consumers ask after each change of leader, to see whether what they have read is still in the log. Every batch carries its
//! leader epoch, and epochs never decrease along the log, so a binary search finds the end without an index.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use stream::{BatchHeader, Isolation};

use super::fetch::carry_out;
use crate::call::Call;
use crate::topics::TopicRef;

pub(crate) async fn answer(call: Arc<Call>, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let mut topics = Vec::new();
    for topic in request.topics {
        let (name, mut partitions) = (TopicRef::Name(topic.topic.0.clone()), Vec::new());
        for asked in &topic.partitions {
            let response = EpochEndOffset::default().with_partition(asked.partition);
            partitions.push(match end_offset(&call, &name, asked).await {
                Ok(Some(end)) => response.with_leader_epoch(asked.leader_epoch).with_end_offset(end),
                Ok(None) => response,
                // Records were deleted during the search: the client has to ask again.
                Err(ResponseError::OffsetOutOfRange) => {
                    response.with_error_code(ResponseError::NotLeaderOrFollower.code())
                }
                Err(error) => response.with_error_code(error.code()),
            });
        }
        topics.push(OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions));
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}

/// The first offset of a later epoch, or the high watermark. `None`: there has been no such epoch.
async fn end_offset(
    call: &Call,
    topic: &TopicRef,
    asked: &OffsetForLeaderPartition,
) -> Result<Option<i64>, ResponseError> {
    let group = call.view(false).partition(topic, asked.partition)?;
    let reader = call.broker.reader(group).ok_or(ResponseError::NotLeaderOrFollower)?;
    let (epoch, mut low, mut high) = {
        let reader = reader.read();
        (reader.leader_epoch(), reader.log_start_offset(), reader.high_watermark())
    };
    let epoch = epoch.ok_or(ResponseError::NotLeaderOrFollower)?;
    match asked.current_leader_epoch {
        known if known > epoch => return Err(ResponseError::UnknownLeaderEpoch),
        known if (0..epoch).contains(&known) => return Err(ResponseError::FencedLeaderEpoch),
        _ if !(0..=epoch).contains(&asked.leader_epoch) => return Ok(None),
        _ => {}
    }
    // A link gives the copied batches epochs of this cluster. An epoch of its source ends where the copy does.
    let metadata = call.broker.metadata();
    if metadata.partitions.get(&group).is_some_and(|it| asked.leader_epoch.unsigned_abs() < it.epoch_base) {
        let copied_below = reader.read().promoted_at().or(metadata.is_linked(group).then_some(high));
        if copied_below.is_some() {
            return Ok(copied_below);
        }
    }
    // Consumers of recent records must not need the store.
    let local_start = reader.read().local_start_offset();
    let uploaded = reader
        .read()
        .tier()
        .and_then(|tier| Some(tier.pieces.iter().rfind(|it| it.last_epoch <= asked.leader_epoch)?.next));
    low = uploaded.map_or(low, |next| next.clamp(low, high));
    // The end is usually recent, so the search begins with short steps back, which stay in memory.
    let (mut end, mut step) = (high, 1_i64);
    while low < high {
        let probe = (high - step).max(low.midpoint(high)).max(if high > local_start { local_start } else { low });
        step = step.saturating_mul(4);
        let plan = reader.read().plan_fetch(Isolation::ReadUncommitted, probe, 1, Some(epoch), true);
        let batches = carry_out(call, group, &reader, plan).await?;
        let header = batches.first().map(|batch| BatchHeader::read(batch)).transpose();
        match header.map_err(|_| ResponseError::CorruptMessage)? {
            Some(header) if header.leader_epoch <= asked.leader_epoch => low = header.last_offset().max(probe) + 1,
            Some(header) => (end, high) = (header.base_offset, header.base_offset.min(probe)),
            None => high = probe,
        }
    }
    Ok(Some(end))
}
