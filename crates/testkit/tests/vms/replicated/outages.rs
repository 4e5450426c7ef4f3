//! Hosts of a replicated volume are shut down, lost, away, or set back.

use anyhow::{Result, ensure};
use testkit::volumes::{await_host, await_whole};
use testkit::{Cluster, Enclave, Folder, Network, Shell, Signal, Start, muster_binary, wait_until};

use crate::witness::PATIENCE;

const FUNCTIONS: &str = r#"guest() { muster exec db -- sh -ec "$1"; }"#;

fn start(folder: &Folder, nodes: usize, vm_flags: &str) -> Result<(Cluster, Shell)> {
    let cluster = Cluster::start(folder, nodes)?;
    let shell = Shell::new(folder, &cluster.nodes[0]).with(FUNCTIONS);
    shell.run(&format!(
        "muster volume create data --size 64M --replicas {nodes}; muster vm create db --volume data:/data {vm_flags} --wait"
    ))?;
    await_whole(&cluster, "data")?;
    Ok((cluster, shell))
}

#[test]
#[ignore = "part of the vms suite"]
fn unsynced_files_outlast_a_shutdown_of_all_hosts() {
    Folder::scenario("all-down", |folder| {
        let (mut cluster, shell) = start(folder, 3, "")?;
        shell.soon_says("muster node can-restart node1; guest 'seq 5000 >/data/report'", "")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.signal(Signal::Interrupt))?;
        cluster.nodes.iter_mut().try_for_each(|node| node.wait_for_end(PATIENCE).map(drop))?;
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        shell.soon_says("guest 'wc -l </data/report'", "5000")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_whose_host_shuts_down_last_is_named_as_unclean() {
    Folder::scenario("in-turn", |folder| {
        let (mut cluster, shell) = start(folder, 3, "--node node1 --stop-grace 1s")?;
        shell.soon_says("muster node can-restart node1; guest 'seq 5000 >/data/report'", "")?;
        for node in cluster.nodes.iter_mut().rev() {
            node.signal(Signal::Interrupt)?;
            node.wait_for_end(PATIENCE)?;
        }
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        shell.soon_says("muster vm history db", "unclean-shutdown")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn ctrl_c_of_a_development_cluster_waits_for_a_slow_guest() {
    // The guest is held up for longer than a node without guests gets for its stop.
    const HOLD_UP: &str =
        "pid=$(pidof qemu-system-x86_64); kill -STOP $pid; (sleep 13; kill -CONT $pid) >/dev/null 2>&1 &";
    Folder::scenario("dev-guest", |folder| {
        // The development cluster has no network, so another one fetches the kernel.
        drop(start(folder, 2, "")?);
        let dev =
            || Enclave::start(Network::Loopback, &["dev", "--nodes", "3", "--data-dir", "dev"], "dev", folder.path());
        let insist = |enclave: &Enclave, arguments: &[&str]| {
            let muster = muster_binary()?.display().to_string();
            wait_until(PATIENCE, &arguments.join(" "), || {
                let ended = enclave.run(&muster, arguments)?;
                ensure!(ended.status.success(), "{}", ended.text());
                Ok(ended.text())
            })
        };
        let enclave = dev()?;
        insist(&enclave, &["node", "can-restart", "node3"])?;
        insist(&enclave, &["volume", "create", "data", "--size", "64M", "--replicas", "3"])?;
        insist(&enclave, &["vm", "create", "db", "--volume", "data:/data"])?;
        insist(&enclave, &["exec", "db", "--", "sh", "-c", "echo saved >/data/state"])?;
        enclave.run("sh", &["-c", HOLD_UP])?;
        let said = enclave.interrupt()?.text();
        ensure!(said.contains("waiting for VMs") && !said.contains("is killed"), "{said}");

        let state = insist(&dev()?, &["exec", "db", "--", "cat", "/data/state"])?;
        ensure!(state.contains("saved"), "the file has {state:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn one_of_two_replicas_goes_on_once_the_other_host_is_removed() {
    Folder::scenario("one-of-two", |folder| {
        let (mut cluster, shell) = start(folder, 2, "--node node1")?;
        shell.run("guest 'echo before >/data/file; sync'")?;
        cluster.nodes[1].kill_machine()?;
        shell.soon_says("muster node remove node2 --wait", "has left")?;
        shell.says(
            "guest 'echo after >>/data/file; sync; echo 3 >/proc/sys/vm/drop_caches; cat /data/file'",
            "before\nafter",
        )
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn one_of_three_replicas_goes_on_if_the_operator_accepts_a_loss() {
    Folder::scenario("one-of-three", |folder| {
        let mut cluster = Cluster::start(folder, 5)?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with(FUNCTIONS);
        shell.run("muster volume create data --size 64M --replicas 3")?;
        let volume = await_whole(&cluster, "data")?;
        let holders = volume["nodes"].as_array().into_iter().flatten().filter_map(|name| name.as_str());
        let lost = Vec::from_iter(holders.filter(|name| *name != "node1").take(2));
        shell.run("muster vm create db --node node1 --volume data:/data --stop-grace 1s --wait; guest 'seq 5000 >/data/file; sync'")?;
        shell.soon_says("muster volume snapshot data before; muster node can-restart node1", "")?;
        cluster.nodes.iter_mut().filter(|node| lost.contains(&&*node.name)).try_for_each(|node| node.kill_machine())?;
        shell.soon_says(&format!("muster node remove {}; muster node remove {}", lost[0], lost[1]), "")?;
        let accept = format!("muster node remove {} --allow-data-loss", lost[0]);
        shell.fails(&accept, "VM db uses it")?;
        shell.soon_says(&format!("muster vm stop db; {accept} --wait"), "has left")?;
        await_whole(&cluster, "data")?;
        shell.says("muster vm start db; muster vm wait db; guest 'wc -l </data/file'", "5000")?;
        shell.run("muster volume clone data earlier --snapshot before").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn an_older_copy_of_a_replica_is_replaced_and_never_read() {
    Folder::scenario("older-copy", |folder| {
        let (mut cluster, shell) = start(folder, 3, "--node node1")?;
        shell.run(
            "guest 'echo old >/data/file; sync'; cp -a node1/volumes earlier
            guest 'echo new >/data/file; for round in 1 2 3 4 5 6 7 8; do dd if=/dev/zero of=/data/busy bs=1M count=40 conv=fsync; done'
            muster vm stop db; muster vm wait db --until stopped",
        )?;
        cluster.nodes[0].stop()?;
        shell.run("rm -r node1/volumes; mv earlier node1/volumes")?;
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.says("muster vm start db; muster vm wait db; guest 'cat /data/file'", "new")?;
        cluster.nodes[0].wait_logged("older than its log", PATIENCE)?;
        await_whole(&cluster, "data").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_gets_the_size_to_which_its_volume_grew_while_its_node_was_away() {
    Folder::scenario("grown-away", |folder| {
        let (mut cluster, shell) = start(folder, 3, "--node node2")?;
        let boot = shell.run("guest 'cat /proc/sys/kernel/random/boot_id'")?;
        cluster.nodes[1].kill()?;
        shell.run("muster volume grow data --size 300M")?;
        cluster.nodes[1].start(&Start::Up)?;
        let has_grown = "test $(df -m /data | tail -1 | tr -s \" \" | cut -d\" \" -f2) -gt 200";
        shell.soon_says(&format!("guest '{has_grown}; cat /proc/sys/kernel/random/boot_id'"), &boot)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_reader_sees_what_a_crashed_writer_had_synced_and_changes_nothing() {
    Folder::scenario("read-after-crash", |folder| {
        let (mut cluster, shell) = start(folder, 3, "--node node2")?;
        shell.run("guest 'for number in $(seq 20); do echo $number | dd of=/data/order$number conv=fsync; done'")?;
        let host = await_host(&cluster, "db", None)?;
        cluster.nodes[host].kill_machine()?;
        shell.soon_says("muster vm delete db", "")?;
        cluster.nodes[host].start(&Start::Up)?;
        shell.run("muster vm wait db --until gone; muster vm create db --volume data:/data:ro --wait")?;
        shell.says("guest 'cat /data/order* | wc -l'", "20")?;
        shell.fails("guest 'touch /data/more'", "Read-only")?;
        shell.says("/sbin/dumpe2fs -h node1/volumes/replica-*/disk", "needs_recovery")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn replicas_on_disks_that_were_not_mounted_work_again() {
    Folder::scenario("unmounted", |folder| {
        let (mut cluster, shell) = start(folder, 3, "")?;
        // Without a checkpoint, the replicas would make their files again from the log.
        shell.run(
            "guest 'seq 5000 >/data/report; for round in $(seq 8); do dd if=/dev/zero of=/data/busy bs=1M count=40 conv=fsync; done'
            muster vm stop db; muster vm wait db --until stopped",
        )?;
        cluster.nodes.iter_mut().try_for_each(|node| node.stop().map(drop))?;
        shell.run("for node in node1 node2 node3; do mv $node/volumes $node.disk; done")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        shell.soon_says("muster volume inspect data", "stalled")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.stop().map(drop))?;
        shell.run("for node in node1 node2 node3; do rm -rf $node/volumes; mv $node.disk $node/volumes; done")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        shell.soon_says("muster vm start db; muster vm wait db; guest 'wc -l </data/report'", "5000")
    });
}
