//! How soon VMs fail over, which ones do not, and drains.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Folder, Node, Start, guest_image};

use crate::services::wait_vm;
use crate::witness::{PATIENCE, succeed};

pub fn runs_elsewhere(node: &Node, vm: &str, from: &str) -> anyhow::Result<Value> {
    wait_vm(node, vm, "runs elsewhere", |vm| vm["phase"] == "Running" && vm["node"] != from)
}

#[test]
#[ignore = "part of the vms suite"]
fn the_vms_of_a_dead_host_run_elsewhere_in_time() {
    Folder::scenario("failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        for vm in ["a", "b", "c"] {
            succeed(&cluster.nodes[0], &["vm", "create", vm, "--spread", "all", "--wait"])?;
        }
        for (role, after_leader, limit) in [("a follower", 1, 15), ("the leader", 0, 20)] {
            let victim = (cluster.meta_leader(PATIENCE)? + after_leader) % 3;
            let from = cluster.nodes[victim].name.clone();
            let list = cluster.nodes[victim].cli_json(&["vm", "list"])?;
            let vm = list["vms"].as_array().into_iter().flatten().find(|vm| vm["node"] == from.as_str());
            let vm = vm.and_then(|vm| vm["name"].as_str()).with_context(|| format!("none is on {from}: {list}"))?;
            cluster.nodes[victim].kill_machine()?;
            let died = Instant::now();
            runs_elsewhere(&cluster.nodes[(victim + 1) % 3], vm, &from)?;
            let took = died.elapsed();
            println!("failover from {role}: {took:.1?}");
            ensure!((Duration::from_secs(6)..Duration::from_secs(limit)).contains(&took), "{role}: {took:?}");
            cluster.nodes[victim].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn tied_vms_stay_when_others_fail_over_or_are_drained() {
    Folder::scenario("tied", |folder| {
        // They begin on a single node, without leases.
        let mut cluster = Cluster::start(folder, 1)?;
        let (first, from) = (&cluster.nodes[0], cluster.nodes[0].name.clone());
        succeed(first, &["image", "import", "box", &guest_image::busybox(folder).display().to_string()])?;
        succeed(first, &["vm", "create", "free", "--wait"])?;
        succeed(first, &["vm", "create", "manual", "--failover=no", "--wait"])?;
        succeed(
            first,
            &["vm", "create", "kept", "--image", "box", "--keep-root", "--wait", "--", "tail", "-f", "/dev/null"],
        )?;
        for _ in 0..2 {
            let token = cluster.token(1)?;
            cluster.add()?.start(&Start::Join(token))?;
        }
        cluster.wait_ready(PATIENCE)?;
        wait_vm(&cluster.nodes[1], "free", "gets a lease", |vm| vm["failover"] == "yes" && vm["incarnation"] == 1)?;

        cluster.nodes[0].kill()?;
        runs_elsewhere(&cluster.nodes[1], "free", &from)?;
        let paused = |pid| std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| stat.contains(") T "));
        let mut guests = cluster.nodes[0].hypervisors();
        guests.sort();
        let states: Vec<_> = guests.iter().map(|(_, pid)| paused(*pid)).collect();
        ensure!(states == [true, false, false], "paused: {states:?} of {guests:?}");
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;

        let node = &cluster.nodes[1];
        let untouched = |vm: &Value| vm["phase"] == "Running" && vm["incarnation"] == 1;
        wait_vm(node, "manual", "has run on", untouched)?;
        // A live move would take the root disk along.
        succeed(node, &["cluster", "configure", "--config", "vm.move.on.drain=false"])?;
        let said = succeed(node, &["node", "drain", &from])?;
        for part in ["VM manual restarts on", "vm.move.on.drain is false", "VM kept stays: it keeps its root disk"] {
            ensure!(said.contains(part), "no {part:?}: {said}");
        }
        let restarted = runs_elsewhere(node, "manual", &from)?;
        ensure!(restarted["last_move"].is_null(), "it has moved live: {restarted}");
        wait_vm(node, "kept", "has run on", untouched).map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn every_node_gets_the_kernel_before_a_failover() {
    Folder::scenario("standby", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        let cache = folder.path().join("cache");
        cluster.nodes[2].environment.push(("XDG_CACHE_HOME".into(), cache.display().to_string()));
        cluster.nodes[0].arguments.extend(["--label", "first=yes"].map(String::from));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        succeed(&cluster.nodes[0], &["vm", "create", "web", "--node-label", "first=yes", "--wait"])?;
        testkit::wait_until(PATIENCE, "a node without VMs has built the image", || {
            let mut images = cache.join("muster/images").read_dir()?.flatten();
            images.any(|image| image.path().join("initrd").exists()).then_some(()).context("it has none")
        })
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_cluster_that_shrinks_to_two_nodes_pauses_no_guest() {
    Folder::scenario("shrunk", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes[1].arguments.extend(["--label", "host=yes"].map(String::from));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let host = &cluster.nodes[1];
        succeed(host, &["vm", "create", "web", "--node-label", "host=yes", "--wait"])?;
        succeed(host, &["node", "leave", "node3"])?;
        wait_vm(host, "web", "has no lease", |vm| vm["failover"] != "yes" && vm["incarnation"] == 1)?;
        cluster.nodes[0].kill()?;
        let host = &cluster.nodes[1];
        let killed = std::time::Instant::now();
        let vm = testkit::wait_until(PATIENCE, "a lease would have run out", || {
            let vm = host.api().get("/v1/vms/web?stale=true")?.ok()?;
            ensure!(killed.elapsed().as_secs() > 8 && vm["host"].is_object(), "{vm}");
            Ok(vm)
        })?;
        ensure!(vm["host"]["paused"].is_null(), "{vm}");
        Ok(())
    });
}
