//! The data directory in `fixtures/release-214c41d`, and guests that release 0.3.0 has saved.

use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Process, Record, Shell, Start, free_port, wait_until};

use super::{NEWEST, RELEASE_0_3, unpack_fixture, wait_version};
use crate::support::PATIENCE;

/// The authority that issued the certificate. With any other, the node would order a new one at once.
const ACME_DIRECTORY: &str = "https://127.0.0.1:24414/dir";

/// Returns the node, and its port for HTTPS.
fn start(folder: &Folder) -> anyhow::Result<(Node, u16)> {
    let mut node = Node::new("node1", folder.path())?;
    node.data_dir = folder.path().join("data");
    let https = free_port()?;
    node.arguments.extend([
        "--engines=2".to_owned(),
        format!("--acme-directory={ACME_DIRECTORY}"),
        format!("--http-listen=127.0.0.1:{}", free_port()?),
        format!("--https-listen=127.0.0.1:{https}"),
    ]);
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    Ok((node, https))
}

fn order(partition: i32, number: i32) -> String {
    let note = if number % 50 == 0 { "green tea" } else { "coffee" };
    format!(r#"{{"cents": {}, "note": "{note}"}}"#, partition * 1_000 + number)
}

#[test]
#[ignore = "part of the long suite"]
fn the_data_directory_of_0_3_is_whole_and_writable() {
    Folder::scenario("released-data", |folder| {
        unpack_fixture("release-214c41d", folder)?;
        let (mut node, https) = start(folder)?;
        for partition in 0..4 {
            let value = order(partition, 251);
            node.kcat().produce("orders", [(&b"key"[..], value.as_bytes())], &[], &["-p", &partition.to_string()])?;
        }
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        for partition in 0..4 {
            let found: Vec<_> = node.kcat().consume_partition("orders", partition)?.iter().map(Record::text).collect();
            let expected: Vec<_> = (1..=251).map(|number| order(partition, number)).collect();
            ensure!(found == expected, "partition {partition} holds {found:?}");
        }

        let shell = Shell::new(folder, &node);
        shell.says("muster template list", "QEMU 7.2 with tcg")?;
        shell.says("muster vm inspect warm", "Suspended")?;
        // The app has no replica, so the entrance itself answers, with the certificate and its sealed key.
        let request = format!("curl -s --cacert root.pem --connect-to ::127.0.0.1: https://shop.test:{https}");
        shell.soon_says(&format!("{request} -w 'status %{{http_code}}'"), "status 503")?;
        ensure_unfinished_tasks(folder, &node)
    });
}

/// The two records that were released come a second time, and no finished one does.
fn ensure_unfinished_tasks(folder: &Folder, node: &Node) -> anyhow::Result<()> {
    node.cli_json(&["topic", "produce", "tasks", "last"])?;
    let mut command = Command::new(crate::stock_clients::client::installed("python")?.join("bin/python"));
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python/with_share_consumer.py"));
    command.args([&node.kafka.to_string(), "work", "tasks", "workers", "", "stop"]);
    let worker =
        Process::start(command.current_dir(folder.path()).env("PYTHONUNBUFFERED", "1"), "worker", folder.path())?;
    wait_until(PATIENCE, "the worker has the unfinished records", || {
        ensure!(worker.output() == "3 2 confirmed\n7 2 confirmed\nlast 1 confirmed\n", "{}", worker.last_words());
        Ok(())
    })
}

#[test]
#[ignore = "part of the long suite, needs make sql"]
fn the_columns_and_indexes_of_0_3_answer_queries() {
    Folder::scenario("released-parts", |folder| {
        unpack_fixture("release-214c41d", folder)?;
        std::fs::write(folder.path().join("unpacked"), "")?;
        let (node, _) = start(folder)?;
        let shell = Shell::new(folder, &node);
        let ask = |query: &str| -> anyhow::Result<(Value, Value)> {
            let body = json!({ "query": query });
            let lines = shell.run(&format!(
                "curl -sf $MUSTER_API/v1/sql -H content-type:application/json -d @- <<'END'\n{body}\nEND"
            ))?;
            let items: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
            let field = |name: &str| items.iter().find_map(|item| item.get(name).cloned()).unwrap_or_default();
            Ok((field("rows"), field("summary")["read_from_files"].clone()))
        };
        let answer = ask("select count(*), sum(cents) from orders")?;
        ensure!(answer == (json!([[1_000, 1_625_500]]), json!(1_000)), "{answer:?}");
        let answer = ask("select count(*), sum(cents) from search(orders, '\"green tea\"')")?;
        ensure!(answer == (json!([[20, 33_000]]), json!(1_000)), "{answer:?}");
        // A part that the engine could not read would have been built again.
        let newer = shell.run("find data/query -type f -size +0 -newer unpacked")?;
        ensure!(newer.is_empty(), "these are not the files of the release: {newer}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn guests_that_0_3_has_saved_continue() {
    Folder::scenario("released-guests", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].program = Some(RELEASE_0_3.unpack(folder)?);
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node);
        shell.run("muster vm create warm --wait; muster vm exec warm -- sh -c 'echo prepared >/tmp/note'")?;
        shell.run("muster template create base --from warm; muster vm suspend warm")?;
        // While the version is held, the release can continue what the new binary has saved.
        shell.run("muster cluster hold")?;
        for program in [None, node.program.clone(), None] {
            node.stop()?;
            node.program = program;
            node.start(&Start::Up)?;
            node.wait_ready(PATIENCE)?;
            shell.says("muster vm resume warm --wait; muster vm exec warm -- cat /tmp/note", "prepared")?;
            shell.run("muster vm suspend warm")?;
        }
        shell.run("muster cluster release")?;
        wait_version(&cluster, (NEWEST, Value::Null))?;
        shell.says("muster run --template base -n -- cat /tmp/note", "prepared")?;
        shell.says("muster vm resume warm --wait; muster vm exec warm -- cat /tmp/note", "prepared")
    });
}
