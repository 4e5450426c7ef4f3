//! Replication goes over TCP where it can, and over QUIC where it cannot.

use std::net::TcpListener;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Cuts, Folder, Node, rerun_in_own_network, wait_until};

use crate::support::{PATIENCE, scrape, wait_tolerant};

/// Waits until `muster node peers` shows these paths from `from`; returns that node's view.
pub fn wait_paths(from: &Node, paths: &[(&Node, &str)]) -> anyhow::Result<Value> {
    // On a busy machine a node gives up on TCP now and then, for up to half a minute.
    wait_until(3 * PATIENCE, &format!("{} replicates as expected", from.name), || {
        let peers = from.cli_json(&["node", "peers"])?;
        let mut views = peers["nodes"].as_array().into_iter().flatten();
        let view = views.find(|view| view["node"] == json!(from.name)).context("it is not listed")?;
        ensure!(paths.iter().all(|(to, path)| view["replication"][&to.name] == *path), "{view}");
        Ok(view.clone())
    })
}

/// Writes keys through `node` until it has sent more bulk data than by now, over TCP or over QUIC.
fn wait_sent(node: &Node, over_tcp: bool) -> anyhow::Result<()> {
    let sent = || {
        let counts = scrape(node)?;
        let tcp = counts.sum("muster_peer_tcp_bytes_sent_total", &[]);
        anyhow::Ok(if over_tcp {
            tcp
        } else {
            counts.sum("muster_peer_bytes_sent_total", &[("channel", "bulk")]) - tcp
        })
    };
    let before = sent()?;
    wait_until(PATIENCE, "bulk data is sent", || {
        node.api().put("/v1/kv/path", &json!({ "value": "any" }))?.ok()?;
        ensure!(sent()? > before, "still {before} bytes");
        Ok(())
    })
}

#[test]
fn quic_takes_over_while_tcp_is_dropped() -> anyhow::Result<()> {
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario("tcp-dropped", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let [one, two, three] = [0, 1, 2].map(|at| &cluster.nodes[at]);
        wait_tolerant(one)?;
        wait_paths(one, &[(two, "tcp"), (three, "tcp")])?;
        wait_sent(one, true)?;

        let cuts = Cuts::none()?;
        [two, three].into_iter().try_for_each(|other| cuts.tcp_one_way(one, other))?;
        let view = wait_paths(one, &[(two, "quic"), (three, "quic")])?;
        ensure!(view["without_tcp"][&two.name].as_str().is_some_and(|why| why.contains("TCP")), "{view}");
        // Its receipts are dropped too.
        wait_paths(two, &[(one, "quic")])?;
        wait_sent(one, false)?;
        wait_until(3 * PATIENCE, "the doctor names the blocked port", || {
            let told = one.cli(&["doctor"])?.text();
            ensure!(told.contains("goes over UDP") && told.contains(&format!("let TCP to {}", two.peer)), "{told}");
            Ok(())
        })?;

        cuts.heal()?;
        wait_paths(one, &[(two, "tcp"), (three, "tcp")])?;
        wait_sent(one, true)
    });
    Ok(())
}

#[test]
fn nodes_without_tcp_take_part_over_quic() {
    Folder::scenario("tcp-off", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes[1].arguments = vec!["--peer-tcp".into(), "false".into()];
        let _taken = TcpListener::bind(cluster.nodes[2].peer)?;
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let [usual, off, portless] = [0, 1, 2].map(|at| &cluster.nodes[at]);
        wait_tolerant(usual)?;
        wait_paths(usual, &[(off, "quic"), (portless, "quic")])?;
        wait_paths(portless, &[(usual, "tcp"), (off, "quic")])?;
        let view = wait_paths(off, &[(usual, "quic"), (portless, "quic")])?;
        ensure!(view["without_tcp"][&usual.name] == "peer_tcp is off", "{view}");
        ensure!(testkit::tcp_is_closed(off.peer), "it listens on TCP");
        ensure!(portless.log().contains("cannot listen for other nodes on TCP"), "{}", portless.log());
        Ok(())
    });
}
