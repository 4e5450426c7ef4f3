//! Topics are written and read by muster's own commands, and consumer groups are shown, moved and deleted.

use anyhow::{Context, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Process, wait_until};

use crate::support::{PATIENCE, wait_tolerant, wait_voters};

/// What `muster topic consume` prints, a record each.
fn consume(node: &Node, arguments: &[&str]) -> anyhow::Result<Vec<Value>> {
    let finished = node.cli(&[&["topic", "consume", "orders", "--output", "json"], arguments].concat())?;
    ensure!(finished.status.success(), "{arguments:?}: {}", finished.text());
    let lines = String::from_utf8_lossy(&finished.stdout).into_owned();
    let mut records: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    records.sort_by_key(|record| (record["partition"].as_u64(), record["offset"].as_u64()));
    Ok(records)
}

fn values(records: &[Value]) -> Vec<&str> {
    records.iter().filter_map(|record| record["value"].as_str()).collect()
}

fn three_nodes(folder: &Folder) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(folder, 3)?;
    wait_tolerant(&cluster.nodes[0])?;
    cluster.nodes[0].cli_json(&["topic", "create", "orders", "--partitions", "3"])?;
    wait_voters(&cluster.nodes[0], "orders", 3)?;
    Ok(cluster)
}

#[test]
fn records_are_written_and_read_through_any_node() {
    Folder::scenario("records", |folder| {
        let cluster = three_nodes(folder)?;
        let [one, two, three] = &cluster.nodes[..] else { unreachable!("three nodes") };
        let produce = ["topic", "produce", "orders", "one coffee", "--key", "table-4", "--header", "from=bar"];
        let written = one.cli_json(&produce)?;
        let partition = written["partition"].as_u64().context("no partition")?;
        // The same key goes to the same partition, here as with Kafka's own producer.
        let same = ["topic", "produce", "orders", "AAH/", "--encoding", "base64", "--key", "dGFibGUtNA=="];
        ensure!(two.cli_json(&same)?["partition"] == partition, "another partition than {written}");
        let records = consume(three, &[])?;
        ensure!(values(&records) == ["one coffee", "AAH/"], "{records:?}");
        ensure!(records[0]["key"] == "table-4" && records[1]["encoding"] == "base64", "{records:?}");
        ensure!(
            records[0]["headers"] == json!([{ "name": "from", "value": "bar", "encoding": "text" }]),
            "{records:?}"
        );

        // A tombstone, read from its offset in a format of the caller's.
        one.cli_json(&["topic", "produce", "orders", "--key", "table-4", "--tombstone", "--header", "by=me"])?;
        let shown =
            two.cli(&["topic", "consume", "orders", "--from", "2", "--format", "{offset} {key} {value} {headers}"])?;
        ensure!(shown.text() == "2 table-4 (null) by=me\n", "{:?}", shown.text());
        for wrong in [&[][..], &["--tombstone"], &["value", "--key", "k", "--tombstone"]] {
            ensure!(
                !one.cli(&[&["topic", "produce", "orders"], wrong].concat())?.status.success(),
                "{wrong:?} is written"
            );
        }

        // A call that is repeated, through another node too, writes once.
        let record = json!({ "value": "one tea" });
        let call = |node: &Node| node.api().with_key("tea-1").post("/v1/topics/orders/records", &record)?.ok();
        let (first, second) = (call(one)?, call(two)?);
        ensure!(first == second, "{first} and {second}");
        ensure!(values(&consume(one, &[])?).iter().filter(|value| **value == "one tea").count() == 1, "written twice");

        // From a time on, and no more than asked for.
        let newest = consume(one, &[])?.iter().filter_map(|record| record["timestamp_ms"].as_i64()).max();
        let later = Timestamp::from_millisecond(newest.context("no time")? + 1)?.to_string();
        ensure!(consume(two, &["--from", &later])?.is_empty(), "records from the future");
        ensure!(consume(two, &["--from", "1970-01-01T00:00:00Z", "--limit", "2"])?.len() == 2, "not two");

        // New ones come as they are written.
        let arguments = ["topic", "consume", "orders", "--from", "latest", "--follow", "--limit", "1"];
        let mut following = three.cli_start("follow", &arguments)?;
        wait_until(PATIENCE, "a new record is shown", || {
            one.cli_json(&["topic", "produce", "orders", "news"])?;
            following.try_wait()?.context("it still waits")
        })?;
        ensure!(following.output().trim() == "news", "{:?}", following.output());
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn consumer_groups_are_shown_moved_and_deleted() {
    Folder::scenario("group-commands", |folder| {
        let cluster = three_nodes(folder)?;
        let [one, two, three] = &cluster.nodes[..] else { unreachable!("three nodes") };
        for value in ["a", "b", "c", "d"] {
            one.cli_json(&["topic", "produce", "orders", value, "--partition", "1"])?;
        }
        // Each call continues where the last one ended.
        ensure!(
            values(&consume(one, &["--group", "nightly", "--limit", "3"])?) == ["a", "b", "c"],
            "not the first three"
        );
        ensure!(values(&consume(two, &["--group", "nightly"])?) == ["d"], "not the rest");
        ensure!(consume(three, &["--group", "nightly"])?.is_empty(), "read again");
        let listed = two.cli_json(&["group", "list"])?;
        let group = &listed["groups"][0];
        ensure!(group["name"] == "nightly" && group["state"] == "Empty", "{listed}");

        one.cli_json(&["topic", "produce", "orders", "e", "--partition", "1"])?;
        let described = three.cli_json(&["group", "describe", "nightly"])?;
        let expected = json!({ "topic": "orders", "partition": 1, "offset": 4, "end": 5, "lag": 1, "member": null });
        ensure!(described["lag"] == 1 && described["partitions"] == json!([expected]), "{described}");

        let reset = ["group", "reset", "nightly", "--topic", "orders", "--partition", "1", "--to"];
        let to = |to: &str, more: &[&str]| two.cli_json(&[&reset[..], &[to], more].concat());
        ensure!(to("latest", &["--dry-run"])?["offsets"] == json!({ "1": 5 }), "not the end");
        ensure!(to("2", &[])?["offsets"] == json!({ "1": 2 }), "not 2");
        ensure!(values(&consume(one, &["--group", "nightly"])?) == ["c", "d", "e"], "another place");

        // Not while it has members.
        let settings = ["auto.offset.reset=earliest".to_owned(), "session.timeout.ms=6000".to_owned()];
        let mut member = cluster.kcat().group_member("nightly", "orders", &settings);
        let member = Process::start(&mut member, "member", folder.path())?;
        wait_until(PATIENCE, "there is a member", || {
            let described = one.cli_json(&["group", "describe", "nightly"])?;
            ensure!(described["state"] == "Stable", "{described}");
            Ok(())
        })?;
        for refused in [&["group", "delete", "nightly"][..], &[&reset[..], &["earliest"]].concat()] {
            let finished = one.cli(refused)?;
            ensure!(!finished.status.success() && finished.text().contains("has members"), "{}", finished.text());
        }
        drop(member);
        wait_until(PATIENCE, "it can be deleted", || one.cli_json(&["group", "delete", "nightly"]))?;
        ensure!(two.cli_json(&["group", "list"])?["groups"] == json!([]), "it is still there");
        let finished = two.cli(&["group", "describe", "nightly"])?;
        ensure!(finished.text().contains("there is no consumer group"), "{}", finished.text());
        Ok(())
    });
}
