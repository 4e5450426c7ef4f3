//! The commands that start whole clusters on one machine.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::{Enclave, Folder, Network, Node, Process, muster_binary, wait_until};

use crate::support::PATIENCE;

/// The default addresses.
const API: &str = "127.0.0.1:7400";
const KAFKA: &str = "127.0.0.1:9092";
const PEERS: &str = "127.0.0.1:7401";
/// From the start of the demo to its last line. Five guests boot meanwhile, and the first may have to download its kernel.
const DEMO_LIMIT: Duration = Duration::from_secs(360);

/// Lets one demo at a time choose ports on the host. A second one could take a port while the first one's node is down.
///
/// Each test is a process of its own, so the lock is on the file that they all run from.
fn lock_ports_of_the_host() -> anyhow::Result<File> {
    let program = File::open(std::env::current_exe()?)?;
    program.lock()?;
    Ok(program)
}

#[test]
#[ignore = "part of the long suite"]
fn dev_starts_three_nodes_on_the_default_ports_and_starts_them_again() {
    Folder::scenario("dev", |folder| {
        let data_dir = folder.path().join("data").display().to_string();
        let start = || {
            Enclave::start(Network::Loopback, &["dev", "--nodes", "3", "--data-dir", &data_dir], "dev", folder.path())
        };
        let mut enclave = start()?;
        let before = wait_three_ready(&mut enclave, API, KAFKA)?;
        let sent = enclave.run("sh", &["-c", "echo kept | kcat -P -b 127.0.0.1:9092 -t notes"])?;
        ensure!(sent.status.success() && !sent.text().contains("ERROR"), "kcat: {}", sent.text());
        enclave.interrupt()?;

        let mut enclave = start()?;
        let after = wait_three_ready(&mut enclave, API, KAFKA)?;
        ensure!(before == after, "the members were {before:?} and are {after:?}");
        let notes = enclave.run("kcat", &["-C", "-b", "127.0.0.1:9092", "-t", "notes", "-e", "-q"])?;
        ensure!(notes.stdout == b"kept\n", "the topic holds {}", notes.text());
        enclave.interrupt()?;
        Ok(())
    });
}

#[test]
fn the_demo_greets_shows_the_status_and_stays_until_ctrl_c() {
    Folder::scenario("demo", |folder| {
        let _ports = lock_ports_of_the_host()?;
        // The demo runs on the host's network, to download the kernel. Where a port is not free here, it is taken already.
        let _taken = (TcpListener::bind(API), TcpListener::bind(KAFKA), UdpSocket::bind(PEERS));
        let mut enclave = Enclave::start(Network::Host, &["demo"], "demo", folder.path())?;
        let said = wait_until(DEMO_LIMIT, "the demo has said its last line, or has ended", || {
            let demo = enclave.process();
            let has_ended = demo.try_wait()?.is_some();
            let said = demo.output() + &demo.log();
            ensure!(has_ended || said.contains("Ctrl-C stops it"), "it said so far:\n{said}");
            Ok(said)
        })?;
        // A binary in MUSTER_BIN is a release, which contains the engine.
        let has_engine =
            std::env::var_os("MUSTER_BIN").is_some() || muster_binary()?.with_file_name("muster-query").exists();
        let parts = [
            "hello from ",
            "during the update: 0 of",
            "after kill -9",
            "confirmed orders are in",
            "visitor 3 is counted",
            "the counter starts on another node",
            if has_engine { "version  node   orders\n" } else { " sql 'select version, node" },
            ": 3 nodes, ",
            "muster vm",
            "kcat",
        ];
        for part in parts {
            ensure!(said.contains(part), "it did not say {part:?}:\n{said}");
        }
        let word_after = |text| said.split_once(text).and_then(|(_, rest)| rest.split_whitespace().next());
        let confirmed = word_after("] all ").context("it does not count the orders")?;
        let api = word_after("console is at http://").with_context(|| format!("it does not name its API:\n{said}"))?;
        let kafka = word_after("kcat -b ").with_context(|| format!("it does not name its broker:\n{said}"))?;
        wait_three_ready(&mut enclave, api, kafka)?;
        // An order whose answer was lost with the node may be stored too.
        if !said.contains(" failed after") {
            wait_until(PATIENCE, "the topic has as many orders as the demo counted", || {
                let orders =
                    enclave.run("kcat", &["-C", "-b", kafka, "-t", "shop-orders", "-e", "-q", "-f", "%k\n"])?;
                let stored: BTreeSet<_> = std::str::from_utf8(&orders.stdout)?.lines().collect();
                ensure!(stored.len().to_string() == confirmed, "it has {}, and the demo said:\n{said}", stored.len());
                Ok(())
            })?;
        }
        enclave.interrupt()?;
        Ok(())
    });
}

#[test]
fn a_demo_that_cannot_start_keeps_its_logs() {
    Folder::scenario("demo-failed", |folder| {
        let ports = Node::first_of_dev(folder.path())?;
        let _taken = TcpListener::bind(ports.kafka)?;
        let mut command = Command::new(muster_binary()?);
        command.args(["demo", "--kafka-listen", &ports.kafka.to_string(), "--api-listen", &ports.api.to_string()]);
        command.args(["--peer-listen", &ports.peer.to_string()]).env("TMPDIR", folder.path());
        let said = Process::start(&mut command, "demo", folder.path())?.wait(PATIENCE)?.text();
        let named =
            said.split_once("the logs of the nodes are in ").and_then(|(_, rest)| rest.split([':', '\n']).next());
        let logs = Path::new(named.with_context(|| format!("it does not name its logs:\n{said}"))?);
        let log =
            std::fs::read_to_string(logs.join("node1.log")).with_context(|| format!("no log of node1:\n{said}"))?;
        ensure!(log.contains("the port is in use"), "the log does not have the cause:\n{log}");
        ensure!(!said.contains("start it again"), "it advises the taken port:\n{said}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn ctrl_c_in_the_middle_of_the_demo_is_no_failure() {
    Folder::scenario("demo-interrupted", |folder| {
        let _ports = lock_ports_of_the_host()?;
        let mut enclave = Enclave::start(Network::Host, &["demo"], "demo", folder.path())?;
        let said = wait_until(DEMO_LIMIT, "the demo deploys its app", || {
            let said = enclave.process().output();
            ensure!(said.contains("deploying version 1"), "it said so far:\n{said}");
            Ok(said)
        })?;
        let named = said.lines().find_map(|line| line.split_once("starting 3 nodes in "));
        let directory = Path::new(named.with_context(|| format!("it does not name its directory:\n{said}"))?.1);
        ensure!(directory.is_dir(), "there is no {}", directory.display());
        enclave.interrupt()?;
        ensure!(!directory.exists(), "it has left {} behind", directory.display());
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn the_demo_finds_a_hypervisor_that_was_installed_since_it_ran_last() {
    Folder::scenario("demo-again", |folder| {
        let _ports = lock_ports_of_the_host()?;
        let ports = Node::first_of_dev(folder.path())?;
        let data_dir = folder.path().join("data");
        let demo = |path: Option<&Path>| {
            let mut command = Command::new(muster_binary()?);
            command.args(["demo", "--exit", "--data-dir"]).arg(&data_dir);
            command.args(["--kafka-listen", &ports.kafka.to_string(), "--api-listen", &ports.api.to_string()]);
            command.args(["--peer-listen", &ports.peer.to_string()]);
            if let Some(path) = path {
                command.env("PATH", path);
            }
            Process::start(&mut command, "demo", folder.path())?.wait(DEMO_LIMIT)
        };
        let without = demo(Some(&folder.path().join("nowhere")))?;
        let said = without.text();
        ensure!(!without.status.success() && said.contains("no node can run VMs"), "without a hypervisor: {said}");
        let with = demo(None)?;
        let said = with.text();
        ensure!(with.status.success() && said.contains("hello from hello on "), "with a hypervisor again: {said}");
        ensure!(!said.contains("Things to try"), "it suggests commands for a cluster that it stops: {said}");
        Ok(())
    });
}

/// Name and id of three ready members, one of which listens at `api` and `kafka`, as that one sees them.
fn wait_three_ready(enclave: &mut Enclave, api: &str, kafka: &str) -> anyhow::Result<Vec<(String, String)>> {
    wait_until(PATIENCE, "three nodes are ready", || {
        enclave.process().ensure_running()?;
        let status = enclave.muster_json(&["status", "--api", api])?;
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let ready = nodes.iter().filter(|node| node["state"] == "ready").count();
        ensure!(ready == 3, "{ready} are ready of {nodes:?}");
        let first = nodes.iter().any(|node| node["kafka"] == kafka && node["api"] == api);
        ensure!(first, "no node listens at {api} and {kafka}: {nodes:?}");
        Ok(nodes.iter().map(|node| (node["name"].to_string(), node["id"].to_string())).collect())
    })
}
