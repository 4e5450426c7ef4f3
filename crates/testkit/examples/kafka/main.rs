//! `make bench WHAT=kafka`: muster beside Apache Kafka and the [`yardstick`] on this machine, in one run, with Kafka's Java client or franz-go, and
//! acks=all. Kafka is measured as it is by default, where an acknowledged record may be in memory only. The program prints a
//! table for `docs/performance.md`, and keeps the brokers' data in `TMPDIR`.
//!
//! With `MUSTER_BASELINE=PATH`, that binary takes Kafka's place, and producers are not idempotent, because 0.1.0 lacks that.
//! With `versus=SETTING,...`, muster with those flags or environment variables takes Kafka's place.

mod bench;
mod client;
mod disk;
mod load;
mod measure;
mod rows;
mod selection;
mod system;
mod table;
mod warm_up;
mod yardstick;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use testkit::{Cluster, Folder, Java, Kafka, Node};

use bench::Bench;
use client::Client;
use disk::Disk;
use rows::RETENTION_CHECK_SECONDS;
use selection::Selection;
use system::{Broker, System};
use yardstick::Yardstick;

/// No trial should have to wait for its consumer group.
const REBALANCE_DELAY: &str = "group.initial.rebalance.delay.ms";

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let first = arguments
        .next()
        .context("kafka JARS [WORD...]: the folder with the jars that `make bench WHAT=kafka` fetches")?;
    if first == yardstick::WORD {
        return yardstick::serve(arguments);
    }
    let selection = Selection::parse(arguments, std::env::var_os("MUSTER_BASELINE").map(PathBuf::from))?;
    let (java, disk) = (Java { jars: first.into() }, Disk::of(&std::env::temp_dir())?);
    let bench = Bench { client: &Client::start(&java)?, disk: &disk, selection: &selection };
    let mut notes = Vec::from_iter(selection.note());
    table::print_head(selection.reference());
    for &nodes in &selection.sizes {
        Folder::scenario("bench", |folder| {
            notes.extend(compare(&bench, &java, folder, nodes)?);
            Ok(())
        });
    }
    println!("\n{}\n{}", table::LEGEND, notes.join("\n"));
    Ok(())
}

/// Starts and measures all systems with this many nodes, and returns the notes for the table.
fn compare(bench: &Bench<'_>, java: &Java, folder: &Folder, nodes: usize) -> anyhow::Result<Vec<String>> {
    let musters = start_musters(bench.selection, folder, nodes)?;
    let yardstick = Yardstick::start(folder.path(), nodes)?;
    let kafka = bench.selection.has_kafka().then(|| start_kafka(java, folder, nodes)).transpose()?;
    let mut systems: Vec<_> = musters.iter().map(|(name, cluster)| System::muster(name, cluster)).collect();
    systems.push(System::yardstick(&yardstick));
    if let Some(kafka) = &kafka {
        systems.push(System::kafka("Kafka", Broker::Kafka, kafka));
        systems.extend(bench.selection.synced.then(|| System::kafka("Kafka, synced", Broker::SyncedKafka, kafka)));
    }
    bench.measure_all(&systems)
}

fn start_musters<'a>(
    selection: &'a Selection,
    folder: &Folder,
    nodes: usize,
) -> anyhow::Result<Vec<(&'a str, Cluster)>> {
    let start = |number: usize, change: &dyn Fn(&mut Node)| {
        let mut cluster = Cluster::prepare(folder, nodes)?;
        for node in &mut cluster.nodes {
            node.data_dir.add_extension(number.to_string());
            change(node);
        }
        cluster.form()?;
        cluster.wait_ready(Duration::from_secs(60))?;
        anyhow::Ok(cluster)
    };
    let mut clusters = vec![("muster", Cluster::start(folder, nodes)?)];
    for setting in &selection.versus {
        clusters.push((setting, start(clusters.len(), &|node| apply(setting, node))?));
    }
    for (_, cluster) in &clusters {
        cluster.nodes[0].cli_json(&["cluster", "configure", "--config", &format!("{REBALANCE_DELAY}=0")])?;
    }
    if selection.baseline.is_some() {
        clusters.push(("baseline", start(clusters.len(), &|node| node.program.clone_from(&selection.baseline))?));
    }
    Ok(clusters)
}

/// Gives a node flags and environment variables, which commas separate.
fn apply(settings: &str, node: &mut Node) {
    for setting in settings.split(',') {
        match setting.split_once('=').filter(|_| !setting.starts_with('-')) {
            Some((name, value)) => node.environment.push((name.into(), value.into())),
            None => node.arguments.push(setting.to_owned()),
        }
    }
}

fn start_kafka(java: &Java, folder: &Folder, nodes: usize) -> anyhow::Result<Kafka> {
    let settings = [
        ("log.retention.check.interval.ms", (RETENTION_CHECK_SECONDS * 1_000).to_string()),
        // Kafka must remove files before the disk counts as quiet, or it would remove them during the next trial.
        ("log.segment.delete.delay.ms", "100".to_owned()),
        (REBALANCE_DELAY, "0".to_owned()),
        ("offsets.topic.replication.factor", nodes.to_string()),
        ("log.initial.task.delay.ms", "100".to_owned()),
    ];
    Kafka::start(java, folder, nodes, &settings)
}
