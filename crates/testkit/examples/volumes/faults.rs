//! What a guest notices when nodes fail.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use testkit::volumes::{await_host, await_whole, export};
use testkit::{Cluster, Folder, Shell, Start};

use crate::{SINGLE_WRITES, VOLUME, fio, rounds};

const PATIENCE: Duration = Duration::from_secs(120);

pub fn measure(folder: &Folder) -> Result<()> {
    let cluster = &mut Cluster::start(folder, 3)?;
    let shell = &export(folder, cluster, "1G")?;
    println!("a follower is killed: the longest write takes {:.3} s", rounds(|| kill_follower(cluster, shell))?);
    println!(
        "a replica returns: it fetches {:.2} times the changed blocks",
        rounds(|| return_replica(cluster, shell))?
    );
    let restart = rounds(|| {
        let began = Instant::now();
        cluster.nodes[0].kill()?;
        cluster.nodes[0].start(&Start::Up)?;
        shell.run("qemu-io -f raw $NBD -c 'write 0 8k'")?;
        let seconds = began.elapsed().as_secs_f64();
        await_whole(cluster, "raw").map(|_| seconds)
    })?;
    println!("the guest's daemon is killed and started: the next write ends after {restart:.2} s");
    shell.run("muster vm delete raw; muster volume create data --replicas 3; muster volume create local")?;
    for flags in ["", "--volume local:/data", "--volume data:/data"] {
        println!("vm create --wait {flags}: {:.1} s", rounds(|| boot(shell, flags))?);
    }
    for (name, flags) in [("without", ""), ("with", "--volume data:/data")] {
        shell.run(&format!("muster vm create {name} {flags} --wait"))?;
        println!("its host is killed: a VM {name} a volume runs after {:.1} s", rounds(|| fail_over(cluster, name))?);
        shell.run(&format!("muster vm delete {name}"))?;
    }
    Ok(())
}

fn boot(shell: &Shell, flags: &str) -> Result<f64> {
    let began = Instant::now();
    shell.run(&format!("muster vm create boot {flags} --wait"))?;
    let seconds = began.elapsed().as_secs_f64();
    shell.run("muster vm delete boot; muster vm wait boot --until gone").map(|_| seconds)
}

fn revive(cluster: &mut Cluster, place: usize) -> Result<()> {
    cluster.nodes[place].start(&Start::Up)?;
    cluster.wait_ready(PATIENCE)?;
    await_whole(cluster, "raw").map(drop)
}

fn kill_follower(cluster: &mut Cluster, shell: &Shell) -> Result<f64> {
    shell.run("touch began")?;
    let report = std::thread::scope(|scope| {
        let writer = scope.spawn(|| fio(shell, VOLUME, &format!("{SINGLE_WRITES} --time_based --runtime=4")));
        shell.soon_says("find node1/volumes -newer began", "stamps")?;
        cluster.nodes[2].kill()?;
        writer.join().map_err(|_| anyhow!("the writer has panicked"))?
    })?;
    revive(cluster, 2)?;
    Ok(report["lat_ns"]["max"].as_f64().context("fio has no latency")? / 1e9)
}

fn return_replica(cluster: &mut Cluster, shell: &Shell) -> Result<f64> {
    let equal = "cmp node1/volumes/replica-*/stamps node3/volumes/replica-*/stamps; echo equal";
    shell.soon_says(equal, "equal")?;
    cluster.nodes[2].kill()?;
    fio(shell, VOLUME, "--rw=write --bs=1M --iodepth=4 --size=32M --loops=8")?;
    revive(cluster, 2)?;
    shell.soon_says(equal, "equal")?;
    Ok(await_whole(cluster, "raw")?["copies"][2]["fetched_bytes"].as_f64().context("no figure")? / f64::from(32 << 20))
}

/// The host never leads `__meta`, whose election would take a random time.
fn fail_over(cluster: &mut Cluster, vm: &str) -> Result<f64> {
    let host = await_host(cluster, vm, None)?;
    while cluster.meta_leader(PATIENCE)? == host {
        cluster.nodes[host].stop()?;
        revive(cluster, host)?;
    }
    let began = Instant::now();
    cluster.nodes[host].kill_machine()?;
    await_host(cluster, vm, Some(host))?;
    let seconds = began.elapsed().as_secs_f64();
    revive(cluster, host).map(|()| seconds)
}
