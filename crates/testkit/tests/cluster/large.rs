//! Clusters that are too large for every node to be connected to every other.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Load, LoadPlan, Node, Scrape, Signal, Start, wait_until};

use crate::released::{NEWEST, RELEASE_0_3};
use crate::support::PATIENCE;

const NODES: usize = 12;

#[test]
fn twelve_nodes_join_at_once_and_take_records_without_a_full_mesh() {
    Folder::scenario("large", |folder| {
        let mut cluster = Cluster::prepare(folder, NODES)?;
        cluster.form()?;
        cluster.wait_whole(PATIENCE)?;
        let values = cluster.fill("wide", 4, PATIENCE)?;
        let connections = cluster.sums("muster_peer_connected")?;
        ensure!(
            connections.iter().any(|count| *count < (NODES - 1) as f64),
            "all are connected to all: {connections:?}"
        );
        let loneliest = (0..NODES).min_by_key(|at| connections[*at] as usize).context("no nodes")?;
        answers_for_all_without_dialling(&cluster.nodes[loneliest])?;
        cluster.ensure_holds("wide", &values, PATIENCE)
    });
}

fn answers_for_all_without_dialling(node: &Node) -> anyhow::Result<()> {
    let scrape = |path| Scrape::parse(&node.api().text(path)?.body);
    wait_until(PATIENCE, "all nodes are in the status and in the summary of the metrics", || {
        let members = node.members()?;
        ensure!(members.iter().filter(|it| it["state"] == "ready").count() == NODES, "{members:?}");
        let summary = scrape("/metrics/summary")?;
        let ready = summary.series("muster_ready", &[]).count();
        let silences = summary.series("muster_peer_silence_seconds", &[]).count();
        ensure!((ready, silences) == (NODES, 0), "{ready} nodes, and {silences} silences");
        Ok(())
    })?;
    wait_until(PATIENCE, "the full metrics name each peer, as in the releases", || {
        let labels = [("peer", "1"), ("channel", "control")];
        let series = scrape("/metrics/cluster")?.series("muster_peer_frames_sent_total", &labels).count();
        ensure!(series > 1, "{series} nodes tell of the founder");
        Ok(())
    })?;
    let connections = scrape("/metrics")?.sum("muster_peer_connected", &[]);
    ensure!(connections < (NODES - 1) as f64, "{} has dialled all others", node.name);
    Ok(())
}

#[test]
#[ignore = "part of the long suite, needs an idle machine"]
fn twelve_nodes_keep_their_records_through_a_power_cut() {
    Folder::scenario("large-power", |folder| {
        let mut cluster = Cluster::prepare(folder, NODES)?;
        cluster.form()?;
        cluster.wait_whole(PATIENCE)?;
        let values = cluster.fill("wide", 2 * NODES, PATIENCE)?;
        cluster.cut_power()?;
        cluster.wait_whole(PATIENCE)?;
        cluster.ensure_holds("wide", &values, PATIENCE)
    });
}

#[test]
#[ignore = "part of the long suite, needs an idle machine"]
fn a_node_that_hangs_comes_first_and_holds_no_answer_up() {
    Folder::scenario("large-hang", |folder| {
        let mut cluster = Cluster::prepare(folder, NODES)?;
        cluster.form()?;
        let status = cluster.wait_whole(PATIENCE)?;
        let learners = status["meta"]["learners"].as_array().context("no learners")?;
        let place = |number: usize| cluster.nodes.iter().position(|node| learners[number] == node.name.as_str());
        let (asked, hanging) = place(0).zip(place(learners.len() - 1)).context("no such nodes")?;
        let diagnosis = cluster.nodes[asked].api().get("/v1/doctor")?.ok()?;
        ensure!(diagnosis["errors"] == 0, "{diagnosis}");
        cluster.nodes[hanging].signal(Signal::Stop)?;
        let asked = &cluster.nodes[asked];
        let name = &cluster.nodes[hanging].name;
        wait_until(PATIENCE, "all other nodes answer", || {
            let nodes = asked.members()?;
            ensure!(nodes.iter().filter(|node| node["state"] == "ready").count() == NODES - 1, "{nodes:?}");
            Ok(())
        })?;
        for path in ["/v1/status", "/v1/nodes", "/v1/peers", "/v1/doctor", "/metrics/cluster", "/metrics/summary"] {
            let began = Instant::now();
            ensure!(asked.api().text(path)?.status == 200, "{path} fails");
            ensure!(began.elapsed() < Duration::from_secs(2), "{path} takes {:?}", began.elapsed());
        }
        wait_until(PATIENCE, "status has the reports of all other hosts", || {
            let status = asked.api().get("/v1/status")?.ok()?;
            let measured = status["nodes"].as_array().into_iter().flatten().filter(|node| node["usage"].is_object());
            ensure!(measured.count() == NODES - 1, "{status}");
            Ok(())
        })?;
        let inspect = |name: &str| asked.api().get(&format!("/v1/nodes/{name}"))?.ok();
        let silent = inspect(name)?;
        ensure!(silent["state"] == "unreachable" && silent["meta_role"] == "learner", "{silent}");
        let voter = inspect(status["meta"]["voters"][0].as_str().context("no voters")?)?;
        ensure!(voter["state"] == "ready" && voter["meta_role"] != "learner", "{voter}");
        let text = asked.cli(&["status"])?.text();
        ensure!(text.contains(&format!("nodes: 1 unreachable ({name}), {} ready", NODES - 1)), "{text}");
        let first_row = text.lines().skip_while(|line| !line.starts_with("NODE")).nth(1);
        ensure!(first_row.is_some_and(|row| row.starts_with(name)), "{text}");
        cluster.nodes[hanging].signal(Signal::Continue)?;
        cluster.wait_whole(PATIENCE).map(drop)
    });
}

#[test]
#[ignore = "part of the scale suite, needs an idle machine, needs ../shared/released"]
fn fifteen_nodes_are_upgraded_from_0_3_under_load() {
    Folder::scenario("large-upgrade", |folder| {
        let program = RELEASE_0_3.unpack(folder)?;
        let mut cluster = Cluster::prepare(folder, 5)?;
        cluster.nodes.iter_mut().for_each(|node| node.program = Some(program.clone()));
        cluster.form()?;
        // The release does not stand many joins at once.
        for _ in 5..15 {
            cluster.wait_whole(PATIENCE)?;
            let token = cluster.token(1)?;
            let node = cluster.add()?;
            node.program = Some(program.clone());
            node.start(&Start::Join(token))?;
        }
        cluster.wait_whole(PATIENCE)?;
        let values = cluster.fill("wide", 30, PATIENCE)?;
        let plan = LoadPlan {
            writers: 1,
            writer_pause: Duration::from_millis(200),
            deadline: PATIENCE,
            ..LoadPlan::moderate()
        };
        let load = Load::start(&cluster, LoadPlan { producer_pause: Duration::from_millis(500), ..plan })?;
        for at in 0..cluster.nodes.len() {
            cluster.nodes[at].stop()?;
            cluster.nodes[at].program = None;
            cluster.nodes[at].start(&Start::Up)?;
            cluster.wait_whole(PATIENCE)?;
        }
        wait_until(PATIENCE, "the cluster version has risen", || {
            let status = cluster.wait_whole(PATIENCE)?;
            let versions = status["nodes"].as_array().into_iter().flatten().map(|node| &node["cluster_version"]);
            ensure!(versions.clone().all(|version| *version == json!(NEWEST)), "{:?}", versions.collect::<Vec<_>>());
            Ok(())
        })?;
        wait_until(3 * PATIENCE, "connections that nobody needs are closed", || {
            let connections = cluster.sums("muster_peer_connected")?;
            ensure!(connections.iter().any(|count| *count < 14.0), "{connections:?}");
            Ok(())
        })?;
        let outcome = load.stop()?;
        ensure!(outcome.failures().is_empty(), "{:?}", outcome.failures());
        outcome.verify(&cluster)?;
        cluster.ensure_holds("wide", &values, PATIENCE)
    });
}
