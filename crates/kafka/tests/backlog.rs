//! Consumers that are behind on many partitions.

use std::collections::BTreeSet;
use std::ops::Range;

use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, ProduceResponse};

use crate::common::requests::{fetch, produce};
use crate::common::{Client, Node, batch};

const MIB: usize = 1 << 20;
const PARTITIONS: i32 = 20;
/// The node of these tests keeps so many batches of a partition in memory.
const CACHED_BATCHES: usize = 10;

/// The first partitions of `t` get batches that are no longer in memory.
async fn fill(partitions: i32, batches: usize, bytes: usize) -> (Node, Client) {
    let (node, address) = Node::start().await;
    node.create("t", PARTITIONS.cast_unsigned());
    let mut client = Client::connect(address).await;
    write(&mut client, partitions, batches, bytes).await;
    write(&mut client, partitions, CACHED_BATCHES, 1).await;
    (node, client)
}

async fn write(client: &mut Client, partitions: i32, batches: usize, bytes: usize) {
    for partition in 0..partitions {
        write_to(client, partition, batches, bytes).await;
    }
}

/// Each partition's batches are filled with its own letter.
async fn write_to(client: &mut Client, partition: i32, batches: usize, bytes: usize) {
    let request = produce("t", -1, vec![(partition, batch(&[&letter(partition).to_string().repeat(bytes)]))]);
    for _ in 0..batches {
        let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &request).await;
    }
}

fn letter(partition: i32) -> char {
    char::from(b'a' + partition as u8)
}

/// Has no session, and the limits of the Java client.
fn from_start(min_bytes: usize) -> FetchRequest {
    fetch("t", &Vec::from_iter((0..PARTITIONS).map(|partition| (partition, 0))), 0, min_bytes as i32)
        .with_max_bytes(50 << 20)
}

/// The partitions that return records. Each must be in its place, and have its own.
async fn served(client: &mut Client, request: &FetchRequest) -> Vec<i32> {
    let response: FetchResponse = client.ask(ApiKey::Fetch, 12, request).await;
    let mut served = Vec::new();
    for (partition, data) in (0..).zip(&response.responses[0].partitions) {
        assert_eq!((data.partition_index, data.error_code), (partition, 0));
        if let Some(records) = data.records.as_ref().filter(|records| !records.is_empty()) {
            assert_eq!(char::from(records[records.len() - 2]), letter(partition));
            served.push(partition);
        }
    }
    served
}

/// Repeats the request until each of these partitions has returned records. Returns the most that did so in one response.
async fn serve_all(client: &mut Client, request: &FetchRequest, partitions: Range<i32>) -> usize {
    let (mut waiting, mut most) = (BTreeSet::from_iter(partitions), 0);
    for _ in 0..1_000 {
        let served = served(client, request).await;
        waiting.retain(|partition| !served.contains(partition));
        most = most.max(served.len());
        if waiting.is_empty() {
            return most;
        }
    }
    panic!("{waiting:?} starve");
}

#[tokio::test]
async fn the_node_limits_a_response_and_no_partition_starves() {
    let (_node, mut client) = fill(PARTITIONS, 1, 1_000_000).await;
    let mut request = from_start(1);
    request.topics[0].partitions[0].fetch_offset = 1 + CACHED_BATCHES as i64;
    // This batch comes only when its partition is the first one with records.
    request.topics[0].partitions[1].partition_max_bytes = 1;
    assert_eq!(serve_all(&mut client, &request, 1..PARTITIONS).await, 9);
}

#[tokio::test]
async fn a_partition_that_can_fill_the_response_starves_no_other() {
    let (_node, mut client) = fill(3, 10, 1_000_000).await;
    let mut request = from_start(1);
    request.topics[0].partitions.iter_mut().for_each(|partition| partition.partition_max_bytes = 10 << 20);
    assert_eq!(serve_all(&mut client, &request, 0..3).await, 1);
}

#[tokio::test]
async fn no_partition_gets_only_the_rest_of_a_response() {
    let (_node, mut client) = fill(10, 10, 100_000).await;
    // Nine partitions leave room for four more batches.
    assert_eq!(served(&mut client, &from_start(1)).await.len(), 9);
}

#[tokio::test]
async fn batches_in_memory_do_not_count() {
    let (_node, mut client) = fill(0, 0, 0).await;
    write(&mut client, PARTITIONS, 1, 1_000_000).await;
    assert_eq!(served(&mut client, &from_start(1)).await.len(), PARTITIONS as usize);
}

#[tokio::test]
async fn the_room_for_batches_in_memory_is_not_filled_from_the_disk() {
    const BEHIND: i32 = 12;
    let (_node, mut client) = fill(BEHIND, 1, 1_000_000).await;
    for partition in BEHIND..PARTITIONS {
        write_to(&mut client, partition, 1, 1_000_000).await;
    }
    for _ in 0..10 {
        let served = served(&mut client, &from_start(1)).await;
        let cached = served.iter().filter(|partition| **partition >= BEHIND).count();
        assert_eq!((served.len() - cached, cached), (9, 8));
    }
    serve_all(&mut client, &from_start(1), 0..PARTITIONS).await;
}

#[tokio::test]
async fn the_limits_of_the_client_hold() {
    let (_node, mut client) = fill(PARTITIONS, 1, 1_000_000).await;
    assert_eq!(served(&mut client, &from_start(15 * MIB)).await.len(), 16);
    for _ in 0..5 {
        assert_eq!(served(&mut client, &from_start(1).with_max_bytes(3 << 20)).await, [0, 1, 2]);
    }
}

#[tokio::test]
async fn nothing_is_read_ahead_for_many_partitions() {
    let (node, mut client) = fill(PARTITIONS, 10, 1_000).await;
    let mut request = from_start(1);
    request.topics[0].partitions.iter_mut().for_each(|partition| partition.partition_max_bytes = 2_000);
    for _ in 0..3 {
        assert_eq!(served(&mut client, &request).await.len(), PARTITIONS as usize);
    }
    assert_eq!(*node.log_reads().borrow(), 3 * PARTITIONS as usize);
}
