//! ListOffsets (key 2): the first, the last, and the offset at a time.

use std::sync::Arc;

use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use stream::{Isolation, ListQuery};

use crate::api::fetch::isolation;
use crate::call::Call;
use crate::errors;
use crate::offset_lookup::{FoundOffset, OffsetLookupError, find_offset};
use crate::topics::{TopicRef, View};

pub(crate) async fn answer(call: Arc<Call>, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let view = call.view(false);
    let isolation = isolation(request.isolation_level);
    let topics = request.topics.into_iter().map(|topic| {
        let (call, view, name) = (&call, &view, topic.name);
        async move {
            let reference = TopicRef::Name(name.0.clone());
            let one = |partition| lookup(call, view, &reference, partition, isolation);
            let partitions = join_all(topic.partitions.iter().map(one)).await;
            ListOffsetsTopicResponse::default().with_name(name).with_partitions(partitions)
        }
    });
    let topics = join_all(topics).await;
    ListOffsetsResponse::default().with_topics(topics)
}

/// Since when the answer has room for a leader epoch.
const LEADER_EPOCHS_SINCE: i16 = 4;
/// The first offset on the leader's disk, and the last one in the store (KIP-1005).
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

async fn lookup(
    call: &Call,
    view: &View,
    topic: &TopicRef,
    partition: &ListOffsetsPartition,
    isolation: Isolation,
) -> ListOffsetsPartitionResponse {
    let (error_code, found) = match find(call, view, topic, partition, isolation).await {
        Ok(found) => (0, found),
        Err(error) => (error.code(), FoundOffset::NONE),
    };
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(partition.partition_index)
        .with_error_code(error_code)
        .with_timestamp(found.timestamp)
        .with_offset(found.offset);
    if call.version >= LEADER_EPOCHS_SINCE { response.with_leader_epoch(found.leader_epoch) } else { response }
}

async fn find(
    call: &Call,
    view: &View,
    topic: &TopicRef,
    partition: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<FoundOffset, ResponseError> {
    let group = view.partition(topic, partition.partition_index)?;
    let query = match (partition.timestamp, call.version) {
        (-1, _) => ListQuery::Latest,
        (-2, _) => ListQuery::Earliest,
        (-3, 7..) => ListQuery::MaxTimestamp,
        (EARLIEST_LOCAL, 8..) | (LATEST_TIERED, 9..) => ListQuery::Earliest,
        (0.., _) => ListQuery::Timestamp(partition.timestamp),
        _ => return Err(ResponseError::UnsupportedVersion),
    };
    let client_epoch = Some(partition.current_leader_epoch).filter(|epoch| *epoch >= 0);
    let found = find_offset(&*call.broker, group, query, client_epoch).await;
    let found = found.map_err(|failed| match failed {
        OffsetLookupError::NotLeader => ResponseError::NotLeaderOrFollower,
        OffsetLookupError::FencedEpoch => ResponseError::FencedLeaderEpoch,
        OffsetLookupError::UnknownEpoch => ResponseError::UnknownLeaderEpoch,
        OffsetLookupError::Failed(code) => errors::read(code),
    })?;
    let tiered = call.broker.reader(group).and_then(|reader| {
        let reader = reader.read();
        Some((reader.local_start_offset(), *reader.tier()?.pieces.last()?))
    });
    match (partition.timestamp, tiered) {
        (EARLIEST_LOCAL, Some((offset, _))) => return Ok(FoundOffset { offset, ..FoundOffset::NONE }),
        (LATEST_TIERED, Some((_, last))) => {
            return Ok(FoundOffset { offset: last.next - 1, timestamp: -1, leader_epoch: last.last_epoch });
        }
        (LATEST_TIERED, None) => return Ok(FoundOffset::NONE),
        _ => {}
    }
    // Who reads only committed records gets none from here on.
    let stable = call.broker.reader(group).map(|reader| reader.read().last_stable_offset());
    Ok(match stable.filter(|stable| isolation == Isolation::ReadCommitted && found.offset >= *stable) {
        Some(stable) if query == ListQuery::Latest => FoundOffset { offset: stable, ..found },
        Some(_) if query != ListQuery::Earliest => FoundOffset::NONE,
        _ => found,
    })
}
