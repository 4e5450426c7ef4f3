//! Records that stay in the log's segments, where they meet the other features.

use std::time::Duration;

use anyhow::ensure;
use testkit::{Cluster, Folder, LoopDisk, Node, Shell, Start, wait_until};

use crate::log_space::{MIB, log_bytes};
use crate::released::{RELEASE_0_2, replace};
use crate::support::{PATIENCE, wait_tolerant};

const ERASED_WITHIN: Duration = Duration::from_secs(600);
/// The file `sent` gets 270 MB of records, which is more than the log holds.
const PREPARE: &str = "head -c 200000000 /dev/urandom | base64 -w 99999 > sent; muster topic create busy";
const SEND: &str = "$K -P -X enable.idempotence=true -t busy < sent";
const COMPARE: &str = "$K -C -q -e -t busy | cmp - sent";

fn shell_for(folder: &Folder, node: &Node) -> Shell {
    Shell::new(folder, node).with(&format!("K='kcat -b {}'; D='{}'", node.kafka, node.data_dir.display()))
}

/// Waits until a kept segment has left the log, and returns its path.
fn wait_kept(shell: &Shell) -> anyhow::Result<String> {
    let retired = "find $D/journal -name 'kept-*' -links 1 | sort | head -1";
    shell.soon_says(retired, "kept-")?;
    Ok(shell.run(retired)?.trim().to_owned())
}

fn restart(node: &mut Node) -> anyhow::Result<()> {
    node.kill()?;
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE).map(drop)
}

#[test]
#[ignore = "part of make test-long"]
fn they_are_read_after_a_kill_and_inspected_and_recovered() {
    Folder::scenario("kept", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = shell_for(folder, node);
        shell.run(&format!("{PREPARE}; {SEND}"))?;
        let kept = wait_kept(&shell)?;
        restart(node)?;
        shell.run(COMPARE)?;
        node.stop()?;
        shell.says(&format!("muster log inspect $D; mv {kept} away"), "of busy/0")?;
        shell.fails("muster log inspect $D", "is missing")?;
        let name = kept.rsplit('/').next().unwrap_or_default();
        shell.run(&format!("cp away {kept}; printf '#' | dd of={kept} bs=1 seek=30000000 conv=notrunc"))?;
        shell.fails("muster log inspect $D > /dev/null", name)?;
        shell.fails("muster log inspect $D > /dev/null", "busy/0")?;
        shell.run(&format!("mv away {kept}; muster recover --data-dir $D --yes"))?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.run(COMPARE).map(drop)
    });
}

#[test]
#[ignore = "part of make test-long, needs root"]
fn deleted_neighbours_leave_them_and_free_their_space() {
    Folder::scenario("kept-erasure", |folder| {
        let disk = LoopDisk::mount(&folder.path().join("disk"), 2_048)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].data_dir = disk.path().join("node1");
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        let shell = shell_for(folder, node);
        shell.run(&format!(
            "{PREPARE}; muster topic create deleted; muster topic create small; split -n l/20 sent part-
             for part in part-*; do
               $K -P -t busy < $part; sed s/^/personal-record/ $part | $K -P -t deleted
               echo personal-small | $K -P -t small; muster kv put customer personal-key
             done"
        ))?;
        let kept = wait_kept(&shell)?;
        shell.run(&format!("for what in record small key; do grep -q personal-$what {kept}; done"))?;
        shell.run("muster topic delete deleted; muster topic delete small; muster kv delete customer")?;
        restart(node)?;
        wait_until(ERASED_WITHIN, "no file holds what was deleted", || {
            let mib = log_bytes(node)? / MIB;
            ensure!(mib < 260 + 2 * 64 + 10, "{mib} MiB are on the disk");
            shell.run("! grep -r -l personal- $D/journal")
        })?;
        restart(node)?;
        shell.run(&format!("test -f {kept}; {COMPARE}")).map(drop)
    });
}

#[test]
#[ignore = "part of make test-long"]
fn damage_is_repaired_without_a_consumer_and_a_backup_has_everything() {
    Folder::scenario("kept-damage", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = shell_for(folder, &cluster.nodes[2]);
        shell.run(&format!("{PREPARE}; {SEND}"))?;
        let kept = wait_kept(&shell)?;
        shell.run(&format!("dd if=/dev/zero of={kept} bs=1M seek=3 count=2 conv=notrunc"))?;
        restart(&mut cluster.nodes[2])?;
        wait_until(4 * PATIENCE, "the scrubber has had the records repaired", || {
            shell.run(&format!(
                "test $(dd if={kept} bs=1M skip=3 count=2 status=none | tr -d '\\0' | wc -c) -gt 2000000"
            ))
        })?;
        wait_tolerant(&cluster.nodes[2])?;
        cluster.nodes[0].kill()?;
        shell.run(COMPARE)?;
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.run("muster backup create --store $PWD/store")?;
        shell.run("muster topic delete busy; muster backup restore latest --store $PWD/store --topic busy")?;
        shell.run(COMPARE).map(drop)
    });
}

#[test]
#[ignore = "part of make test-long, needs ../shared/released"]
fn none_are_kept_while_release_0_2_may_come_back() {
    Folder::scenario("kept-upgrade", |folder| {
        let release = RELEASE_0_2.unpack(folder)?;
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().for_each(|node| node.program = Some(release.clone()));
        cluster.form()?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = shell_for(folder, &cluster.nodes[2]);
        shell.run(&format!("muster cluster hold; {PREPARE}"))?;
        for program in [None, Some(release), None] {
            let mut load = shell.start("load", SEND)?;
            (0..3).try_for_each(|at| replace(&mut cluster, at, program.clone()))?;
            let sent = load.wait(4 * PATIENCE)?;
            ensure!(sent.status.success(), "{}", sent.text());
            shell.run(&format!("{SEND}; ls $D/journal/archive-*; ! ls node?/journal/kept-*"))?;
        }
        shell.run(&format!("muster cluster release; {SEND}"))?;
        wait_kept(&shell)?;
        shell
            .run("test \"$($K -C -q -e -t busy | cksum)\" = \"$(for _ in $(seq 7); do cat sent; done | cksum)\"")
            .map(drop)
    });
}
