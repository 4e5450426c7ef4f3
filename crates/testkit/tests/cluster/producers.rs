//! Idempotent producers, which Java's and Python's are by default: whatever happens, each record is there once, in order.

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Kcat, Start, Trickle, wait_until};

use crate::support::{PATIENCE, wait_tolerant, wait_voters};

const TOPIC: &str = "once";

#[test]
fn idempotent_writes_survive_the_death_of_leaders() {
    Folder::scenario("idempotent", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].api().post("/v1/topics", &json!({ "name": TOPIC, "replication_factor": 3 }))?.ok()?;
        wait_voters(&cluster.nodes[0], TOPIC, 3)?;
        let ids: Vec<i64> = cluster.nodes.iter().map(testkit::Node::id).collect::<anyhow::Result<_>>()?;
        let settings = ["enable.idempotence=true", "message.timeout.ms=60000"];
        let mut trickle = Trickle::start_with(&cluster.kcat(), TOPIC, 0, "record", &settings)?;
        for _ in 0..2 {
            let leader = leader(&cluster.kcat())?;
            let killed = ids.iter().position(|id| *id == leader).with_context(|| format!("who is {leader}?"))?;
            cluster.nodes[killed].kill()?;
            let survivors = cluster.kcat();
            wait_until(PATIENCE, "another node leads", || {
                let now = self::leader(&survivors)?;
                ensure!(now >= 0 && now != leader, "it is {now}");
                Ok(())
            })?;
            let before = last_offset(&survivors)?;
            wait_until(PATIENCE, "more records are written", || {
                let running = trickle.ensure_running();
                let now = last_offset(&survivors)?;
                ensure!(now > before || running.is_err(), "the last one is at {now}");
                Ok(running)
            })??;
            cluster.nodes[killed].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
            wait_tolerant(&cluster.nodes[killed])?;
        }
        let expected: Vec<String> = trickle.stop()?.values().collect();
        let read: Vec<String> = cluster.kcat().consume(TOPIC)?.iter().map(testkit::Record::text).collect();
        let odd = read.iter().zip(&expected).position(|(read, written)| read != written);
        let shown = odd.map(|at| (at, &read[at][..20], &expected[at][..20]));
        ensure!(
            read.len() == expected.len(),
            "{} written, {} read; the first to differ: {shown:?}",
            expected.len(),
            read.len()
        );
        ensure!(shown.is_none(), "the first to differ: {shown:?}");
        Ok(())
    });
}

fn leader(kcat: &Kcat) -> anyhow::Result<i64> {
    let partitions = kcat.partitions(TOPIC)?;
    partitions.get(&0).map(|(leader, _)| *leader).context("the topic has no partition 0")
}

fn last_offset(kcat: &Kcat) -> anyhow::Result<i64> {
    // Not to the end, which moves on with every record.
    let last = kcat.consume_with(TOPIC, &["-o", "-1", "-c", "1"])?;
    last.last().map(|record| record.offset).context("the topic is empty")
}

/// Kafka refuses such names, and tools rely on it. It must not matter how a topic is created.
#[test]
fn names_that_differ_only_in_dots_and_underscores_collide() {
    Folder::scenario("names", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        node.kcat().produce("bills.paid", [(&b"k"[..], &b"v"[..])], &[], &[])?;
        let said = node.cli(&["topic", "create", "bills_paid"])?;
        ensure!(!said.status.success() && said.text().contains("'bills.paid'"), "{}", said.text());
        let answer = node.api().post("/v1/topics", &json!({ "name": "bills_paid" }))?;
        ensure!(answer.status == 400, "{answer:?}");
        let said =
            node.kcat().try_produce("bills_paid", [(&b"k"[..], &b"v"[..])], &[], &["-X", "message.timeout.ms=5000"])?;
        ensure!(!said.delivered(), "{}", said.text());
        let topics = node.cli_json(&["topic", "list"])?;
        ensure!(!topics.to_string().contains("bills_paid"), "{topics}");
        Ok(())
    });
}
