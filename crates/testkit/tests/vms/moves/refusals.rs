//! Moves that cannot succeed end in bounded time, with a reason, and leave the guest unharmed.

use std::net::TcpListener;

use anyhow::{Result, ensure};
use testkit::{Cluster, SmallDisk};

use super::{READER, begin_slow_move, ensure_only_on, ensure_undisturbed, shell, start_writer};
use crate::disks::LIMIT;
use crate::witness::{PATIENCE, scenario};

#[test]
#[ignore = "part of the vms suite"]
fn a_change_in_the_middle_ends_the_move() -> Result<()> {
    scenario("move-changes", |folder, witness| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = start_writer(folder, &cluster, witness)?;
        shell.fails("muster vm move web --to node2", "it runs on node2 already")?;
        shell.fails("muster vm move web --cancel", "is not moving")?;
        for (change, reason) in [
            ("muster vm move web --cancel", "it was cancelled"),
            ("muster vm update web --restart on-failure", "settings were updated"),
            ("muster node drain node3; muster node resume node3", "node node3 is draining"),
        ] {
            begin_slow_move(&shell, "node3")?;
            shell.fails("muster vm move web --to node1", "it is moving to node3 already")?;
            shell.fails("muster volume snapshot data now", "VM web is moving")?;
            shell.run(change)?;
            shell.fails("muster vm progress web", reason)?;
            ensure_only_on(&cluster, &shell, "node2")?;
            ensure_undisturbed(&cluster, witness)?;
        }

        // A guest that is stopped or deleted writes out its disks first. The end of its move does not hide its phase.
        let shell = shell.with(
            r#"aborted_in() { muster vm history web -o json | jq -r 'first(.changes[] | select(.event == "vm.move_aborted")).phase'; }"#,
        );
        for (change, back) in [
            (
                "muster vm stop web; muster vm wait web --until stopped",
                "test $(aborted_in) = Stopping; muster vm start web; muster vm wait web",
            ),
            (
                "muster vm delete web; muster vm wait web --until gone",
                "muster vm create web --image box -v data:/data --wait -- sleep 999",
            ),
        ] {
            begin_slow_move(&shell, "node3")?;
            shell.run(&format!("guest 'echo \"{change}\" >/data/note'; {change}; {back}"))?;
            shell.says("guest 'cat /data/note'", change)?;
            ensure_only_on(&cluster, &shell, "node2")?;
        }
        Ok(())
    })
}

/// Changes one byte of each page, which outruns the copy even at a hundredth of its speed.
const DIRTY: &str = "static volatile char memory[16 << 20];
void _start(void) { for (unsigned at = 0;; at += 4096) memory[at % sizeof memory] |= 1; }";

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_that_outruns_the_copy_stays() -> Result<()> {
    scenario("move-outrun", |folder, witness| {
        let cluster = Cluster::start(folder, 2)?;
        // The first pass takes half a minute at this rate, and the later ones get five times as long.
        let shell = shell(folder, &cluster).with_patience(LIMIT);
        witness.create_vm(&cluster.nodes[0], "web", &[])?;
        std::fs::write(folder.path().join("dirty.c"), DIRTY)?;
        shell.run(
            "muster vm wait web; muster cluster configure --config vm.move.rate.bytes=3000000
             cc -static -nostdlib -O -o dirty dirty.c; muster vm exec web -- sh -c 'cat >/tmp/dirty' <dirty
             guest 'chmod +x /tmp/dirty; /tmp/dirty >/dev/null 2>&1 &'",
        )?;
        let said = shell.run("! muster vm move web --wait")?;
        ensure!(said.contains("the guest is slowed by") && said.contains("faster than it can be copied"), "{said}");
        shell.run("guest 'killall dirty'")?;
        ensure_undisturbed(&cluster, witness)
    })
}

#[test]
#[ignore = "part of the vms suite, needs root"]
fn a_target_without_room_or_the_port_is_refused() -> Result<()> {
    scenario("move-room", |folder, witness| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        let _disk = SmallDisk::mount(&cluster.nodes[2].data_dir.join("volumes"), 80)?;
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = start_writer(folder, &cluster, witness)?;
        shell.run("guest 'head -c 30000000 /dev/urandom >/data/large; sync'")?;
        shell.fails(
            "muster vm move web --to node3 --wait",
            "on node3: cannot store the guest's files: the host's disk is full",
        )?;
        ensure_only_on(&cluster, &shell, "node2")?;

        // A guest takes the host's memory only as it uses it.
        let free = "muster vm explain web -o json | jq '.nodes[] | select(.node == \"node1\") | .free_mib'";
        shell.run(&format!("muster vm create large --node node1 --memory-mib $(( ($({free}) - 300) * 127 / 128 ))"))?;
        shell.soon_says("muster vm inspect large -o json | jq -r .node", "node1")?;
        shell.fails("muster vm move web --to node1", "MiB needed")?;
        shell.run("muster vm delete large")?;
        ensure_undisturbed(&cluster, witness)?;
        shell.run(READER)?;

        // All nodes are on this machine, so the guest's own port is in the way.
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        shell.run(&format!("muster vm create server --publish 127.0.0.1:{port}:7 --wait -- nc -ll -p 7 -e cat"))?;
        shell.fails("muster vm move server --wait", "the port is in use on this host")?;
        shell.says(&format!("echo ping | timeout 20 busybox nc -w 2 127.0.0.1 {port} || true"), "ping")?;
        shell.run("muster vm stop web; muster vm wait web --until stopped")?;
        shell.fails("muster vm move web", "muster vm start web")?;
        shell.says(
            "muster node drain $(muster vm inspect server -o json | jq -r .node) --wait",
            "VM server restarts, because it could not move live",
        )
    })
}
