//! VMs that are replaced, and VMs whose node was killed.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, Process, Signal, muster_binary, wait_until};

use crate::support::{PATIENCE, wait_vm};

/// From the order to a running guest: the image may have to be built, and the CPU may be emulated.
const RUNNING_LIMIT: Duration = Duration::from_secs(120);

fn run_vm(node: &Node, name: &str, on: &str) -> anyhow::Result<()> {
    node.api().post("/v1/vms", &json!({ "name": name, "node": on }))?.ok()?;
    wait_vm(node, name, RUNNING_LIMIT, "it runs", |vm| vm["phase"] == "Running").map(drop)
}

/// The greetings on a VM's console, and its first line.
fn greetings(node: &Node, name: &str) -> anyhow::Result<(usize, String)> {
    wait_until(PATIENCE, "the guest has greeted", || {
        let lines: Vec<String> = node.kcat().consume(&format!("vm.{name}.console"))?.iter().map(|r| r.text()).collect();
        let count = lines.iter().filter(|line| line.starts_with("hello from ")).count();
        ensure!(count > 0, "the console holds {lines:?}");
        Ok((count, lines[0].clone()))
    })
}

#[test]
#[ignore = "part of the long suite"]
fn a_vm_can_be_replaced_at_once_and_has_a_console_of_its_own() {
    Folder::scenario("replaced-vm", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        run_vm(node, "web", &node.name)?;
        let (count, first) = greetings(node, "web")?;
        ensure!(count == 1 && first.starts_with("hello from web on "), "the console begins with {first:?}");
        let mut follower = node.cli_start("follower", &["vm", "logs", "-f", "web"])?;
        wait_until(PATIENCE, "the console is followed", || {
            ensure!(follower.output().contains("hello from "), "{:?}", follower.output());
            Ok(())
        })?;
        let mut waiter = node.cli_start("waiter", &["vm", "wait", "web", "--until", "gone"])?;

        for round in 0..4 {
            let deleted = node.cli(&["vm", "delete", "web"])?;
            ensure!(deleted.status.success(), "{}", deleted.text());
            let created = node.cli(&["vm", "create", "web"])?;
            ensure!(created.status.success(), "round {round}: {}", created.text());
        }
        let followed = follower.wait(PATIENCE)?;
        ensure!(followed.status.success(), "a console is followed after its VM was deleted: {}", followed.text());
        ensure!(waiter.wait(PATIENCE)?.status.success(), "the deleted VM is taken for the new one");

        wait_vm(node, "web", RUNNING_LIMIT, "it runs", |vm| vm["phase"] == "Running")?;
        let (count, _) = greetings(node, "web")?;
        ensure!(count == 1, "the new VM's console holds {count} greetings");
        let mut vms = node.hypervisors();
        ensure!(vms.len() == 1, "{vms:?} run");
        vms.clear();
        Ok(())
    });
}

#[test]
fn a_followed_console_ends_with_its_reader() {
    Folder::scenario("closed-pipe", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        run_vm(node, "web", &node.name)?;
        greetings(node, "web")?;
        // The guest has written all that it will, so no further line would tell the program that nobody reads.
        let mut command = Command::new(muster_binary()?);
        command.args(["--api", &node.api.to_string(), "vm", "logs", "-f", "web"]);
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        drop(child.stdout.take());
        let ended = wait_until(PATIENCE, "it has ended", || child.try_wait()?.context("it still runs"));
        if ended.is_err() {
            child.kill()?;
            child.wait()?;
        }
        ensure!(ended?.success(), "a reader that goes away is no failure");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_development_cluster_leaves_no_vm_behind() {
    Folder::scenario("dev-vms", |folder| {
        let data_dir = folder.path().join("data");
        let first = Node::first_of_dev(&data_dir)?;
        let second = Node::new("node2", &data_dir)?;
        let mut command = Command::new(muster_binary()?);
        command.args(["dev", "--nodes", "2", "--data-dir"]).arg(&data_dir);
        command.args(["--kafka-listen", &first.kafka.to_string(), "--api-listen", &first.api.to_string()]);
        command.args(["--peer-listen", &first.peer.to_string()]);
        let mut dev = Process::start(&mut command, "dev", folder.path())?;
        wait_until(PATIENCE, "two nodes are ready", || {
            dev.ensure_running()?;
            let status = first.api().get("/v1/status")?.ok()?;
            let ready =
                status["nodes"].as_array().into_iter().flatten().filter(|node| node["state"] == "ready").count();
            ensure!(ready == 2, "{status}");
            Ok(())
        })?;
        for name in ["node1", "node2"] {
            run_vm(&first, name, name)?;
        }
        // Only its node's end lets the second VM run on.
        let pid = std::fs::read_to_string(second.data_dir.join("lock"))?;
        let killed = Command::new("kill").args(["-KILL", pid.trim()]).status()?;
        ensure!(killed.success() && second.hypervisors().len() == 1, "{:?} run", second.hypervisors());
        wait_until(PATIENCE, "the end of the node is noticed", || {
            ensure!(dev.log().contains("node2 ended"), "{}", dev.log());
            Ok(())
        })?;
        ensure!(second.hypervisors().len() == 1, "a VM does not outlive its node");

        dev.signal(Signal::Interrupt)?;
        let ended = dev.wait(PATIENCE)?;
        ensure!(ended.status.success(), "{}", ended.text());
        let left = [first.hypervisors(), second.hypervisors()].concat();
        ensure!(left.is_empty(), "{left:?} still run");
        Ok(())
    });
}
