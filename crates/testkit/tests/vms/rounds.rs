//! Three nodes are disturbed round after round, and no VM ever writes under a stale epoch.

use std::time::Instant;

use anyhow::{Context, ensure};
use testkit::{Cluster, Cuts, Node, Signal, Start, VmProcess, wait_until};

use crate::witness::{PATIENCE, Witness, console_ticks, ensure_none_is_stale, scenario};

const VMS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillMachine,
    Cut,
    /// SIGTERM, and a new daemon at once.
    Restart,
    StopDaemon,
    KillDaemon,
    /// SIGKILL, and a new daemon at once.
    Crash,
    /// Only the hypervisors run on.
    StopDaemonAndShims,
}

const FAULTS: [Fault; 7] = [
    Fault::KillMachine,
    Fault::Cut,
    Fault::Restart,
    Fault::StopDaemon,
    Fault::KillDaemon,
    Fault::Crash,
    Fault::StopDaemonAndShims,
];

#[test]
#[ignore = "part of the vms suite"]
fn no_vm_writes_under_a_stale_epoch() -> anyhow::Result<()> {
    let rounds = testkit::rounds(FAULTS.len(), 30)?;
    scenario("rounds", |folder, witness| {
        let (mut cluster, cuts) = (Cluster::start(folder, 3)?, Cuts::none()?);
        VMS.iter().try_for_each(|vm| witness.create_vm(&cluster.nodes[0], vm, &[]))?;
        settle(&mut cluster, witness)?;
        for round in 0..rounds {
            let (fault, vm) = (FAULTS[round % FAULTS.len()], VMS[round % VMS.len()]);
            let what = format!("round {}, {fault:?}", round + 1);
            let outcome = disturb(&mut cluster, &cuts, witness, fault, vm).context(what.clone())?;
            println!("{what}: {outcome}");
            settle(&mut cluster, witness).context(what)?;
        }
        println!("{} records, none stale", VMS.iter().map(|vm| witness.ticks(vm).len()).sum::<usize>());
        Ok(())
    })
}

/// Does `fault` to the node of `vm`, waits for the consequence, and repairs the node.
fn disturb(cluster: &mut Cluster, cuts: &Cuts, witness: &Witness, fault: Fault, vm: &str) -> anyhow::Result<String> {
    let (host, epoch) = wait_until(PATIENCE, "the VM runs", || assignment(&cluster.nodes[0], vm))?;
    let at = cluster.nodes.iter().position(|node| node.name == host).context("an unknown node")?;
    let role = if cluster.meta_leader(PATIENCE)? == at { "leader" } else { "follower" };
    let processes = VmProcess::pairs(&cluster.nodes[at]);
    let signal_shims = |signal| processes.iter().try_for_each(|[_, shim]| shim.signal(signal));
    let (nodes, began) = (&mut cluster.nodes, Instant::now());
    match fault {
        Fault::KillMachine => nodes[at].kill_machine()?,
        Fault::KillDaemon | Fault::Crash => nodes[at].kill()?,
        Fault::Restart => nodes[at].stop()?,
        Fault::Cut => (1..3).try_for_each(|step| cuts.between(&nodes[at], &nodes[(at + step) % 3]))?,
        Fault::StopDaemon => nodes[at].signal(Signal::Stop)?,
        Fault::StopDaemonAndShims => nodes[at].signal(Signal::Stop).and_then(|()| signal_shims(Signal::Stop))?,
    }
    if matches!(fault, Fault::Restart | Fault::Crash) {
        nodes[at].start(&Start::Up)?;
        // Longer than a lease lasts. On a busy machine the VM may fail over, which is no mistake.
        let now = witness.wait_for_ticks(vm, 25)?.epoch;
        return Ok(format!("{vm} on {host} ({role}) had epoch {epoch} and has {now}"));
    }
    witness.wait_for_successor(vm, epoch)?;
    let outcome = format!("{vm} of {host} ({role}) wrote from elsewhere after {:.1?}", began.elapsed());
    for [hypervisor, _] in &processes {
        let state = hypervisor.status("State");
        ensure!(matches!(state.as_deref(), None | Some("T" | "Z")), "a hypervisor of {host} is in state {state:?}");
    }
    match fault {
        Fault::Cut => cuts.heal()?,
        Fault::StopDaemon | Fault::StopDaemonAndShims => {
            signal_shims(Signal::Continue)?;
            nodes[at].signal(Signal::Continue)?;
        }
        _ => nodes[at].start(&Start::Up)?,
    }
    Ok(outcome)
}

/// Waits until each VM runs once and writes to witness and console, then judges all that it has written.
fn settle(cluster: &mut Cluster, witness: &Witness) -> anyhow::Result<()> {
    cluster.wait_ready(PATIENCE)?;
    wait_until(PATIENCE, "former copies are gone", || {
        let hypervisors: Vec<_> = cluster.nodes.iter().flat_map(Node::hypervisors).collect();
        ensure!(hypervisors.len() == VMS.len(), "{hypervisors:?}");
        Ok(())
    })?;
    for vm in VMS {
        let console = wait_until(PATIENCE, &format!("{vm} writes under its current epoch"), || {
            let tick = witness.wait_for_ticks(vm, 1)?;
            let (_, epoch) = assignment(&cluster.nodes[0], vm)?;
            witness.wait_for_ticks(vm, 1)?;
            let console = console_ticks(&cluster.nodes[0], vm)?;
            ensure!(tick.epoch == epoch && console.contains(&tick), "{epoch}, {tick:?}, console: {:?}", console.last());
            Ok(console)
        })?;
        ensure_none_is_stale(&console).with_context(|| format!("the console of {vm}"))?;
        ensure_none_is_stale(&witness.ticks(vm)).with_context(|| format!("the witness of {vm}"))?;
    }
    Ok(())
}

/// Node and epoch of a running VM.
fn assignment(node: &Node, vm: &str) -> anyhow::Result<(String, u64)> {
    let view = node.api().get(&format!("/v1/vms/{vm}"))?.ok()?;
    ensure!(view["phase"] == "Running", "{view}");
    view["node"].as_str().map(str::to_owned).zip(view["epoch"].as_u64()).with_context(|| view.to_string())
}
