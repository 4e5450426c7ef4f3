//! Muster's own nodes fail.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Node, Signal, Start, wait_until};

use super::super::nodes::Nodes;
use super::{attach, comes_to_say, contains, json, records, says, start_shop, start_trace, wait_event};
use crate::support::{PATIENCE, scrape, wait_tolerant};

#[test]
fn another_node_takes_over_from_a_killed_holder() {
    Folder::scenario("beam-takeover", |folder| {
        let (nodes, mut cluster) = (start_shop(folder, &["--size", "2"])?, Cluster::start(folder, 3)?);
        says(&cluster.nodes[0], &attach("shop", &nodes), &[])?;
        wait_tolerant(&cluster.nodes[0])?;
        wait_event(&cluster.nodes[0], "beam.node_found", "a@")?;
        // The next holder has to know b without the node that muster was given.
        nodes.control("cluster kill a")?;
        wait_event(&cluster.nodes[0], "beam.node_lost", "a@")?;

        let (first, other) = holder_and_other(&cluster)?;
        cluster.nodes[first].kill()?;
        says(&cluster.nodes[other], "beam status", &["1 of 2 nodes up"])?;
        wait_event(&cluster.nodes[other], "beam.moved", &format!("{} does not answer", cluster.nodes[first].name))?;
        wait_for_samples(&cluster.nodes[other])?;
        cluster.nodes[first].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;

        // A holder that was only paused lets go when it wakes up.
        let (second, other) = holder_and_other(&cluster)?;
        cluster.nodes[second].signal(Signal::Stop)?;
        says(&cluster.nodes[other], "beam inspect cart --node b", &["on b@127.0.0.1"])?;
        cluster.nodes[second].signal(Signal::Continue)?;
        wait_until(PATIENCE, "one node is connected and has the metrics", || {
            let hidden = says(&cluster.nodes[second], "beam call erlang:nodes hidden --node b", &[])?;
            let up = cluster.nodes.iter().map(|node| Ok(scrape(node)?.sum("muster_beam_node_up", &[])));
            ensure!(hidden.matches("muster-shop").count() == 1 && up.sum::<anyhow::Result<f64>>()? == 1.0, "{hidden}");
            Ok(())
        })?;
        let events = records(&cluster.nodes[other], "muster.events")?;
        let count =
            |name: &str| events.iter().filter(|it| it["event"] == name && it["erlang_node"] == "b@127.0.0.1").count();
        ensure!(count("beam.node_found") <= 1 + count("beam.node_lost"), "a new holder repeated events: {events:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_holder_that_drains_or_reaches_nothing_is_replaced() {
    Folder::scenario("beam-adoption", |folder| {
        let (nodes, cluster) = (start_shop(folder, &["--size", "1"])?, Cluster::start(folder, 2)?);
        let node = &cluster.nodes[0];
        // Each holder takes one sample, so the second one never learns that the Erlang node is back.
        says(node, &attach("shop", &nodes).replace("--interval-s 1", "--interval-s 1h"), &[])?;
        nodes.control("cluster kill a")?;
        let (first, second) = holder_and_other(&cluster)?;
        let [first, second] = [first, second].map(|at| &cluster.nodes[at].name);
        says(node, &format!("node drain {first}"), &[])?;
        comes_to_say(node, "beam list", &["0/1", second])?;
        says(node, &format!("node resume {first}"), &[])?;
        nodes.control("cluster restart a")?;
        comes_to_say(node, "beam list", &["1/1"]).map(drop)
    });
}

fn holder_and_other(cluster: &Cluster) -> anyhow::Result<(usize, usize)> {
    let list = json(&cluster.nodes[0], "beam list")?;
    let holder = cluster.nodes.iter().position(|node| list["clusters"][0]["holder"] == node.name.as_str());
    holder.map(|holder| (holder, (holder + 1) % cluster.nodes.len())).with_context(|| format!("no holder in {list}"))
}

fn wait_for_samples(node: &Node) -> anyhow::Result<()> {
    let mut before = None;
    wait_until(PATIENCE, "another sample is stored", || {
        let stored = records(node, "muster.beam.shop")?.len();
        ensure!(stored > *before.get_or_insert(stored), "still {stored}");
        Ok(())
    })
}

#[test]
fn a_trace_ends_when_its_caller_or_muster_is_killed() {
    Folder::scenario("beam-trace-ends", |folder| {
        let (nodes, mut cluster) = (start_shop(folder, &["--size", "1"])?, Cluster::start(folder, 1)?);
        let node = &mut cluster.nodes[0];
        says(node, &attach("shop", &nodes), &[])?;
        start_trace(node, "abandoned", "--returns", 1)?.kill()?;
        wait_traced(&nodes, "false")?;

        let mut trace = start_trace(node, "orphaned", "--returns", 1)?;
        wait_traced(&nodes, "true")?;
        node.kill()?;
        wait_traced(&nodes, "false")?;
        ensure!(!trace.wait(PATIENCE)?.status.success(), "the caller took the trace for complete");

        // The attachment survives the restart, and so do its events.
        node.start(&Start::Up)?;
        comes_to_say(node, "beam status", &["1 node, no problems"])?;
        wait_for_samples(node)?;
        nodes.control("cluster kill a")?;
        wait_event(node, "beam.node_lost", "a@").map(drop)
    });
}

/// Asks the node itself. From OTP 27 on, muster traces in a session of its own.
fn wait_traced(nodes: &Nodes, expected: &str) -> anyhow::Result<()> {
    let is_traced = "F = {shop, price, 1}, try trace:session_info(F) =/= [] \
                     catch error:undef -> erlang:trace_info(F, traced) =/= {traced, false} end";
    wait_until(PATIENCE, "the function is traced or not", || contains(&nodes.eval("a", is_traced)?, &[expected]))
}
