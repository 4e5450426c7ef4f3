//! One Kafka client cannot exhaust a node: it takes bounded memory, and others are still served.

use std::io::Write;
use std::net::TcpStream;

use anyhow::{Context, ensure};
use rustix::process::{Resource, getrlimit};
use testkit::raw_kafka::{ask, frame, idle_connections};
use testkit::{Cluster, Folder, Node, resident_mib, wait_until};

use crate::support::{PATIENCE, Pair, borrowed, ensure_exactly, scrape};

const MIB: f64 = (1 << 20) as f64;

fn with_node(name: &str, test: impl FnOnce(&Node, u32) -> anyhow::Result<()>) {
    Folder::scenario(name, |folder| {
        let cluster = Cluster::start(folder, 1)?;
        test(&cluster.nodes[0], cluster.nodes[0].pid().context("it does not run")?)
    });
}

/// A stock client writes large records and reads them back.
fn ensure_served(node: &Node, topic: &str, records: usize) -> anyhow::Result<()> {
    let records: Vec<Pair> = (0..records).map(|n| (n.to_string().into_bytes(), vec![b'x'; 900_000])).collect();
    let kcat = node.kcat().with_limit(PATIENCE);
    kcat.produce(topic, borrowed(&records), &[], &[])?;
    ensure_exactly(&kcat.consume(topic)?, &records)
}

/// Waits until some of the greedy connections are closed; the most MiB that the pool held meanwhile.
fn wait_for_evictions(node: &Node, pool: &str) -> anyhow::Result<f64> {
    let mut most = 0.0_f64;
    wait_until(PATIENCE, "connections that stall are closed", || {
        most = most.max(scrape(node)?.value("muster_kafka_memory_bytes", &[("pool", pool)])? / MIB);
        ensure!(node.log().contains("holds memory that other clients wait for"), "none is; {most} MiB");
        Ok(most)
    })
}

fn wait_for_release(node: &Node) -> anyhow::Result<()> {
    wait_until(PATIENCE, "all memory is released", || {
        let held = scrape(node)?.sum("muster_kafka_memory_bytes", &[]);
        ensure!(held == 0.0, "{held} bytes are held");
        Ok(())
    })
}

#[test]
#[ignore = "part of the long suite"]
fn ten_thousand_idle_connections_take_little_memory() {
    with_node("idle-connections", |node, pid| {
        let files = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        let (count, before) = (if files >= 16_384 { 10_000 } else { files as usize / 4 }, resident_mib(pid));
        let connections = idle_connections(node.kafka, count)?;
        let grown = resident_mib(pid).saturating_sub(before);
        eprintln!("{count} connections take {grown} MiB");
        ensure!(grown <= 100, "they take {grown} MiB");
        ensure_served(node, "t", 1)?;
        let open = scrape(node)?.value("muster_kafka_connections", &[])?;
        ensure!(open >= connections.len() as f64, "{open} are open");
        Ok(())
    });
}

#[test]
fn requests_that_never_end_hold_bounded_memory() {
    with_node("endless-requests", |node, _| {
        let stalled = idle_connections(node.kafka, 40)?;
        let head = [&(90_u32 << 20).to_be_bytes()[..], &[0; 100]].concat();
        stalled.iter().try_for_each(|mut stream| stream.write_all(&head))?;
        let most = wait_for_evictions(node, "requests")?;
        ensure!(most <= 256.0, "{most} MiB");
        ensure_served(node, "t", 3)?;
        drop(stalled);
        wait_for_release(node)
    });
}

#[test]
fn responses_that_nobody_reads_hold_bounded_memory() {
    with_node("unread-responses", |node, pid| {
        ensure_served(node, "t", 5)?;
        let numbers = |numbers: &[i32]| numbers.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<u8>>();
        // All of partition 0, twenty times over, and no less will do. Unbounded, the connections together would take 5 GB.
        let partitions = numbers(&[0, 0, 0, i32::MAX]).repeat(20);
        let body = [numbers(&[-1, 0, i32::MAX, i32::MAX]), b"\0\0\0\0\x01\0\x01t".to_vec(), numbers(&[20]), partitions];
        let (deaf, fetches) = (idle_connections(node.kafka, 100)?, frame(1, 4, &body.concat()).repeat(10));
        deaf.iter().try_for_each(|mut stream| stream.write_all(&fetches))?;
        let (most, resident) = (wait_for_evictions(node, "responses")?, resident_mib(pid));
        eprintln!("responses held {most} MiB, and the node {resident} MiB");
        ensure!(most <= 129.0 && resident < 1_024, "responses held {most} MiB, and the node {resident} MiB");
        ensure_served(node, "other", 3)?;
        drop(deaf);
        wait_for_release(node)
    });
}

#[test]
fn naming_a_thing_many_times_does_not_multiply_the_response() {
    with_node("repeated-names", |node, _| {
        node.cli_json(&["topic", "create", "t"])?;
        let stream = TcpStream::connect(node.kafka)?;
        // Metadata, DescribeGroups and DescribeConfigs: key, version, an element, and what follows the elements.
        let requests: [(i16, i16, &[u8], &[u8]); 3] =
            [(3, 1, b"\0\x01t", b""), (15, 0, b"\0\x01g", b""), (32, 1, b"\x02\0\x01t\xff\xff\xff\xff", b"\0")];
        for (key, version, element, end) in requests {
            let body = [&50_000_u32.to_be_bytes()[..], &element.repeat(50_000), end].concat();
            let bytes = ask(&stream, &frame(key, version, &body))?.len();
            ensure!(bytes < 10_000, "request {key} is answered with {bytes} bytes");
        }
        Ok(())
    });
}
