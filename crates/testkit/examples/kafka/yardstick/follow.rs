//! Fetches of several partitions. Their consumer reads along, so each batch stays in memory until it has been fetched.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::{BufMut, Bytes};
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::Encodable;

use super::frames::{LENGTH_BYTES, Request, send, set_length};
use super::topic::Topic;

/// Answers with the partitions that have new batches.
pub fn fetch(topic: &Topic, request: &Request, fetch: &FetchRequest, socket: &TcpStream) -> anyhow::Result<()> {
    let named = &fetch.topics[0];
    let deadline = Instant::now() + Duration::from_millis(fetch.max_wait_ms.try_into()?);
    let partitions = loop {
        let seen = *topic.rounds.lock();
        let partitions = news(topic, named, request.version, fetch.max_bytes.try_into()?)?;
        if !partitions.is_empty() || Instant::now() >= deadline {
            break partitions;
        }
        topic.round_ended.wait_while_until(&mut topic.rounds.lock(), |rounds| *rounds == seen, deadline);
    };
    // Up to version 11, a response without partitions ends with their number.
    let empty = FetchableTopicResponse::default().with_topic(named.topic.clone());
    let mut head = Vec::new();
    request.answer(&FetchResponse::default().with_responses(vec![empty]), &mut head)?;
    let head_bytes = head.len() - LENGTH_BYTES;
    set_length(&mut head[head_bytes..], partitions.len());
    set_length(&mut head, head_bytes + partitions.iter().flatten().map(Bytes::len).sum::<usize>());
    send(socket, std::iter::once(&head[..]).chain(partitions.iter().flatten().map(|part| &part[..])))
}

/// Returns the encoded parts of each partition that has new batches.
fn news(topic: &Topic, named: &FetchTopic, version: i16, mut room: usize) -> anyhow::Result<Vec<Vec<Bytes>>> {
    let mut partitions = Vec::new();
    for wanted in &named.partitions {
        let mut partition = topic.partition(wanted.partition)?.lock();
        if partition.high_watermark() <= wanted.fetch_offset || room == 0 {
            continue;
        }
        partition.release_below(wanted.fetch_offset);
        let batches = partition.in_memory(wanted.fetch_offset, wanted.partition_max_bytes.try_into()?);
        let mut parts = batches.context("the consumer has not begun at the end")?;
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        room = room.saturating_sub(bytes);
        let mut head = Vec::new();
        let data = PartitionData::default()
            .with_partition_index(wanted.partition)
            .with_high_watermark(partition.high_watermark());
        data.encode(&mut head, version)?;
        head.truncate(head.len() - LENGTH_BYTES);
        head.put_u32(bytes.try_into()?);
        parts.insert(0, head.into());
        partitions.push(parts);
    }
    Ok(partitions)
}
