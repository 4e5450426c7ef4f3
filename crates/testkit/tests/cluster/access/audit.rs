//! The audit trail.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Process, run, wait_until};

use super::{create_user, enable, with_password};
use crate::stock_clients::client::python;

const LIMIT: Duration = Duration::from_secs(90);
const TOPIC: &str = "muster.audit";

fn entries(node: &Node, filters: &str) -> anyhow::Result<Vec<Value>> {
    let shown = node.cli(&["audit", "-o", "json"].into_iter().chain(filters.split_whitespace()).collect::<Vec<_>>())?;
    ensure!(shown.status.success(), "{}", shown.text());
    Ok(serde_json::Deserializer::from_slice(&shown.stdout).into_iter().collect::<Result<_, _>>()?)
}

/// Waits until the entries that match stand for exactly so many requests.
fn wait_count(node: &Node, filters: &str, count: u64) -> anyhow::Result<Vec<Value>> {
    wait_until(LIMIT, filters, || {
        let found = entries(node, filters)?;
        let sum: u64 = found.iter().filter_map(|entry| entry["count"].as_u64()).sum();
        ensure!(sum == count, "{sum} instead of {count} in:\n{}", node.cli(&["audit"])?.text());
        Ok(found)
    })
}

fn fails(node: &Node, command: &str, reason: &str) -> anyhow::Result<()> {
    let finished = node.cli(&command.split(' ').collect::<Vec<_>>())?;
    ensure!(!finished.status.success() && finished.text().contains(reason), "{command}: {}", finished.text());
    Ok(())
}

#[test]
fn changes_and_refusals_of_every_interface_are_recorded() {
    Folder::scenario("audit", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        fails(node, "audit", "access enable")?;
        let (admin, password) = (enable(node)?, create_user(node, "ann", &["operator:shop-"])?);
        let ann = with_password(node, "ann", &password);
        for name in ["shop-a", "shop-a", "payroll", "pay\u{1b}[2J"] {
            ann.post("/v1/topics", &json!({ "name": name }))?;
        }
        ann.put("/v1/kv/shop-key", &json!({ "value": "hidden-value" }))?.ok()?;
        ann.get("/v1/kv/shop-key")?.ok()?;
        for subject in ["shop-s", "payroll-s"] {
            let schema = json!({ "schema": r#"{"type": "string", "doc": "hidden-schema"}"# });
            ann.post(&format!("/schema-registry/subjects/{subject}/versions"), &schema)?;
        }
        with_password(node, "ann", "hidden-guess").get("/v1/topics")?;
        let url = format!("http://{}/v1/topics", node.api);
        run("curl", &["-s", "--noproxy", "*", "-H", "host: rebound.example", &url], Stdio::null(), LIMIT)?;
        ensure!(ann.get("/v1/audit")?.status == 403);
        kafka_admin(folder, node, ["ann", &password], &["create:shop-k", "create:payroll-k"])?;
        for (filters, interface) in [
            ("--who local --action access.enable", "rest"),
            ("--who local --action user.create --object operator:shop-", "rest"),
            ("--who ann --object shop-a --outcome ok --from 127.0.0.1", "rest"),
            ("--who ann --object shop-a --outcome failed", "rest"),
            ("--who ann --action topic. --object payroll --outcome refused", "rest"),
            ("--who ann --object shop-key --since 1h", "rest"),
            ("--action GET --outcome refused", "rest"),
            ("--action topic.list --outcome refused", "rest"),
            ("--who ann --object shop-s --outcome ok --from 127.0.0.1", "schema-registry"),
            ("--who ann --object payroll-s --outcome refused", "schema-registry"),
            ("--who ann --action CreateTopics --object shop-k --outcome ok --from 127.0.0.1", "kafka"),
            ("--who ann --object payroll-k --outcome refused", "kafka"),
        ] {
            let entry = &wait_count(node, filters, 1)?[0];
            ensure!(entry["interface"] == interface && entry["node"] == *node.name, "{entry}");
        }
        ensure!(entries(node, "--until 1h")?.is_empty() && entries(node, "--tail 3")?.len() == 3);
        fails(node, "audit --since soon", "soon")?;
        let all = node.cli(&["topic", "consume", TOPIC])?.text() + &node.cli(&["audit"])?.text();
        ensure!(["hidden-", "\u{1b}", &password, &admin].iter().all(|it| !all.contains(it)), "{all}");

        fails(node, "topic create muster.beam.shop", "is kept for")?;
        fails(node, "topic produce muster.audit forged", "kept for the audit trail")?;
        fails(node, "topic delete muster.audit", "cannot be deleted")?;
        let attempts =
            ["write", "delete", "truncate", "expire", "compact", "grow"].map(|verb| format!("{verb}:{TOPIC}"));
        let outcomes = kafka_admin(folder, node, ["admin", &admin], &attempts.each_ref().map(String::as_str))?;
        ensure!(outcomes.lines().filter(|line| line.starts_with("refused")).count() == attempts.len(), "{outcomes}");
        wait_count(node, "--action access.enable", 1).map(drop)
    });
}

fn kafka_admin(folder: &Folder, node: &Node, login: [&str; 2], requests: &[&str]) -> anyhow::Result<String> {
    let mut command = python("change_topics.py")?;
    command.arg(node.kafka.to_string()).args(login).args(requests);
    let finished = Process::start(&mut command, login[0], folder.path())?.wait(LIMIT)?;
    ensure!(finished.status.success(), "{}", finished.text());
    Ok(finished.text())
}

#[test]
#[ignore = "part of the long suite"]
fn entries_outlast_a_lost_leader_a_flood_and_a_stop() {
    const FLOOD: u64 = 500;
    Folder::scenario("audit-faults", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        enable(&cluster.nodes[0])?;
        let leader = wait_until(LIMIT, "the changes have three voters and a leader", || {
            let topic = cluster.nodes[0].cli_json(&["topic", "describe", TOPIC])?;
            let partition = &topic["partitions"][0];
            ensure!(partition["voters"].as_array().is_some_and(|voters| voters.len() == 3), "{topic}");
            cluster.nodes.iter().position(|node| partition["leader"] == *node.name).context("no leader")
        })?;
        cluster.nodes.rotate_left(leader);
        let [leader, writer, reader] = &mut cluster.nodes[..] else { unreachable!("there are three") };
        let follower = reader.cli_start("follower", &["audit", "--follow", "--action", "user.create"])?;
        let followed = |count| {
            wait_until(LIMIT, "--follow shows each change once", || {
                ensure!(follower.output().lines().count() == count, "{}{}", follower.output(), follower.log());
                Ok(())
            })
        };
        create_user(writer, "first", &[])?;
        followed(1)?;
        for number in 0..10 {
            // Whatever its outcome, a call has one entry.
            writer.cli(&["user", "create", &format!("user-{number}")])?;
            if number == 3 {
                leader.kill()?;
            }
        }
        followed(11)?;

        leader.start(&testkit::Start::Up)?;
        leader.wait_ready(LIMIT)?;
        let (stranger, began) = (writer.api(), Instant::now());
        for number in 0..FLOOD {
            ensure!(stranger.delete(&format!("/v1/topics/t{number}"))?.status == 401);
        }
        // In each window of 10 s: 100 entries, and one that counts the rest.
        let budget = 101 * (began.elapsed().as_secs() as usize / 10 + 1);
        create_user(writer, "last", &[])?;
        writer.stop()?;
        let refusals = wait_count(reader, "--outcome refused --since 1h", FLOOD)?;
        ensure!(refusals.len() <= budget, "{} entries", refusals.len());
        ensure!(!writer.log().contains("topic.delete"), "the flood reached the log");
        followed(12)
    });
}
