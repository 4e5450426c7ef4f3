//! Clusters of many nodes. These look through one node, because asking every node about every other would be the main load.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::{Cluster, Record, Scrape, Start, wait_until};

/// Records for each partition. Their keys decide where they go.
const RECORDS_PER_PARTITION: usize = 10;

impl Cluster {
    /// Waits until the first running node sees every running node ready, and a leader for every partition. Returns that status.
    ///
    /// # Errors
    /// If that does not come about, with what was seen instead.
    pub fn wait_whole(&mut self, limit: Duration) -> anyhow::Result<Value> {
        // Each status makes all nodes work, so they are asked one by one first.
        self.nodes.iter_mut().filter(|node| node.pid().is_some()).try_for_each(|node| node.wait_ready(limit))?;
        let first = self.running().next().context("no node runs")?;
        let count = self.running().count();
        wait_until(limit, &format!("{count} nodes are ready, and all partitions have leaders"), || {
            whole(first.api().get("/v1/status")?.ok()?, count)
        })
    }

    /// Kills all nodes, and starts them again at once.
    ///
    /// # Errors
    /// If a process cannot be ended or started.
    pub fn cut_power(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.signal(crate::Signal::Kill))?;
        self.nodes.iter_mut().try_for_each(|node| node.kill())?;
        self.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))
    }

    /// Creates a topic, and writes records to it through the last node. Returns their values, which are all confirmed.
    ///
    /// # Errors
    /// If the cluster refuses the topic or a record.
    pub fn fill(&self, topic: &str, partitions: usize, limit: Duration) -> anyhow::Result<BTreeSet<String>> {
        let last = self.running().last().context("no node runs")?;
        last.api()
            .post("/v1/topics", &json!({ "name": topic, "partitions": partitions, "replication_factor": 3 }))?
            .ok()?;
        let values: BTreeSet<String> =
            (0..partitions * RECORDS_PER_PARTITION).map(|number| number.to_string()).collect();
        let records = values.iter().map(|value| (value.as_bytes(), value.as_bytes()));
        last.kcat().with_limit(limit).produce(topic, records, &[], &["-X", "enable.idempotence=true"])?;
        Ok(values)
    }

    /// Reads a topic through the last node.
    ///
    /// # Errors
    /// Unless it has each of `values` once, and nothing else.
    pub fn ensure_holds(&self, topic: &str, values: &BTreeSet<String>, limit: Duration) -> anyhow::Result<()> {
        let last = self.running().last().context("no node runs")?;
        let mut read: Vec<String> = last.kcat().with_limit(limit).consume(topic)?.iter().map(Record::text).collect();
        read.sort();
        ensure!(read.iter().eq(values), "{topic} has {} records instead of {}, or others", read.len(), values.len());
        Ok(())
    }

    /// The sum of a metric on each running node.
    ///
    /// # Errors
    /// If a node does not answer.
    pub fn sums(&self, metric: &str) -> anyhow::Result<Vec<f64>> {
        // Parsing all families of a hundred nodes would take a minute.
        let sum = |text: String| {
            let family: String = text.split_inclusive('\n').filter(|line| line.contains(metric)).collect();
            Ok(Scrape::parse(&family)?.sum(metric, &[]))
        };
        self.running().map(|node| sum(node.api().text("/metrics")?.body)).collect()
    }
}

fn whole(status: Value, count: usize) -> anyhow::Result<Value> {
    let rows = |name: &str| status[name].as_array().into_iter().flatten();
    let ready = rows("nodes").filter(|node| node["state"] == "ready").count();
    let other = rows("nodes").find(|node| node["state"] != "ready").map(|node| (&node["name"], &node["reason"]));
    ensure!(ready == count, "{ready} nodes are ready, but not {other:?}");
    let leaders = rows("topics").flat_map(|topic| topic["leaders"].as_array().into_iter().flatten());
    let leaderless = leaders.filter(|leader| leader.is_null()).count();
    ensure!(leaderless == 0, "{leaderless} partitions have no leader");
    Ok(status)
}
