//! Version 0 of ListOffsets. Kafka 4 and the protocol library have dropped it, and muster does not advertise it. Burrow up to
//! 1.9.3 sends it without asking, and shows a cluster without groups if it gets no answer.
//!
//! It asks for a list of offsets for each partition. muster returns at most one: the one that version 1 returns.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use crate::dispatch::{Context, Outcome};

/// `None` if the request is malformed. Its number of elements has been checked by [`crate::shape`].
pub(crate) fn decode(body: &mut Bytes) -> Option<ListOffsetsRequest> {
    let mut request = ListOffsetsRequest::default().with_replica_id(body.try_get_i32().ok()?.into());
    for _ in 0..body.try_get_i32().ok()? {
        let length = usize::try_from(body.try_get_i16().ok()?).ok().filter(|length| *length <= body.len())?;
        let mut topic = ListOffsetsTopic::default().with_name(StrBytes::from_utf8(body.split_to(length)).ok()?.into());
        for _ in 0..body.try_get_i32().ok()? {
            let partition = ListOffsetsPartition::default().with_partition_index(body.try_get_i32().ok()?);
            topic.partitions.push(partition.with_timestamp(body.try_get_i64().ok()?));
            let _offsets_max = body.try_get_i32().ok()?;
        }
        request.topics.push(topic);
    }
    Some(request)
}

pub(crate) async fn answer(call: Arc<Call>, context: Context, request: ListOffsetsRequest) -> Outcome {
    let response = super::list_offsets::answer(call, request).await;
    Outcome::Answer(context.answer_by::<ListOffsetsResponse>(move |out| {
        encode(&response, &mut out.own);
        Ok(())
    }))
}

/// All lengths fit, because they are those of the request.
fn encode(response: &ListOffsetsResponse, out: &mut impl BufMut) {
    out.put_u32(response.topics.len() as u32);
    for topic in &response.topics {
        out.put_u16(topic.name.len() as u16);
        out.put_slice(topic.name.as_bytes());
        out.put_u32(topic.partitions.len() as u32);
        for partition in &topic.partitions {
            out.put_i32(partition.partition_index);
            out.put_i16(partition.error_code);
            let is_found = partition.offset >= 0;
            out.put_u32(is_found.into());
            if is_found {
                out.put_i64(partition.offset);
            }
        }
    }
}
