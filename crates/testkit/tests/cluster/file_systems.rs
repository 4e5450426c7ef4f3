//! A node on each supported file system: power cuts, retention, erasure and a full disk.

use std::time::Duration;

use testkit::{Cluster, FileSystem, Folder, LoopDisk, Node, Shell, Start, wait_until};

use crate::support::PATIENCE;

const ERASED_WITHIN: Duration = Duration::from_secs(600);
const COMPARE: &str = "$K -C -q -e -t slow | cmp - sent";
/// Writes 200 MB that expire, mixed with 10 MB that stay.
const WRITE: &str = "for turn in $(seq 10); do
    $K -P -t busy < expiring; head -c 750000 /dev/urandom | base64 -w 99999 | tee -a sent | $K -P -t slow
done";

fn restart(node: &mut Node) -> anyhow::Result<()> {
    node.kill()?;
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)
}

fn holds_on(file_system: FileSystem) {
    Folder::scenario(&format!("{file_system:?}"), |folder| {
        let disk = LoopDisk::mount_as(file_system, &folder.path().join("disk"), 1_500)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].data_dir = disk.path().join("node1");
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!(
            "K='kcat -b {} -X enable.idempotence=true'; used() {{ sync -f disk; df -m --output=used disk | tail -1; }}",
            node.kafka
        ));
        shell.says("muster doctor --output json || true", file_system.name())?;
        shell.run(
            "used > empty; muster topic create slow; muster topic create busy --config retention.ms=20000
            head -c 15000000 /dev/urandom | base64 -w 99999 | sed s/^/personal-/ > expiring",
        )?;
        for _ in 0..2 {
            shell.run(WRITE)?;
            disk.cut_power(|| node.kill().map(drop))?;
            node.start(&Start::Up)?;
            node.wait_ready(PATIENCE)?;
            shell.run(COMPARE)?;
        }

        wait_until(ERASED_WITHIN, "the expired records have left the disk", || {
            shell.run("used; test $(used) -lt $(($(cat empty) + 120)) && ! grep -r -l personal- disk/node1")
        })?;

        for restarts_when_full in [false, true] {
            shell.run("muster topic create big; $K -P -t big < expiring")?;
            if file_system == FileSystem::Btrfs {
                // After a snapshot, even overwriting needs space.
                shell.run(&format!("btrfs subvolume snapshot disk disk/snapshot-{restarts_when_full}"))?;
            }
            shell.run("for n in 1 2 3; do dd if=/dev/zero of=disk/filler$n bs=64k conv=fsync || sync -f disk; done")?;
            if restarts_when_full {
                restart(node)?;
            }
            shell.run(&format!("muster --deadline 60s topic delete big; {COMPARE}; rm disk/filler?"))?;
            shell.run(&format!("echo last | tee -a sent | $K -P -t slow; {COMPARE}; sync -f disk"))?;
            // The node takes a new reserve when it starts.
            restart(node)?;
        }
        shell.run(COMPARE).map(drop)
    });
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn ext4() {
    holds_on(FileSystem::Ext4);
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn xfs() {
    holds_on(FileSystem::Xfs);
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn btrfs() {
    holds_on(FileSystem::Btrfs);
}
