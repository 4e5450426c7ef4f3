//! The memory of one node whose 1,000 partitions get small batches at full speed, and are then read by consumers that are behind.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Node, peak_mib, reset_peak_memory, run};

use crate::figures::Figures;
use crate::look::{PATIENCE, in_folder, wait_home};
use crate::options::Options;

const TOPIC: &str = "busy";
const PARTITIONS: usize = 1_000;
/// In this time the log reaches its full length, and the archiver works beside the producers.
const SECONDS: usize = 45;
const CONSUMERS: usize = 8;
const CONSUMED_RECORDS: usize = 500_000;
const RESIDENT_MIB_MAX: f64 = 256.0;
const LONG: Duration = Duration::from_secs(300);

pub fn memory(_: &Options, figures: &mut Figures) {
    in_folder("soak-busy", figures, |folder, figures| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let pid = node.pid().context("the node does not run")?;
        node.api().post("/v1/topics", &json!({ "name": TOPIC, "partitions": PARTITIONS }))?.ok()?;
        wait_home(&node.kcat(), TOPIC, PATIENCE)?;

        figures.number("busy: written and read along", &[flow(node)?], " MB/s", None);
        figures.number("busy: most resident memory", &[peak_mib(pid)? as f64], " MiB", Some(RESIDENT_MIB_MAX));

        reset_peak_memory(pid)?;
        std::thread::scope(|scope| {
            let consumers = [(); CONSUMERS].map(|()| scope.spawn(|| consume(node)));
            consumers.into_iter().try_for_each(|consumer| consumer.join().ok().context("a client panicked")?)
        })?;
        let what = format!("busy: the same while {CONSUMERS} consumers catch up");
        figures.number(&what, &[peak_mib(pid)? as f64], " MiB", Some(RESIDENT_MIB_MAX));
        Ok(())
    });
}

/// Returns MB per second. The program fails unless its group has read each record once.
fn flow(node: &Node) -> anyhow::Result<f64> {
    let program = testkit::target_directory()?.join("stock-clients/flow");
    ensure!(program.exists(), "{} is missing: `make test WHAT=soak` builds it", program.display());
    let flags = format!("-broker={} -topic={TOPIC} -partitions={PARTITIONS} -seconds={SECONDS}", node.kafka);
    let finished = run(&program, &Vec::from_iter(flags.split(' ')), Stdio::null(), LONG)?;
    let rate = String::from_utf8_lossy(&finished.stdout).split(' ').next().and_then(|rate| rate.parse().ok());
    rate.with_context(|| finished.text())
}

/// Reads from the beginning with librdkafka's defaults, which ask for 50 MiB at a time.
fn consume(node: &Node) -> anyhow::Result<()> {
    let flags = format!("-C -b {} -t {TOPIC} -o beginning -c {CONSUMED_RECORDS} -f . -q", node.kafka);
    let finished = run("kcat", &Vec::from_iter(flags.split(' ')), Stdio::null(), LONG)?;
    let (records, errors) = (finished.stdout.len(), String::from_utf8_lossy(&finished.stderr));
    ensure!(records == CONSUMED_RECORDS, "a consumer has read {records} records: {errors}");
    Ok(())
}
