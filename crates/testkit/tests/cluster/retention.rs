//! Records that a topic does not keep are deleted, and leave the disk.

use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, Record, Start, run, wait_until};

use crate::log_space::{MIB, log_bytes, wait_idle};
use crate::support::{PATIENCE, Pair, borrowed, wait_caught_up, wait_tolerant, wait_voters};

const RECORD_BYTES: usize = 900_000;

/// Large ones, which differ.
fn records(count: usize) -> Vec<Pair> {
    (0..count).map(|n| (b"key".to_vec(), format!("{n} {}", "x".repeat(RECORD_BYTES)).into_bytes())).collect()
}

/// What a consumer gets that begins with the oldest record.
fn read(node: &Node, topic: &str) -> anyhow::Result<Vec<Record>> {
    node.kcat().with_limit(PATIENCE).consume(topic)
}

/// Fails unless they are the last ones of `written`, and at least `min` of them.
fn ensure_last(read: &[Record], written: &[Pair], min: usize) -> anyhow::Result<()> {
    let first = written.len().checked_sub(read.len()).context("more was read than written")?;
    ensure!(read.len() >= min, "{} of at least {min} are there", read.len());
    for (at, record) in read.iter().enumerate() {
        let (offset, text) = (first + at, &written[first + at].1);
        ensure!(record.offset == i64::try_from(offset)? && record.text().as_bytes() == text, "{offset} is another one");
    }
    Ok(())
}

/// The entry behind the newest checkpoint of a partition, which is named after group and index.
fn log_begins(node: &Node) -> anyhow::Result<u64> {
    let names = std::fs::read_dir(node.data_dir.join("journal"))?.flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let index = |name: String| {
        let (group, index) = name.strip_prefix("checkpoint-")?.split_once('-')?;
        index.parse::<u64>().ok().filter(|_| group != "0")
    };
    Ok(names.filter_map(index).max().unwrap_or_default() + 1)
}

#[test]
#[ignore = "part of the long suite"]
fn records_beyond_the_bounds_of_their_topic_leave_the_disk() {
    Folder::scenario("retention", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let bounds = ["--config", "retention.bytes=20000000", "--config", "segment.bytes=8000000"];
        node.cli_json(&[&["topic", "create", "sized"], &bounds[..]].concat())?;
        node.cli_json(&["topic", "create", "aged", "--config", "retention.ms=3000"])?;
        node.kcat().produce("aged", [(&b"key"[..], &b"first"[..]), (&b"key"[..], &b"second"[..])], &[], &[])?;
        // More than the log holds before it is archived.
        let written = records(400);
        node.kcat().with_limit(PATIENCE).produce("sized", borrowed(&written), &[], &[])?;
        ensure!(log_bytes(node)? > 200 * MIB, "the records are not there");
        wait_idle(node)?;

        let bounds = |node: &Node| {
            wait_until(PATIENCE, "both topics keep to their bounds", || {
                let (sized, aged) = (read(node, "sized")?, read(node, "aged")?);
                // Up to one segment more, which ends with a whole read of the log.
                ensure!(
                    sized.len() <= (20 + 8 + 5) * 1_000_000 / RECORD_BYTES && aged.is_empty(),
                    "{} and {} records",
                    sized.len(),
                    aged.len()
                );
                ensure_last(&sized, &written, 20_000_000 / RECORD_BYTES)
            })
        };
        bounds(node)?;
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        bounds(node)?;
        node.kcat().produce("aged", [(&b"key"[..], &b"third"[..])], &[], &[])?;
        let third = read(node, "aged")?;
        ensure!(third.len() == 1 && third[0].offset == 2 && third[0].text() == "third", "{third:?}");
        Ok(())
    });
}

/// With the client for Python that `scripts/setup --tests` installs: sets the retention of a topic, and shows what it is then.
const SET_RETENTION: &str = r#"
import sys
from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient
broker, retention = sys.argv[1:]
admin = KafkaAdminClient(bootstrap_servers=broker)
topic = lambda configs: [ConfigResource(ConfigResourceType.TOPIC, "kept", configs)]
admin.alter_configs(topic({"retention.ms": retention}))
for response in admin.describe_configs(topic({"retention.ms": None})):
    for error, _, _, name, configs in response.resources:
        print(error, name, *configs[0][:2])
"#;

/// As topics are that come from an older release.
#[test]
fn a_topic_that_keeps_everything_gets_a_retention() {
    Folder::scenario("retention-changed", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let topic = json!({ "name": "kept", "replication_factor": 3, "config": { "retention.ms": "-1" } });
        cluster.nodes[0].api().post("/v1/topics", &topic)?.ok()?;
        wait_voters(&cluster.nodes[0], "kept", 3)?;
        let produce =
            |node: &Node, value: &str| node.kcat().produce("kept", [(&b"key"[..], value.as_bytes())], &[], &[]);
        let wait_empty = |node: &Node| {
            wait_until(PATIENCE, "the records are deleted", || {
                let kept = read(node, "kept")?;
                ensure!(kept.is_empty(), "{kept:?}");
                Ok(())
            })
        };
        produce(&cluster.nodes[0], "first")?;
        let broker = cluster.nodes[0].kafka.to_string();
        let said = run("/usr/bin/python3", &["-c", SET_RETENTION, &broker, "1000"], Stdio::null(), PATIENCE)?;
        ensure!(said.status.success() && said.text().contains("0 kept retention.ms 1000"), "{}", said.text());
        cluster.nodes.iter().try_for_each(wait_empty)?;

        // Whoever leads from now on, and after restarts, goes by it too.
        for node in &mut cluster.nodes {
            node.kill()?;
            node.start(&Start::Up)?;
        }
        cluster.wait_ready(PATIENCE)?;
        produce(&cluster.nodes[1], "second")?;
        wait_empty(&cluster.nodes[1])?;
        cluster.nodes[2].cli_json(&["topic", "configure", "kept", "--config", "retention.ms=default"])?;
        produce(&cluster.nodes[1], "third")?;
        let described = cluster.nodes[1].cli_json(&["topic", "describe", "kept"])?;
        let expected = json!({ "name": "retention.ms", "value": "604800000", "source": "default" });
        ensure!(described["settings"][0] == expected, "{described}");
        let third = read(&cluster.nodes[1], "kept")?;
        ensure!(third.len() == 1 && third[0].offset == 2, "{third:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_replica_that_missed_deleted_records_goes_on_with_those_that_are_kept() {
    Folder::scenario("retention-behind", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let topic = json!({ "name": "sized", "replication_factor": 3, "config": { "retention.bytes": "5000000" } });
        cluster.nodes[0].api().post("/v1/topics", &topic)?.ok()?;
        wait_voters(&cluster.nodes[0], "sized", 3)?;
        cluster.nodes[2].stop()?;
        // More than a segment: in the first one, which releases before this one could read, nothing is taken out of a log.
        let written = records(100);
        cluster.nodes[0].kcat().with_limit(PATIENCE).produce("sized", borrowed(&written), &[], &[])?;
        wait_until(PATIENCE, "old records are deleted", || {
            let kept = read(&cluster.nodes[0], "sized")?.len();
            ensure!(kept <= 10, "{kept} are there");
            Ok(())
        })?;
        wait_until(PATIENCE, "they have left the logs", || {
            for node in &cluster.nodes[..2] {
                let begins = log_begins(node)?;
                ensure!(begins > 40, "that of {} begins with entry {begins}", node.name);
            }
            Ok(())
        })?;

        cluster.nodes[2].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        let name = cluster.nodes[2].name.clone();
        wait_caught_up(&cluster, &name)?;
        // With one of the others dead it is needed for each record, and with both drained it leads.
        cluster.nodes[0].cli_json(&["node", "drain", "node1"])?;
        cluster.nodes[0].cli_json(&["node", "drain", "node2"])?;
        wait_until(PATIENCE, "it leads", || {
            let partitions = cluster.kcat().partitions("sized")?;
            let leader = partitions.get(&0).context("no partition")?.0;
            ensure!(leader == cluster.nodes[2].id()?, "{leader} leads");
            Ok(())
        })?;
        ensure_last(&read(&cluster.nodes[2], "sized")?, &written, 5)?;

        // It never had what was deleted before, and its log is sound.
        cluster.nodes[2].stop()?;
        let data_dir = cluster.nodes[2].data_dir.display().to_string();
        let log = cluster.nodes[0].cli_json(&["log", "inspect", &data_dir])?;
        let replicas = log["replicas"].as_array().context("no replicas")?;
        let replica = replicas.iter().find(|it| it["name"] == "sized/0").context("the partition is not there")?;
        let (first, next) = (replica["first_index"].as_u64(), &replica["next_offset"]);
        ensure!(log["sound"] == true && first > Some(10) && *next == written.len(), "{log}");
        Ok(())
    });
}
