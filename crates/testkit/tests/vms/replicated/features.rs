//! A guest's files stay the same through all that can be done with a volume.

use anyhow::{Result, ensure};
use testkit::volumes::{await_host, await_whole};
use testkit::{Cluster, Folder, Shell, Start};

use crate::witness::PATIENCE;

/// `fill NAME` gives the VM `db` a new file. `holds NAME [VM]` compares it as read from the disk.
const FUNCTIONS: &str = "fill() { muster exec db -- sh -ec 'head -c 6000000 /dev/urandom >/data/file; sync; md5sum /data/file' >$1; }
    holds() { muster vm wait ${2:-db}; muster exec ${2:-db} -- sh -ec 'echo 3 >/proc/sys/vm/drop_caches; md5sum /data/file' | cmp - $1; }
    stop() { muster vm stop db; muster vm wait db --until stopped; }";
/// A live move would keep the guest and take its volumes along. These tests are about what a new guest finds.
const DRAINS_RESTART: &str = "muster cluster configure --config vm.move.on.drain=false";

fn start(folder: &Folder, nodes: usize, flags: &str) -> Result<(Cluster, Shell)> {
    let cluster = Cluster::start(folder, nodes)?;
    let shell = Shell::new(folder, &cluster.nodes[0]).with(FUNCTIONS);
    shell.run(&format!(
        "muster volume create data --size 100M {flags}; muster vm create db --volume data:/data --wait; fill first"
    ))?;
    Ok((cluster, shell))
}

#[test]
#[ignore = "part of the vms suite"]
fn a_replicated_volume_grows_and_is_copied_and_restored() {
    Folder::scenario("copies", |folder| {
        let (cluster, shell) = start(folder, 3, "--replicas 3")?;
        shell.fails("muster volume create more --replicas 5", "5 replicas need 5 nodes")?;
        shell.run("muster volume snapshot data first; muster volume grow data --size 400M; fill second")?;
        shell.run("test $(muster exec db -- df -m /data | awk 'END { print $2 }') -gt 300")?;
        let mut writer = shell.start("writer", "muster exec db -- sh -ec 'until [ -e /enough ]; do dd if=/dev/zero of=/data/busy bs=1M count=4 conv=fsync; done'")?;
        shell.run("muster volume clone data twin; mkdir store; muster backup create --store $PWD/store; muster exec db -- touch /enough")?;
        ensure!(writer.wait(PATIENCE)?.status.success(), "{}", writer.output());
        shell.run("stop; muster volume restore data first; muster vm start db; holds first")?;
        shell.run("for it in one two; do muster vm create $it --volume twin:/data:ro; done; holds second one; holds second two")?;
        shell.run("muster backup restore latest --store $PWD/store --volume data --as saved; muster vm create three --volume saved:/data; holds second three")?;
        ensure!(await_whole(&cluster, "saved")?["replicas"] == 3, "it is restored as a local volume");
        shell.run("muster vm delete db one two three; muster volume delete data twin saved")?;
        shell.soon_says("echo left $(find . -name 'replica-*' | wc -l)", "left 0")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_volume_is_moved_and_converted_and_outlives_its_nodes() {
    Folder::scenario("moves", |folder| {
        let (mut cluster, shell) = start(folder, 4, "--node node2")?;
        shell.run(DRAINS_RESTART)?;
        shell.run("muster volume snapshot data first; fill second; muster node drain node2 --move-volumes --wait; holds second")?;
        ensure!(await_host(&cluster, "db", None)? != 1, "the VM has stayed");
        shell.run(
            "echo 'volumes: [{name: data, replicas: 3}]' >three.yaml; muster apply --yes -f three.yaml; holds second",
        )?;
        shell
            .run("muster node resume node2; muster node drain node3 --wait; holds second; muster node resume node3")?;
        shell.says("muster volume inspect data -o json | tr -d ' \n'", r#""nodes":["node1","node2","node4"]"#)?;
        cluster.nodes[3].kill_machine()?;
        shell.soon_says("muster node remove node4 --wait", "has left")?;
        await_whole(&cluster, "data")?;
        shell.run("holds second; muster volume update data --replicas 2; fill third")?;
        await_whole(&cluster, "data")?;
        shell.run("muster volume update data --replicas 1 --node node3; holds third; stop; muster volume restore data first; muster vm start db; holds first; stop")?;
        crate::disks::ensure_clean(&cluster.nodes[0], "data")?;
        shell.soon_says("echo left $(find node[123]/volumes -name disk | wc -l)", "left 1")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_writes_through_restarts_and_a_recovery_keeps_its_files() {
    Folder::scenario("restarts", |folder| {
        let (mut cluster, shell) = start(folder, 3, "--replicas 3")?;
        shell.run("muster vm update db --node node1 --wait
             muster exec db -- sh -c 'sh -ec \"until [ -e /enough ]; do
                 dd if=/data/file of=/data/copy bs=64k conv=fsync; echo 3 >/proc/sys/vm/drop_caches; cmp /data/file /data/copy; touch /round
             done; touch /unharmed\" >/dev/null 2>&1 &'")?;
        for place in [0, 1, 0, 2, 0] {
            cluster.nodes[place].kill()?;
            cluster.nodes[place].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
            shell.soon_says("muster exec db -- rm /round; echo written", "written")?;
        }
        shell.soon_says("muster exec db -- sh -c 'touch /enough; ls /unharmed'", "unharmed")?;
        shell.run("muster exec db -- sh -c 'echo not synced >/data/file; md5sum /data/file' >unsynced")?;
        cluster.nodes[0].signal(testkit::Signal::Interrupt)?;
        cluster.nodes[0].wait_for_end(PATIENCE)?;
        ensure!(cluster.nodes[0].hypervisors().is_empty(), "the guest has not ended");
        cluster.nodes[0].start(&Start::Up)?;
        shell.soon_says("holds unsynced; echo kept", "kept")?;
        shell.run("fill second")?;
        cluster.nodes.iter_mut().try_for_each(testkit::Node::kill_machine)?;
        shell.run(&format!("muster recover --data-dir {} --yes", cluster.nodes[0].data_dir.display()))?;
        cluster.nodes[0].start(&Start::Up)?;
        cluster.nodes[0].wait_ready(PATIENCE)?;
        shell.soon_says("muster vm start db; holds second; muster volume list", "degraded")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn apps_and_jobs_keep_their_files_through_a_drain_a_failover_and_a_restore() {
    Folder::scenario("workloads", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!("muster image import box {}", testkit::guest_image::busybox(folder).display()))?;
        shell.run(
            r#"cat >compose.yaml <<'END'
name: shop
services:
  db:
    image: box
    command: [sh, -c, 'echo >>/data/starts; sync; echo start $$(wc -l </data/starts); exec tail -f /dev/null']
    volumes: ['data:/data']
volumes:
  data: {x-muster: {replicas: 2, size: 64M}}
END
             muster apply --yes --wait; sed -i 's/replicas: 2/replicas: 3/' compose.yaml; muster apply --yes"#,
        )?;
        let vm = await_whole(&cluster, "shop-data")?["vms"][0].clone();
        let host = &cluster.nodes[await_host(&cluster, vm.as_str().unwrap_or_default(), None)?].name;
        shell.run(&format!("{DRAINS_RESTART}; muster node drain {host} --wait; muster node resume {host}"))?;
        shell.soon_says("muster app logs shop-db", "start 2")?;

        shell.run("muster app scale shop-db 0 --wait; muster cluster configure --config volume.default.replicas=3; muster volume create work --size 64M
             muster job create once --image box --volume work:/work -- sh -c 'cat /work/done || { echo continued >/work/done; sync; echo halfway; tail -f /dev/null; }'
             muster job run once")?;
        shell.soon_says("muster job logs once", "halfway")?;
        let vm = await_whole(&cluster, "work")?["vms"][0].clone();
        let host = await_host(&cluster, vm.as_str().unwrap_or_default(), None)?;
        cluster.nodes[host].kill_machine()?;
        let shell = Shell::new(folder, &cluster.nodes[(host + 1) % 3]);
        shell.soon_says("muster job logs once", "continued")?;
        shell.run("mkdir store; muster backup create --store $PWD/store")?;
        drop(cluster);

        Folder::scenario("restored", |other| {
            let cluster = Cluster::start(other, 3)?;
            let shell = Shell::new(folder, &cluster.nodes[0]);
            shell.run("muster backup restore latest --store $PWD/store; muster app scale shop-db 1 --wait")?;
            ensure!(await_whole(&cluster, "shop-data")?["replicas"] == 3, "it is restored as a local volume");
            shell.soon_says("muster app logs shop-db", "start 3")
        });
        Ok(())
    });
}
