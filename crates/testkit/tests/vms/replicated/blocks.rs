//! The clients of QEMU and libnbd use a volume, while its replicas and their disks fail.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::volumes::{await_whole, export};
use testkit::{Cluster, Folder, LoopDisk, Shell, Start, holds_for};

use crate::witness::PATIENCE;

/// Writes new random data to the whole volume of 64 MiB.
const FILL: &str = "head -c 64M /dev/urandom >expected; nbdcopy expected $NBD";
const COMPARE: &str = "nbdcopy $NBD - | cmp - expected";

/// A shell with the folder of each node's replica in `$R1` and so on.
fn with_folders(shell: &Shell, cluster: &Cluster) -> Result<Shell> {
    let volume = await_whole(cluster, "raw")?;
    let folder = volume["copies"][0]["folder"].as_str().context("no folder")?;
    let each =
        (1..).zip(&cluster.nodes).map(|(number, node)| format!("R{number}={}\n", node.data_dir.join(folder).display()));
    Ok(shell.with(&String::from_iter(each)))
}

fn await_equal(shell: &Shell) -> Result<()> {
    shell.soon_says("for it in $R1 $R2 $R3; do cmp $it/disk expected; done; echo equal", "equal")
}

#[test]
#[ignore = "part of the vms suite"]
fn stock_clients_read_what_they_have_written() {
    Folder::scenario("nbd", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = with_folders(&export(folder, &cluster, "64M")?, &cluster)?;
        shell.says("nbdinfo --no-content $NBD", "block_size_minimum: 4096")?;
        shell.says("nbdinfo --map $NBD", "hole,zero")?;
        shell.run("qemu-img convert -f raw -O raw $NBD copy; /sbin/e2fsck -fn copy")?;
        shell.run(FILL)?;
        shell.run("for it in $NBD expected; do
                 qemu-io -f raw -d unmap $it -c 'write -P 1 1000 777' -c 'write -f -P 2 1048000 3M' -c 'write -z 5000000 70001' \\
                     -c 'discard 16M 47M' -c 'aio_write -P 3 8M 4k' -c 'aio_write -P 4 9M 2M' -c aio_flush
             done
             qemu-img compare -f raw -F raw $NBD expected")?;
        shell.run(COMPARE)?;
        await_equal(&shell)?;
        shell.run("test $(du -sm $R2 | cut -f1) -le 19").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn replicas_catch_up_and_are_repaired_and_rebuilt() {
    Folder::scenario("repair", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = with_folders(&export(folder, &cluster, "64M")?, &cluster)?;
        shell.run(FILL)?;
        await_equal(&shell)?;

        // The same 8 MiB are written until the log has moved on.
        cluster.nodes[2].kill()?;
        shell.soon_says("muster status", "volume raw is degraded: 2 of 3 replicas work; node3 does not answer")?;
        shell.run("for it in $NBD expected; do seq -f 'write -P %g 8M 8M' 30 | qemu-io -f raw $it; done")?;
        cluster.nodes[2].start(&Start::Up)?;
        await_equal(&shell)?;
        let fetched = await_whole(&cluster, "raw")?["copies"][2]["fetched_bytes"].as_u64().context("no figure")?;
        ensure!((8 << 20..=12 << 20).contains(&fetched), "it has fetched {fetched} bytes");

        let shell = shell.with("damage() { echo damage | dd of=$1 bs=1 seek=$2 conv=notrunc; }");
        shell.run(&format!(
            "damage $R1/disk 5000; damage $R2/disk 9000; damage $R1/disk 9000; damage $R1/stamps 16000; {COMPARE}"
        ))?;
        await_equal(&shell)?;
        shell.run("for it in $R1 $R2 $R3; do damage $it/disk 0; done")?;
        shell.fails("qemu-io -f raw $NBD -c 'read 0 4k'", "Input/output error")?;
        shell.says("muster status", "volume raw is damaged: no replica has a sound copy of 1 block")?;
        shell.run(FILL)?;

        cluster.nodes[1].kill()?;
        shell.run("rm -r $R2")?;
        cluster.nodes[1].start(&Start::Up)?;
        await_equal(&shell)?;
        await_whole(&cluster, "raw")?;

        cluster.nodes[1..].iter_mut().try_for_each(testkit::Node::kill)?;
        let mut writer = shell.start("writer", FILL)?;
        shell.soon_says("muster status || true", "volume raw is stalled: 1 of 3 replicas work")?;
        holds_for(Duration::from_secs(10), || writer.ensure_running())?;
        cluster.nodes[1..].iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        ensure!(writer.wait(PATIENCE)?.status.success(), "{}", writer.output());
        await_equal(&shell)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_full_or_stuck_disk_of_one_replica_disturbs_nothing_else() {
    Folder::scenario("bad-disk", |folder| {
        let disk = LoopDisk::mount(&folder.path().join("disk"), 1_024)?;
        let mut cluster = Cluster::start(folder, 3)?;
        let link = format!("V={}/volumes; rm -rf $V; ln -s $PWD/disk $V", cluster.nodes[1].data_dir.display());
        Shell::new(folder, &cluster.nodes[0]).run(&format!("{link}; muster topic create orders --partitions 3"))?;
        let shell = with_folders(&export(folder, &cluster, "64M")?, &cluster)?;
        // The balancer would hand a group over, which raises its term too.
        shell.run("muster cluster configure --config balance.enable=false")?;
        let terms = cluster.nodes[0].terms()?;
        let serve = |trouble| {
            shell.run(&format!("{FILL}; {FILL}; {COMPARE}"))?;
            shell.soon_says("muster status", &format!("node2 takes no writes, as its disk {trouble}"))?;
            Shell::new(folder, &cluster.nodes[1])
                .run("for it in a b c d e f; do muster kv put $it 1; muster topic produce orders $it; done")
        };
        shell.run("fallocate -l 600M disk/filler")?;
        serve("is full")?;
        shell.run("rm disk/filler")?;
        await_equal(&shell)?;
        let frozen = disk.freeze()?;
        serve("does not respond")?;
        frozen.thaw()?;
        await_equal(&shell)?;
        let later = cluster.nodes[0].terms()?;
        ensure!(terms.iter().all(|(group, term)| later[group] == *term), "{terms:?} became {later:?}");
        cluster.nodes[1].stop()
    });
}
