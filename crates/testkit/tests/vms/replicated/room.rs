//! Replicated volumes on hosts whose disks others have filled.

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::volumes::await_whole;
use testkit::{Cluster, Folder, LoopDisk, Shell, wait_until};

use crate::witness::PATIENCE;

/// `leave NODE MIB` fills a node's disk until only so much is left beyond the reserve of volumes.
const FUNCTIONS: &str = r#"leave() { fallocate -l $(($(df -m --output=avail disk-$1 | tail -1) - 512 - $2))M disk-$1/filler; }
    guest() { muster exec db -- sh -ec "$1"; }"#;

/// The disks must be dropped after the cluster.
fn start(folder: &Folder, nodes: usize) -> Result<(Vec<LoopDisk>, Cluster, Shell)> {
    let mut cluster = Cluster::prepare(folder, nodes)?;
    let mut disks = Vec::new();
    for node in &mut cluster.nodes {
        let disk = LoopDisk::mount(&folder.path().join(format!("disk-{}", node.name)), 2_500)?;
        node.data_dir = disk.path().join("data");
        disks.push(disk);
    }
    cluster.form()?;
    cluster.wait_ready(PATIENCE)?;
    let shell = Shell::new(folder, &cluster.nodes[0]).with(FUNCTIONS);
    Ok((disks, cluster, shell))
}

fn holders(volume: &Value) -> Vec<&str> {
    volume["nodes"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

#[test]
#[ignore = "part of the vms suite"]
fn replicas_avoid_and_leave_full_disks_and_the_sound_ones_stay() {
    Folder::scenario("room", |folder| {
        let (_disks, cluster, shell) = start(folder, 4)?;
        let await_holders = |wanted: &[&str]| {
            wait_until(PATIENCE, "the replicas are on nodes with room", || {
                let volume = await_whole(&cluster, "data")?;
                ensure!(holders(&volume) == wanted, "{volume}");
                Ok(())
            })
        };
        shell.run("leave node2 -300; muster volume create data --size 200M --replicas 3")?;
        await_holders(&["node1", "node3", "node4"])?;
        shell.run(
            "muster vm create db --node node1 --volume data:/data --wait; rm disk-node2/filler; leave node3 -300",
        )?;
        let sum = shell.run("guest 'head -c 20000000 /dev/urandom >/data/file; sync; md5sum /data/file'")?;
        await_holders(&["node1", "node2", "node4"])?;
        shell
            .run("leave node2 -300; guest 'cp /data/file /data/copy; sync'; muster volume update data --replicas 2")?;
        await_holders(&["node1", "node4"])?;
        shell.run("leave node4 20")?;
        shell.fails("muster volume snapshot data big", "free some space")?;
        shell.says("guest 'echo 3 >/proc/sys/vm/drop_caches; cmp /data/file /data/copy; md5sum /data/file'", &sum)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_volume_that_has_filled_its_hosts_is_cleaned_after_a_restart() {
    Folder::scenario("filled", |folder| {
        let (_disks, cluster, shell) = start(folder, 3)?;
        shell.run(
            "muster volume create data --replicas 3; muster vm create db --volume data:/data --stop-grace 1s --wait
            guest 'seq 1000 >/data/kept; head -c 50000000 /dev/zero >/data/old.log; sync'
            for node in node1 node2 node3; do leave $node 5; done
            guest 'dd if=/dev/zero of=/data/new.log bs=1M count=30 conv=fsync >/dev/null 2>&1 &'",
        )?;
        shell.soon_says("muster status || true", "restart its VM")?;
        // The alert comes before the nodes have reported, so a first move may begin. It must not be in the way either.
        shell.soon_says("muster vm move db --cancel || true; muster vm move db 2>&1 || true", "is stalled")?;
        shell.run("muster vm restart db")?;
        shell.soon_says(
            "timeout 20 $MUSTER_BIN exec db -- sh -ec 'rm -f /data/*.log; sync; wc -l </data/kept'",
            "1000",
        )?;
        await_whole(&cluster, "data").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_replica_that_has_not_fit_is_not_built_there_again() {
    Folder::scenario("misfit", |folder| {
        let (_disks, _cluster, shell) = start(folder, 3)?;
        shell.run(
            "leave node3 -300; muster volume create data --size 200M --replicas 2
            muster vm create db --node node1 --volume data:/data --wait; guest 'head -c 110000000 /dev/zero | tr \\\\0 x >/data/file; sync'
            rm disk-node3/filler; leave node3 80",
        )?;
        let shell = shell.with("copies() { muster volume inspect data -o json | jq -c '[.copies[].node] | sort'; }");
        shell.run("muster node drain node2")?;
        shell.soon_says("copies", "node3")?;
        shell.soon_says("copies", r#"["node1","node2"]"#)?;
        shell
            .says("muster node wait node2; for look in $(seq 50); do copies; done | grep -c node3 || true", "\n0\n")?;
        shell.run("rm disk-node3/filler")?;
        shell.soon_says("copies", r#"["node1","node3"]"#)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_move_is_aborted_when_its_guests_volume_stalls() {
    Folder::scenario("stall-in-move", |folder| {
        let (_disks, _cluster, shell) = start(folder, 3)?;
        shell.run(
            "muster volume create data --replicas 3; muster vm create db --volume data:/data --stop-grace 1s --wait
            muster cluster configure --config vm.move.rate.bytes=1048576; muster vm move db
            for node in node1 node2 node3; do leave $node 5; done
            guest 'dd if=/dev/zero of=/data/new.log bs=1M count=12 conv=fsync >/dev/null 2>&1 &'",
        )?;
        shell.soon_says("muster vm inspect db", "volume data is stalled")?;
        shell.run("rm disk-*/filler")?;
        shell.soon_says("guest 'sync; wc -c </data/new.log'", "12582912")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_restore_avoids_a_host_that_has_just_been_filled() {
    Folder::scenario("restore-room", |folder| {
        let (_disks, _cluster, shell) = start(folder, 2)?;
        shell.run(
            "muster volume create data --node node2; muster volume create tied --node node2
            muster vm create db --node node2 --volume tied:/data --wait; muster backup create --store $PWD/saved
            muster vm delete db; muster vm wait db --until gone; muster volume delete tied
            leave node2 -440; muster backup restore latest --store $PWD/saved --volume data --as old",
        )?;
        shell.says("muster volume inspect old", "node1")?;
        // A VM that is pinned to the full host needs its volume there.
        shell.run("rm disk-node2/filler; leave node2 -200")?;
        shell.says("muster backup restore latest --store $PWD/saved --vm db; muster volume inspect tied", "node2")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_full_file_system_is_an_alert_until_its_volume_grows() {
    Folder::scenario("full-volume", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster volume create data --size 32M; muster vm create db --volume data:/data --wait")?;
        shell.fails("muster exec db -- cp /dev/zero /data/all", "No space left")?;
        shell.soon_says("muster status || true", "muster volume grow data")?;
        shell.run("muster volume grow data --size 100M")?;
        shell.soon_says("muster status -o json | jq -c .alerts", "[]")
    });
}
