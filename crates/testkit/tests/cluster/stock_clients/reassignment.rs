//! Partitions are moved with `kafka-reassign-partitions.sh`, and watched with Kafka's other tools.

use std::time::Instant;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Start, wait_until};

use super::LIMIT;
use super::client::java;
use crate::support::{Pair, borrowed, ensure_exactly, numbered, wait_tolerant};

const TOPIC: &str = "moving";
const REASSIGN: &str = "reassign.ReassignPartitionsCommand";
/// Bytes per second.
const RATE: usize = 1_000_000;
const BYTES: usize = 10 * RATE;

/// Runs a tool, whose output must have all of `expected`.
fn tool(cluster: &Cluster, name: &str, arguments: &str, expected: &[&str]) -> anyhow::Result<String> {
    let output = java()?.tool(name, cluster.nodes[0].kafka, &arguments.split(' ').collect::<Vec<_>>())?;
    ensure!(expected.iter().all(|part| output.contains(part)), "{name} {arguments}: no {expected:?} in:\n{output}");
    Ok(output)
}

fn ensure_on(cluster: &Cluster, nodes: &[i64]) -> anyhow::Result<()> {
    let found = cluster.kcat().partitions(TOPIC)?;
    ensure!(found.get(&0).is_some_and(|(leader, replicas)| *leader == nodes[0] && replicas == nodes), "{found:?}");
    Ok(())
}

fn produce(cluster: &Cluster, records: &[Pair]) -> anyhow::Result<()> {
    cluster.kcat().with_limit(LIMIT).produce(TOPIC, borrowed(records), &[], &["-X", "enable.idempotence=true"])
}

/// Of the replica on broker 3.
fn size(cluster: &Cluster) -> anyhow::Result<usize> {
    let output = tool(cluster, "LogDirsCommand", "--describe --broker-list 3 --topic-list moving", &[])?;
    let described: Value = serde_json::from_str(output.lines().last().unwrap_or_default())?;
    Ok(described["brokers"][0]["logDirs"][0]["partitions"][0]["size"].as_u64().context(output)?.try_into()?)
}

/// Writes the plan to move the partition to `broker`, and returns the flag that names the file.
fn write_plan(folder: &Folder, broker: i64) -> anyhow::Result<String> {
    let file = folder.path().join("plan.json");
    let partition = json!({ "topic": TOPIC, "partition": 0, "replicas": [broker] });
    std::fs::write(&file, json!({ "version": 1, "partitions": [partition] }).to_string())?;
    Ok(format!("--reassignment-json-file {}", file.display()))
}

#[test]
#[ignore = "part of the interop suite"]
fn a_throttle_holds_a_move_until_it_is_raised() {
    Folder::scenario("reassign-short", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        tool(&cluster, "TopicCommand", "--create --topic moving --replica-assignment 1", &[])?;
        // This is more than the one message that is sent on credit.
        let mut written = numbered("old", 0..30);
        written.iter_mut().for_each(|(_, value)| value.resize(100_000, b'.'));
        produce(&cluster, &written)?;

        let plan_flag = write_plan(folder, 2)?;
        tool(&cluster, REASSIGN, &format!("{plan_flag} --execute --throttle 1"), &["Successfully started"])?;
        tool(&cluster, REASSIGN, "--list", &["moving-0: replicas: 2,1. adding: 2. removing: 1."])?;
        tool(&cluster, REASSIGN, &format!("{plan_flag} --execute --additional --throttle {BYTES}"), &[])?;
        wait_until(LIMIT, "the move ends", || ensure_on(&cluster, &[2]))?;
        ensure_exactly(&cluster.kcat().consume(TOPIC)?, &written)
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn a_throttled_move_survives_a_kill_and_loses_nothing() {
    Folder::scenario("reassign-tool", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        tool(&cluster, "TopicCommand", "--create --topic moving --replica-assignment 1", &[])?;
        let mut written = numbered("old", 0..1_000);
        written.iter_mut().for_each(|(_, value)| value.resize(BYTES / 1_000, b'.'));
        produce(&cluster, &written)?;

        let plan_flag = write_plan(folder, 3)?;
        let plan = |action: &str| format!("{plan_flag} {action}");
        // At this rate it does not end, however slow the test is.
        tool(&cluster, REASSIGN, &plan("--execute --throttle 1"), &["Successfully started"])?;
        tool(&cluster, REASSIGN, "--list", &["moving-0: replicas: 3,1. adding: 3. removing: 1."])?;
        tool(&cluster, REASSIGN, &plan("--cancel --preserve-throttles"), &["Successfully cancelled"])?;
        wait_until(LIMIT, "the move is undone", || ensure_on(&cluster, &[1]))?;

        let began = Instant::now();
        tool(&cluster, REASSIGN, &plan(&format!("--execute --throttle {RATE}")), &["Successfully started"])?;
        wait_until(LIMIT, "records arrive", || {
            ensure!(size(&cluster)? > 0, "the new replica is empty");
            Ok(())
        })?;
        // The only complete replica.
        cluster.nodes[0].kill()?;
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(LIMIT)?;
        while let Err(seen) = ensure_on(&cluster, &[3]) {
            ensure!(began.elapsed() < LIMIT, "the move does not end: {seen}");
            let more = numbered("new", written.len()..written.len() + 10);
            produce(&cluster, &more)?;
            written.extend(more);
        }
        // Each of the two processes sends one message of 1 MiB on credit.
        let took = began.elapsed();
        println!("{BYTES} bytes at {RATE} per second took {took:?}");
        ensure!(took.as_secs() as usize >= BYTES / RATE - 3, "the move took only {took:?}");
        tool(&cluster, REASSIGN, &plan("--verify"), &["moving-0 is completed", "Clearing topic-level"])?;
        ensure!((BYTES..BYTES + RATE).contains(&size(&cluster)?), "the replica has another size than its records");
        ensure_exactly(&cluster.kcat().consume(TOPIC)?, &written)?;

        cluster.nodes[0].cli_json(&["topic", "reassign", TOPIC, "--partition", "0", "--to", "2", "--to", "3"])?;
        wait_until(LIMIT, "the preferred replica leads", || {
            tool(&cluster, "LeaderElectionCommand", "--election-type preferred --topic moving --partition 0", &[])?;
            ensure_on(&cluster, &[2, 3])
        })?;
        tool(&cluster, "MetadataQuorumCommand", "describe --replication", &["Leader", "Follower"])?;
        tool(&cluster, "FeatureCommand", "describe", &["FinalizedVersionLevel: 4.1-IV1"]).map(drop)
    });
}
