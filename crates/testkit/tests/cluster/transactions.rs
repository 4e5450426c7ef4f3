//! Transactions: records are copied from topic to topic, each exactly once, while nodes are killed.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::ensure;
use testkit::{Cluster, Folder, Process, Start, wait_until};

use crate::support::{PATIENCE, wait_tolerant, wait_voters};

const PARTITIONS: usize = 3;
const RECORDS: usize = 600;
/// Reads, writes and commits in transactions, see there.
pub const COPIER: &str = include_str!("transactions.py");

/// How often each value can be read by a consumer of committed records, which kcat is by default.
fn committed(cluster: &Cluster, topic: &str) -> anyhow::Result<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    for record in cluster.kcat().with_limit(PATIENCE).consume(topic)? {
        *counts.entry(record.text()).or_default() += 1;
    }
    Ok(counts)
}

#[test]
fn records_are_copied_exactly_once_while_nodes_die() {
    Folder::scenario("transactions", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        for topic in ["source", "target"] {
            cluster.nodes[0].cli_json(&["topic", "create", topic, "--partitions", &PARTITIONS.to_string()])?;
            wait_voters(&cluster.nodes[0], topic, 3)?;
        }
        let values: Vec<String> = (0..RECORDS).map(|n| format!("value {n}")).collect();
        let records = values.iter().map(|value| (value.as_bytes(), value.as_bytes()));
        cluster.kcat().with_limit(PATIENCE).produce("source", records, &[], &[])?;

        let brokers: Vec<String> = cluster.nodes.iter().map(|node| node.kafka.to_string()).collect();
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", COPIER, &brokers.join(","), "source", "target"]);
        let mut copier = Process::start(&mut command, "copier", folder.path())?;
        for victim in [0, 1] {
            let before = committed(&cluster, "target")?.len();
            cluster.nodes[victim].kill()?;
            wait_until(PATIENCE, "copying goes on without a node", || {
                copier.ensure_running()?;
                let now = committed(&cluster, "target")?.len();
                ensure!(now > before || now == RECORDS, "{now} of {RECORDS} are there\n{}", copier.output());
                Ok(())
            })?;
            cluster.nodes[victim].start(&Start::Up)?;
            cluster.nodes[victim].wait_ready(PATIENCE)?;
        }
        wait_until(PATIENCE, "all records are copied", || {
            copier.ensure_running()?;
            let counts = committed(&cluster, "target")?;
            ensure!(counts.values().all(|count| *count == 1), "some were copied twice: {counts:?}");
            ensure!(counts.len() == RECORDS, "{} of {RECORDS} are there\n{}", counts.len(), copier.output());
            Ok(())
        })?;
        // What was aborted is there for those who want to see everything.
        let everything = ["-o", "beginning", "-e", "-X", "isolation.level=read_uncommitted"];
        let all = cluster.kcat().with_limit(PATIENCE).consume_with("target", &everything)?.len();
        ensure!(all > RECORDS, "nothing was aborted: {all} records");
        Ok(())
    });
}
