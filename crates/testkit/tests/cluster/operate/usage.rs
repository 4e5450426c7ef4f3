//! Sizes, the forecast for a disk, and the history.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Folder, Node, Shell, SmallDisk, Start, wait_until};

const LIMIT: Duration = Duration::from_secs(90);
const FILL: &str = "muster topic create big; head -c 500000 /dev/urandom >value; for _ in 1 2 3 4; do muster topic produce big - <value; done";

fn sampling(folder: &Folder, size: usize) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(folder, size)?;
    for node in &mut cluster.nodes {
        node.arguments.push("--history-interval=1s".into());
    }
    cluster.form()?;
    cluster.wait_ready(LIMIT)?;
    Ok(cluster)
}

fn named<'a>(list: &'a Value, name: &str) -> anyhow::Result<&'a Value> {
    list.as_array()
        .and_then(|rows| rows.iter().find(|row| row["name"] == name))
        .with_context(|| format!("no {name} in {list}"))
}

#[test]
fn sizes_agree_everywhere_and_follow_rights() {
    Folder::scenario("sizes", |folder| {
        let cluster = sampling(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = Shell::new(folder, node);
        shell.run(&format!("{FILL}; muster volume create data --size 64M"))?;
        let topic = node.cli_json(&["topic", "describe", "big"])?;
        let size = &topic["size_bytes"];
        ensure!(matches!(size.as_u64(), Some(2_000_000..2_001_000)) && topic["records_kept"] == 4, "{topic}");
        ensure!(topic["partitions"][0]["size_bytes"] == *size);
        ensure!(named(&node.cli_json(&["topic", "list"])?["topics"], "big")?["size_bytes"] == *size);
        let disk = &node.cli_json(&["node", "inspect", "node1"])?["disk"];
        ensure!(named(disk, "big")?["bytes"] == *size);
        let used = &node.cli_json(&["volume", "list"])?["volumes"][0]["used_bytes"];
        ensure!(
            matches!(used.as_u64(), Some(1..32_000_000)) && named(disk, "data")?["bytes"] == *used,
            "{used} {disk}"
        );
        let metrics = node.api().text("/metrics")?.body;
        ensure!(metrics.contains(&format!("muster_topic_bytes{{topic=\"big\"}} {size}")), "{metrics}");

        shell.soon_says("muster topic consume muster.history", "memory_used_bytes")?;
        shell.fails("muster topic produce muster.history x", "only muster")?;
        shell.run("muster access enable")?;
        let token = node.cli_json(&["api-token", "create", "t", "--role", "viewer:data"])?;
        let seen = shell.run(&format!("MUSTER_TOKEN={} muster node inspect node1", token["token"]))?;
        ensure!(seen.contains("volume data") && !seen.contains("big"), "{seen}");
        shell.run("muster topic configure big --config retention.ms=1ms")?;
        shell.soon_says("muster topic describe big --json", r#""size_bytes": 0"#)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn history_outlives_its_node_and_allows_a_restore() {
    Folder::scenario("history", |folder| {
        let mut cluster = sampling(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[1]);
        shell.run(FILL)?;
        shell.soon_says("muster topic consume muster.history --format 'node {key}'", "node 1")?;
        shell.soon_says("muster status", "survives the loss of 1 node")?;
        shell.run("muster backup create --store $PWD/store")?;
        cluster.nodes[0].kill()?;
        for period in ["hour", "day", "week"] {
            shell.soon_says(&format!("muster node history node1 --period {period}"), "Z  node1 ")?;
        }
        shell.says("muster node history --total", "Z  all ")?;

        let mut fresh = Node::new("fresh", folder.path())?;
        fresh.arguments.push("--history-interval=1s".into());
        fresh.start(&Start::Up)?;
        let shell = Shell::new(folder, &fresh);
        shell.soon_says("muster topic list", "muster.history")?;
        shell.says(
            "muster backup restore latest --store $PWD/store; muster topic describe big --json",
            r#""records_kept": 4"#,
        )?;
        shell.run("muster topic delete muster.history")?;
        shell.soon_says("muster topic consume muster.history", "uptime_ms")
    });
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn a_filling_disk_says_what_fills_it_and_when() {
    Folder::scenario("forecast", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("node1"), 1_024)?;
        let cluster = sampling(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(FILL)?;
        disk.resize_until_used(90)?;
        let mut growing = std::fs::File::create(disk.path().join("growing"))?;
        wait_until(3 * LIMIT, "there is a forecast", || {
            growing.write_all(&[1; 1_024])?;
            shell.says("muster status", "and will be full in about")
        })?;
        shell.says("muster status", "topic big (1.9 MiB)")?;
        shell.run("muster access enable")?;
        let token = cluster.nodes[0].cli_json(&["api-token", "create", "t", "--role", "viewer:other"])?;
        let seen = shell.run(&format!("MUSTER_TOKEN={} muster status", token["token"]))?;
        ensure!(seen.contains("% full") && !seen.contains("big"), "{seen}");
        Ok(())
    });
}
