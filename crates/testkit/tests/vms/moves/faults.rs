//! Processes and hosts that die in the middle of a move.

use anyhow::{Context, Result};
use testkit::volumes::await_host;
use testkit::{Cluster, Cuts, Signal, Start, VmProcess};

use super::{READER, begin_slow_move, ensure_only_on, ensure_undisturbed, shell, start_writer};
use crate::witness::{PATIENCE, ensure_none_is_stale, scenario};

#[derive(Clone, Copy, Debug)]
enum Fault {
    TargetHypervisor,
    TargetShim,
    TargetDaemon,
    TargetMachine,
    SourceDaemon,
    Cut,
}

#[test]
#[ignore = "part of the vms suite"]
fn a_failure_before_the_commit_costs_nothing() -> Result<()> {
    use Fault::{Cut, SourceDaemon, TargetDaemon, TargetHypervisor, TargetMachine, TargetShim};
    scenario("move-faults", |folder, witness| {
        let mut cluster = Cluster::start(folder, 3)?;
        let cuts = Cuts::none()?;
        let shell = start_writer(folder, &cluster, witness)?;
        for fault in [TargetHypervisor, TargetShim, TargetDaemon, TargetMachine, SourceDaemon, Cut] {
            begin_slow_move(&shell, "node3")?;
            let [hypervisor, shim] =
                VmProcess::pairs(&cluster.nodes[2]).pop().context("the target has no hypervisor")?;
            match fault {
                TargetHypervisor => hypervisor.signal(Signal::Kill)?,
                TargetShim => shim.signal(Signal::Kill)?,
                TargetDaemon => cluster.nodes[2].kill()?,
                TargetMachine => cluster.nodes[2].kill_machine()?,
                SourceDaemon => cluster.nodes[1].kill()?,
                Cut => cuts.between(&cluster.nodes[1], &cluster.nodes[2])?,
            }
            // The guest does not wait for anybody to come back.
            witness.wait_for_ticks("web", 3)?;
            shell.soon_says("field .last_move.stage", "aborted")?;
            print!("{fault:?}: {}", shell.run("field .last_move.reason")?);
            cuts.heal()?;
            cluster.nodes.iter_mut().filter(|node| node.pid().is_none()).try_for_each(|node| node.start(&Start::Up))?;
            cluster.wait_ready(PATIENCE)?;
            ensure_only_on(&cluster, &shell, "node2")?;
            ensure_undisturbed(&cluster, witness)?;
            shell.soon_says(READER, "\n")?;
        }
        // Nothing is left in the hypervisor that is in the way of a snapshot or of another move.
        shell.run("muster volume snapshot data after; muster volume wait data")?;
        shell.run(
            "muster cluster configure --config vm.move.rate.bytes=200000000; muster vm move web --to node3 --wait",
        )?;
        ensure_undisturbed(&cluster, witness)?;
        shell.run(READER).map(drop)
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_fails_over_from_its_source_and_from_its_target() -> Result<()> {
    scenario("move-failover", |folder, witness| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster);
        shell.run(
            "muster volume create data --size 64M --replicas 3; muster node drain node1; muster node drain node3",
        )?;
        witness.create_vm(&cluster.nodes[0], "web", &["--volume", "data:/data"])?;
        shell.run("muster node resume node3; muster vm wait web; guest 'echo one >/data/note; sync'")?;

        begin_slow_move(&shell, "node3")?;
        cluster.nodes[1].kill_machine()?;
        let second = witness.wait_for_successor("web", 1)?;
        cluster.nodes[1].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        await_host(&cluster, "web", Some(1))?;

        shell.run(
            "muster cluster configure --config vm.move.rate.bytes=200000000; muster vm move web --to node2 --wait",
        )?;
        shell.soon_says("guest 'echo two >>/data/note; sync; echo written'", "written")?;
        // The next daemon adopts the guest that has moved, and serves its volume.
        cluster.nodes[1].kill()?;
        cluster.nodes[1].start(&Start::Up)?;
        shell.soon_says("guest 'echo three >>/data/note; sync; echo written'", "written")?;
        shell.says("field .epoch", &second.epoch.to_string())?;
        cluster.nodes[1].kill_machine()?;
        witness.wait_for_successor("web", second.epoch)?;
        shell.soon_says("guest 'uniq /data/note'", "one\ntwo\nthree\n")?;
        ensure_none_is_stale(&witness.ticks("web"))
    })
}
