//! Consumers that are behind on many partitions.

use std::collections::BTreeSet;

use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, ProduceResponse};

use crate::common::requests::{fetch, produce};
use crate::common::{Client, Node, batch};

const MIB: usize = 1 << 20;
const PARTITIONS: i32 = 20;

/// Each partition of `t` gets batches that are filled with its own letter.
async fn fill(batches: usize, bytes: usize) -> (Node, Client) {
    let (node, address) = Node::start().await;
    node.create("t", PARTITIONS.cast_unsigned());
    let mut client = Client::connect(address).await;
    for partition in 0..PARTITIONS {
        let request = produce("t", -1, vec![(partition, batch(&[&letter(partition).to_string().repeat(bytes)]))]);
        for _ in 0..batches {
            let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &request).await;
        }
    }
    (node, client)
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

#[tokio::test]
async fn the_node_limits_a_response_and_no_partition_starves() {
    let (_node, mut client) = fill(1, 1_000_000).await;
    let mut request = from_start(1);
    request.topics[0].partitions[0].fetch_offset = 1;
    // This batch comes only because its partition is the first one with records.
    request.topics[0].partitions[1].partition_max_bytes = 1;
    let mut waiting = BTreeSet::from_iter(1..PARTITIONS);
    for round in 0.. {
        let served = served(&mut client, &request).await;
        // The previous response may still count.
        assert!(served[0] == 1 && (3..=5).contains(&served.len()), "{served:?}");
        waiting.retain(|partition| !served.contains(partition));
        if waiting.is_empty() {
            break;
        }
        assert!(round < 300, "{waiting:?} starve");
    }
}

#[tokio::test]
async fn the_limits_of_the_client_hold() {
    let (_node, mut client) = fill(1, 1_000_000).await;
    assert_eq!(served(&mut client, &from_start(15 * MIB)).await.len(), 16);
    for _ in 0..5 {
        assert_eq!(served(&mut client, &from_start(1).with_max_bytes(3 << 20)).await, [0, 1, 2]);
    }
}

#[tokio::test]
async fn nothing_is_read_ahead_for_many_partitions() {
    // The last ten batches of a partition are in memory.
    let (node, mut client) = fill(20, 1_000).await;
    let mut request = from_start(1);
    request.topics[0].partitions.iter_mut().for_each(|partition| partition.partition_max_bytes = 2_000);
    for _ in 0..3 {
        assert_eq!(served(&mut client, &request).await.len(), PARTITIONS as usize);
    }
    assert_eq!(*node.log_reads().borrow(), 3 * PARTITIONS as usize);
}
