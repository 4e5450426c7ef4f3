//! A compacted topic keeps the last record of each key, on every replica, and gives back the space of the others.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, Start, wait_until};

use crate::support::{PATIENCE, wait_caught_up, wait_tolerant, wait_voters};

const TOPIC: &str = "table";

/// What the topic comes to.
#[derive(Default)]
struct Table {
    latest: BTreeMap<String, (i64, String)>,
    next_offset: i64,
}

impl Table {
    /// An empty value is a tombstone.
    fn write(&mut self, node: &Node, codec: &str, records: Vec<(String, String)>) -> anyhow::Result<()> {
        let pairs = records.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()));
        let codec = format!("compression.codec={codec}");
        let options = ["-Z", "-X", &codec, "-X", "enable.idempotence=true", "-X", "linger.ms=100"];
        let said = node.kcat().with_limit(PATIENCE).try_produce(TOPIC, pairs, &[], &options)?;
        ensure!(said.delivered(), "{}", said.text());
        for (key, value) in records {
            self.latest.insert(key, (self.next_offset, value));
            self.next_offset += 1;
        }
        self.latest.retain(|_, (_, value)| !value.is_empty());
        Ok(())
    }

    fn offsets(&self) -> Vec<i64> {
        let mut offsets: Vec<i64> = self.latest.values().map(|(offset, _)| *offset).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Fails unless a consumer gets just that.
    fn ensure_read(&self, node: &Node) -> anyhow::Result<()> {
        let kcat = node.kcat().with_limit(PATIENCE);
        let read = kcat.consume_with(TOPIC, &["-o", "beginning", "-e", "-X", "check.crcs=true"])?;
        let offsets = self.offsets();
        ensure!(read.iter().map(|it| &it.offset).eq(&offsets), "{} records, not {}", read.len(), offsets.len());
        for record in read {
            let expected = self.latest.get(std::str::from_utf8(&record.key)?);
            ensure!(expected == Some(&(record.offset, record.text())), "{record:?}");
        }
        // From an offset and from a time whose records are gone.
        for from in ["1", "s@1"] {
            let read = kcat.consume_with(TOPIC, &["-p", "0", "-o", from, "-c", "1", "-e"])?;
            ensure!(read.first().map(|it| it.offset) == Some(offsets[0]), "from {from}: {read:?}");
        }
        let shown = node.cli(&["topic", "consume", TOPIC, "--output", "json"])?.text();
        ensure!(shown.matches("\"offset\"").count() == offsets.len(), "{shown}");
        Ok(())
    }
}

/// Bytes of the files whose names begin so.
fn bytes_of(node: &Node, prefix: &str) -> anyhow::Result<u64> {
    let files = std::fs::read_dir(node.data_dir.join("journal"))?.flatten();
    files.filter(|it| it.file_name().to_string_lossy().starts_with(prefix)).map(|it| Ok(it.metadata()?.len())).sum()
}

fn wait_small(node: &Node) -> anyhow::Result<()> {
    wait_until(PATIENCE, "only the compacted records take space", || {
        let (compacted, others) = (bytes_of(node, "compacted-")?, bytes_of(node, "archive-")?);
        ensure!(compacted > 0 && compacted + others < 100_000, "{} has {compacted} and {others} bytes", node.name);
        Ok(())
    })
}

#[test]
fn a_replica_that_missed_a_tombstone_does_not_keep_the_key() {
    Folder::scenario("compaction", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let config = json!({ "cleanup.policy": "compact", "max.compaction.lag.ms": "1", "delete.retention.ms": "1" });
        let topic = json!({ "name": TOPIC, "replication_factor": 3, "config": config });
        cluster.nodes[0].api().post("/v1/topics", &topic)?.ok()?;
        wait_voters(&cluster.nodes[0], TOPIC, 3)?;
        let mut table = Table::default();
        table.write(&cluster.nodes[0], "none", vec![("deleted".into(), "was here".into())])?;
        wait_caught_up(&cluster, "node3")?;
        cluster.nodes[2].kill()?;

        for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
            let records = (0..3_000).map(|n| (format!("{codec}-{}", n % 20), format!("{n:0500}")));
            table.write(&cluster.nodes[0], codec, records.collect())?;
        }
        table.write(&cluster.nodes[0], "none", vec![("deleted".into(), String::new())])?;
        cluster.nodes[..2].iter().try_for_each(wait_small)?;
        for node in &mut cluster.nodes[..2] {
            node.kill()?;
            node.start(&Start::Up)?;
        }
        wait_until(PATIENCE, "the tombstone is gone too", || table.ensure_read(&cluster.nodes[0]))?;

        cluster.nodes[2].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        wait_caught_up(&cluster, "node3")?;
        cluster.nodes.iter().try_for_each(wait_small)?;

        // What it has shows when it is all that is left.
        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        let survivor = &mut cluster.nodes[2];
        let log = survivor.cli_json(&["log", "inspect", &survivor.data_dir.display().to_string()])?;
        let replica = log["replicas"].as_array().into_iter().flatten().find(|it| it["name"] == "table/0");
        ensure!(log["sound"] == true && replica.context("no replica")?["next_offset"] == table.next_offset, "{log}");
        let recovered = crate::recover::recover(&survivor.data_dir, &["--yes"])?;
        ensure!(recovered.status.success(), "{}", recovered.text());
        survivor.start(&Start::Up)?;
        survivor.wait_ready(PATIENCE)?;
        table.write(survivor, "none", vec![("new".into(), "value".into())])?;
        wait_until(PATIENCE, "the survivor has the table", || table.ensure_read(survivor))
    });
}
