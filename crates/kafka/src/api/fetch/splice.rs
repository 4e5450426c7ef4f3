//! Encodes a fetch response without joining or copying its batches.
//!
//! The library wants a partition's records as one byte string, and copies that. So it encodes the response without records,
//! and the batches are spliced in. They are the last field of a partition, before its tagged fields, and a partition with
//! records has none of those.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::protocol::Encodable;

use crate::dispatch::EncodeError;
use crate::parts::Parts;

/// Since when lengths are varints, and structures end with their tagged fields.
const FLEXIBLE_SINCE: i16 = 12;

/// Each partition of `response` that has any records gets the next of `batches` in their place.
pub(super) fn encode(
    mut response: FetchResponse,
    batches: Vec<Vec<Bytes>>,
    version: i16,
    out: &mut Parts,
) -> Result<(), EncodeError> {
    let mut has_records = Vec::new();
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        has_records.push(partition.records.as_mut().is_some_and(|records| !std::mem::take(records).is_empty()));
    }
    if has_records.iter().filter(|has| **has).count() != batches.len() {
        return Err(EncodeError::RecordsMismatch);
    }
    if batches.is_empty() {
        return response.encode(&mut out.own, version).map_err(EncodeError::codec);
    }
    let mut plain = BytesMut::with_capacity(size(&response, version)?);
    response.encode(&mut plain, version).map_err(EncodeError::codec)?;
    let ends = records_ends(response, version)?.into_iter().zip(has_records).filter(|(_, has)| *has);
    let (flexible, mut done) = (version >= FLEXIBLE_SINCE, 0);
    for ((end, _), batches) in ends.zip(batches) {
        let length = i32::try_from(batches.iter().map(Bytes::len).sum::<usize>())?;
        if flexible {
            out.own.put_slice(&plain[done..end - 1]);
            put_varint(&mut out.own, length.unsigned_abs() + 1);
        } else {
            out.own.put_slice(&plain[done..end - 4]);
            out.own.put_i32(length);
        }
        batches.into_iter().for_each(|batch| out.put_batch(batch));
        done = end;
    }
    out.own.put_slice(&plain[done..]);
    Ok(())
}

/// Where the records of each partition end in the encoded response, if the partition has no tagged fields.
fn records_ends(mut response: FetchResponse, version: i16) -> Result<Vec<usize>, EncodeError> {
    let no_tags = usize::from(version >= FLEXIBLE_SINCE);
    // The response's only tagged field.
    response.node_endpoints.clear();
    let (mut ends, mut topic_end) = (Vec::new(), size(&response, version)? - no_tags);
    for topic in response.responses.iter().rev() {
        let mut partition_end = topic_end - no_tags;
        for partition in topic.partitions.iter().rev() {
            ends.push(partition_end - no_tags);
            partition_end -= size(partition, version)?;
        }
        topic_end -= size(topic, version)?;
    }
    ends.reverse();
    Ok(ends)
}

fn size(part: &impl Encodable, version: i16) -> Result<usize, EncodeError> {
    part.compute_size(version).map_err(EncodeError::codec)
}

fn put_varint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    };
    use kafka_protocol::messages::{BrokerId, TopicName};
    use kafka_protocol::protocol::Message;

    use super::*;

    /// The sizes of the batches of each partition of each topic, around the steps of a varint.
    const TOPICS: [&[&[usize]]; 4] =
        [&[&[126], &[], &[100, 27]], &[], &[&[], &[5_000, 61, 11_322], &[16_382]], &[&[1 << 20, 1 << 20], &[]]];

    fn batches(sizes: &[usize]) -> Vec<Bytes> {
        sizes.iter().map(|size| (0..*size).map(|at| (at + size) as u8).collect()).collect()
    }

    fn response(version: i16, records: impl Fn(Vec<Bytes>) -> Bytes) -> FetchResponse {
        let partition = |sizes: &&[usize]| {
            let data = PartitionData::default().with_records(Some(records(batches(sizes))));
            if sizes.is_empty() && version >= FLEXIBLE_SINCE {
                return data.with_current_leader(LeaderIdAndEpoch::default().with_leader_id(BrokerId(2)));
            }
            data.with_aborted_transactions(Some(vec![AbortedTransaction::default(); sizes.len()]))
        };
        let topic = |partitions: &[&[usize]]| {
            let topic = FetchableTopicResponse::default().with_topic(TopicName("orders".into()));
            topic.with_partitions(partitions.iter().map(partition).collect())
        };
        let endpoints = vec![NodeEndpoint::default().with_host("second".into()); usize::from(version >= 16)];
        FetchResponse::default().with_responses(TOPICS.map(topic).to_vec()).with_node_endpoints(endpoints)
    }

    #[test]
    fn every_version_is_encoded_as_the_library_does() {
        for version in FetchResponse::VERSIONS.min..=FetchResponse::VERSIONS.max {
            let mut expected = BytesMut::from(&b"before"[..]);
            response(version, |all| all.concat().into()).encode(&mut expected, version).unwrap();
            let all = TOPICS.concat().into_iter().filter(|sizes| !sizes.is_empty()).map(batches).collect();
            let mut out = Parts::default();
            out.own.put_slice(b"before");
            encode(response(version, |all| all.first().cloned().unwrap_or_default()), all, version, &mut out).unwrap();
            let encoded: Vec<u8> = out.slices().iter().flat_map(|slice| slice.to_vec()).collect();
            assert!(encoded == expected, "version {version}");
            assert!(out.own.len() < 2_000, "large batches are not copied");
        }
    }

    #[test]
    fn records_are_never_given_to_another_partition() {
        let response = response(FLEXIBLE_SINCE, |all| all.concat().into());
        assert!(encode(response, vec![batches(&[126])], FLEXIBLE_SINCE, &mut Parts::default()).is_err());
    }
}
