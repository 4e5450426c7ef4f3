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
#[ignore = "part of the long suite"]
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
#[ignore = "part of the long suite, needs root"]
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
        // As `tar` and `rsync -a` do, this copy fills the holes.
        node.kill()?;
        shell.run(&format!(
            "cp --sparse=never {kept} copy; cp --sparse=never copy {kept}; test $(du -m {kept} | cut -f1) -ge 64"
        ))?;
        node.start(&Start::Up)?;
        wait_until(ERASED_WITHIN, "the holes are back", || {
            shell.run(&format!("test $(du -m {kept} | cut -f1) -lt 50"))
        })?;
        shell.run(&format!("test -f {kept}; {COMPARE}")).map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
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
#[ignore = "part of the long suite, needs ../shared/released"]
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

#[test]
#[ignore = "part of the long suite"]
fn a_single_node_recovers_its_archive_without_the_wal() {
    Folder::scenario("kept-without-wal", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = shell_for(folder, node);
        shell.run(&format!("{PREPARE}; {SEND}"))?;
        wait_kept(&shell)?;
        shell.soon_says("grep -l busy $D/journal/checkpoint-0-*[0-9]", "checkpoint")?;
        node.kill()?;
        shell.says("rm $D/journal/wal-*; muster recover --data-dir $D --yes", "no wal-* file is left")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.run(
            "$K -C -q -e -t busy > read; test $(wc -l < read) -gt 500; head -n $(wc -l < read) sent | cmp - read",
        )?;
        shell.run("echo later | tee -a read | $K -P -t busy; $K -C -q -e -t busy | cmp - read").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_damaged_state_record_is_rebuilt() {
    Folder::scenario("kept-state", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = shell_for(folder, node);
        shell.run(&format!("{PREPARE}; {SEND}; {SEND}"))?;
        shell.soon_says("ls $D/journal/archive-*[0-9] | sed -n 2p", "archive")?;
        node.kill()?;
        shell.run(
            "for file in $(ls -v $D/journal/archive-*[0-9] | head -2); do
               md5sum $file >> sums; truncate -s -4 $file; printf '####' >> $file
             done; rm -f $D/journal/scrub-1",
        )?;
        node.start(&Start::Up)?;
        wait_until(4 * PATIENCE, "the files are as they were", || shell.run("md5sum -c sums")).map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn an_amended_checkpoint_survives_a_kill_its_loss_and_that_of_the_wal() {
    Folder::scenario("amended", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        // A checkpoint with amendments ends with a whole block.
        let shell = shell_for(folder, node).with("G=$(ls $D/journal | grep -m1 ^archive- | cut -d- -f2)");
        shell.run(&format!("{PREPARE} --config segment.bytes=1048576; {SEND}"))?;
        wait_kept(&shell)?;
        shell.soon_says("grep -l busy $D/journal/checkpoint-0-*[0-9]", "checkpoint")?;
        let is_amended = "test $(($(stat -c %s $D/journal/checkpoint-$G-*) % 4096)) = 0";
        wait_until(PATIENCE, "the checkpoint is amended", || {
            shell.run(&format!("{is_amended} || {{ head -n 700 sent >more; cat more >>sent; $K -P -X enable.idempotence=true -t busy <more; false; }}"))
        })?;
        restart(node)?;
        shell.run(COMPARE)?;
        wait_until(PATIENCE, "it has a duplicate", || {
            shell.run("cmp $D/journal/checkpoint-$G-* $D/journal/duplicate-$G-*")
        })?;
        shell.run("rm $D/journal/checkpoint-$G-*")?;
        restart(node)?;
        shell.run(COMPARE)?;
        node.kill()?;
        shell.run("muster log inspect $D >/dev/null; rm $D/journal/wal-*; muster recover --data-dir $D --yes")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell
            .run("$K -C -q -e -t busy > read; test $(wc -l < read) -gt 500; head -n $(wc -l < read) sent | cmp - read")
            .map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn small_keyed_batches_of_many_partitions_are_read_after_a_kill() {
    for partitions in [64, 1_000] {
        Folder::scenario("scattered", |folder| {
            let mut cluster = Cluster::start(folder, 1)?;
            let node = &mut cluster.nodes[0];
            let shell = shell_for(folder, node);
            shell.run(&format!("head -c 220000000 /dev/urandom | base64 -w 1000 | grep -n '' > sent; muster topic create busy --partitions {partitions}"))?;
            shell.run("$K -P -X enable.idempotence=true -X batch.size=16384 -K: -t busy < sent")?;
            shell.soon_says("ls $D/journal", "archive-")?;
            restart(node)?;
            shell.run("$K -C -q -e -K: -t busy | sort -n | cmp - sent").map(drop)
        });
    }
}

#[test]
#[ignore = "part of the long suite"]
fn a_deleted_index_is_made_again() {
    Folder::scenario("kept-index", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = shell_for(folder, node);
        shell.run(&format!("{PREPARE}; {SEND}"))?;
        wait_kept(&shell)?;
        node.stop()?;
        shell.run("file=$(find $D/journal -name 'archive-*[0-9]' -size -1000k | head -1); echo $file > lost; mv $file original; rm -f $D/journal/scrub-1")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.run(COMPARE)?;
        shell.run("test $(wc -c < $(cat lost)) = $(wc -c < original)").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_lone_survivor_makes_its_index_again_and_is_then_recovered() {
    Folder::scenario("kept-survivor", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = shell_for(folder, &cluster.nodes[0]);
        shell.run(&format!("{PREPARE}; {SEND}"))?;
        wait_kept(&shell)?;
        cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
        let node = &mut cluster.nodes[0];
        shell.run("find $D/journal -name 'archive-*[0-9]' -size -1000k | head -1 > lost; rm $(cat lost)")?;
        shell.fails("muster recover --data-dir $D --yes", "if you start it for a minute")?;
        node.start(&Start::Up)?;
        shell.soon_says("test -s $(cat lost) && echo made", "made")?;
        node.stop()?;
        shell.run("muster recover --data-dir $D --yes")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.run(COMPARE).map(drop)
    });
}
