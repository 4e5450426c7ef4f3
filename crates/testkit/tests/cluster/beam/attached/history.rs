//! What muster notices and remembers: status, events, samples and metrics.

use anyhow::ensure;
use jiff::Timestamp;
use jiff::tz::Offset;
use serde_json::json;
use testkit::{Cluster, Folder, Node, wait_until};

use super::super::nodes::{beam, succeed};
use super::{attach, comes_to_say, contains, refuses, says, start_shop, wait_event};
use crate::support::{PATIENCE, scrape};

#[test]
fn partition_lost_node_and_split_brain_are_reported_and_heal() {
    Folder::scenario("beam-partition", |folder| {
        // Otherwise `global` may also disconnect a from b.
        let nodes = start_shop(folder, &["--size", "3", "--erl", "-kernel prevent_overlapping_partitions false"])?;
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        says(node, &attach("shop", &nodes), &[])?;
        wait_event(node, "beam.node_found", "c@127.0.0.1")?;
        says(node, "beam kill cart --node a", &[])?;
        says(node, "beam call shop:flood --node a", &[])?;

        nodes.control("partition a,b c")?;
        comes_to_say(node, "beam status", &["split brain", "partition", "all but c@127.0.0.1", "  none"])?;
        wait_event(node, "beam.partition", "c@127.0.0.1")?;
        let split = wait_event(node, "beam.split_brain", "shop")?;
        ensure!(split["groups"] == json!([["a@127.0.0.1", "b@127.0.0.1"], ["c@127.0.0.1"]]), "{split}");
        wait_metric(node, "muster_beam_groups", &[("cluster", "shop")], 2.0)?;
        wait_event(node, "beam.process_restarted", "cart on a@")?;
        wait_event(node, "beam.queue_growing", "flooded on a@")?;
        says(node, "beam kill flooded --node a", &[])?;
        let during = Timestamp::from_second(Timestamp::now().as_second() + 1)?;
        wait_until(PATIENCE, "a later sample has been taken", || {
            ensure!(
                scrape(node)?.value("muster_beam_sample_timestamp_seconds", &[])? > during.as_second() as f64 + 0.01
            );
            Ok(())
        })?;
        nodes.control("heal")?;
        wait_event(node, "beam.healed", "shop")?;
        comes_to_say(node, "beam status", &["3 nodes, no problems"])?;

        nodes.control("cluster kill b")?;
        wait_event(node, "beam.node_lost", "b@127.0.0.1")?;
        wait_metric(node, "muster_beam_node_up", &[("node", "b@127.0.0.1")], 0.0)?;
        says(node, "beam status", &["2 of 3 nodes up", "b@127.0.0.1 does not answer"])?;
        says(node, "beam top", &["No answer from:\n  b@127.0.0.1: ", "c@127.0.0.1"])?;
        nodes.control("cluster restart b")?;
        wait_event(node, "beam.node_restarted", "b@127.0.0.1")?;
        comes_to_say(node, "beam status", &["3 nodes, no problems"])?;

        // The past outlives the attachment, and is found by the clock of a caller in India.
        says(node, "beam detach shop", &[])?;
        let local = Offset::from_seconds(19_800)?.to_datetime(during).time().to_string();
        let mut past = beam(folder.path(), &["status", "shop", "--at", &local, "--api", &node.api.to_string()])?;
        contains(&succeed(past.env("TZ", "IST-5:30"))?, &["+05:30: 3 nodes", "split brain", "all but c@127.0.0.1"])?;
        refuses(node, "beam status shop --at 2d", "the oldest one is from")?;
        says(node, "topic list -o json", &["muster.beam.shop", "\"retention.ms\": \"604800000\""])?;
        wait_until(PATIENCE, "the metrics are gone", || {
            ensure!(!scrape(node)?.families().contains_key("muster_beam_node_up"));
            Ok(())
        })
    });
}

fn wait_metric(node: &Node, name: &str, labels: &[(&str, &str)], expected: f64) -> anyhow::Result<()> {
    wait_until(PATIENCE, name, || {
        let value = scrape(node)?.value(name, labels)?;
        ensure!(value == expected, "it is {value}");
        Ok(())
    })
}
