//! Replicated volumes in a real cluster.

#![allow(clippy::missing_errors_doc, reason = "each function fails if the cluster does not get there")]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{Cluster, Folder, Shell, wait_until};

const PATIENCE: Duration = Duration::from_secs(180);

/// Waits until exactly the wanted replicas are there and ready, and returns what `volume inspect` says.
pub fn await_whole(cluster: &Cluster, volume: &str) -> Result<Value> {
    wait_until(PATIENCE, "all replicas are ready", || {
        let volume = cluster.running().next().context("no node runs")?.cli_json(&["volume", "inspect", volume])?;
        let copies = volume["copies"].as_array().context("it has no replicas")?;
        let are_ready = copies.iter().all(|it| it["state"] == "ready") && copies.iter().any(|it| it["leader"] == true);
        ensure!(volume["state"] == "ready" && volume["replicas"] == copies.len() && are_ready, "{volume}");
        Ok(volume)
    })
}

/// The place of the node that runs a VM, once that is not `former`.
pub fn await_host(cluster: &Cluster, vm: &str, former: Option<usize>) -> Result<usize> {
    let asked = cluster.nodes.iter().enumerate().find(|(place, node)| Some(*place) != former && node.pid().is_some());
    let api = asked.context("no node runs")?.1.api();
    wait_until(PATIENCE, "the VM runs", || {
        let list = api.get("/v1/vms?stale=true")?.ok()?;
        let vm = list["vms"].as_array().into_iter().flatten().find(|it| it["name"] == vm).context("it is unknown")?;
        let place = cluster.nodes.iter().position(|node| vm["node"] == node.name.as_str());
        place.filter(|_| place != former && vm["phase"] == "Running").with_context(|| vm.to_string())
    })
}

/// Creates the volume `raw`, and lets programs take its guest's place on the first node: the shell has its address in `$NBD`.
pub fn export(folder: &Folder, cluster: &Cluster, size: &str) -> Result<Shell> {
    let shell = Shell::new(folder, &cluster.nodes[0]);
    shell.run(&format!("muster volume create raw --size {size} --replicas 3; muster vm create raw --node node1 --volume raw:/raw --wait"))?;
    // QEMU connects again only when its guest asks for a block.
    shell.run("muster exec raw -- mount -o remount,ro /raw")?;
    wait_until(PATIENCE, "the VM's node leads", || {
        (await_whole(cluster, "raw")?["node"] == "node1").then_some(()).context("another does")
    })?;
    let (directory, _) = cluster.nodes[0].hypervisors().pop().context("it has no hypervisor")?;
    std::os::unix::fs::symlink(directory.join("export-0.sock"), folder.path().join("raw.sock"))?;
    Ok(shell.with("NBD='nbd+unix:///?socket=raw.sock'"))
}
