//! Rates and costs beside Ceph, `qemu-nbd` and a partition. The systems take turns.

use std::time::Instant;

use anyhow::{Context, Result};
use testkit::volumes::export;
use testkit::{Cluster, Folder, Node, Process, Shell, anonymous_mib, cpu_time, written_bytes};

use crate::{ROUNDS, SINGLE_WRITES, VOLUME, ceph, fio, median, rounds};

const CEPH: &str = "--ioengine=rbd --pool=rbd --rbdname=raw";
const QEMU: &str = "--ioengine=nbd --uri=nbd+unix:///?socket=qemu.sock";
const LARGE_WRITES: &str = "--rw=write --bs=1M --iodepth=16";
const TIMED: &str = "--time_based --runtime=3";

/// The bytes of one run, and its seconds.
type Run = Result<(f64, f64)>;
/// A name, the processes of the servers, and the client.
type System<'a> = (&'a str, &'a [u32], &'a dyn Fn() -> Run);

fn blocks(shell: &Shell, target: &str, job: &str) -> Run {
    let report = fio(shell, target, job)?;
    report["io_bytes"].as_f64().zip(report["runtime"].as_f64().map(|ms| ms / 1e3)).context("fio has no figures")
}

fn records(shell: &Shell, file: &str, flags: &str) -> Run {
    let began = Instant::now();
    let size = shell.run(&format!("kcat -P -b $KAFKA -t records -X acks=all {flags} -l {file}; stat -c %s {file}"))?;
    Ok((size.trim().parse()?, began.elapsed().as_secs_f64()))
}

fn compare(title: &str, unit: f64, systems: &[System<'_>]) -> Result<()> {
    let mut figures = vec![Vec::new(); systems.len()];
    for _ in 0..ROUNDS {
        for ((_, servers, run), figures) in systems.iter().zip(&mut figures) {
            let disk = written_bytes()?;
            let cpu = cpu_time(servers.to_vec())?;
            let (bytes, seconds) = run()?;
            let cpu = cpu_time(servers.to_vec())? - cpu;
            let disk = written_bytes()? - disk;
            figures.push([bytes / unit / seconds, cpu.as_secs_f64() * 1e6 * unit / bytes, disk as f64 / bytes / 3.0]);
        }
    }
    println!("{title}");
    for ((name, ..), figures) in systems.iter().zip(figures) {
        let [rate, cpu, disk] = [0, 1, 2].map(|column| median(figures.iter().map(|it| it[column])));
        println!(
            "  {name:10} {rate:7.0} per s, {cpu:6.0} µs of the servers' CPU each, {disk:.2} disk bytes per byte and node"
        );
    }
    Ok(())
}

pub fn measure(folder: &Folder) -> Result<()> {
    let cluster = Cluster::start(folder, 3)?;
    let nodes: &[u32] = &Vec::from_iter(cluster.nodes.iter().filter_map(Node::pid));
    let memory =
        |when| println!("anonymous MiB {when}: {:?}", Vec::from_iter(nodes.iter().map(|pid| anonymous_mib(*pid))));
    memory("without a volume");
    let shell = &export(folder, &cluster, "100G")?
        .with(&format!("export CEPH_CONF=$PWD/ceph.conf KAFKA={}", cluster.nodes[0].kafka));
    memory("with one of 100 GiB");
    fio(shell, VOLUME, &format!("{SINGLE_WRITES} --size=100G --number_ios=10000"))?;
    memory("after single writes all over it");
    fio(shell, VOLUME, LARGE_WRITES)?;
    memory("after large writes");

    shell.run("muster topic create records --partitions 1; head -c 192M /dev/urandom | base64 -w 8191 >many; head -n 5000 many >few")?;
    let ceph = ceph::start(shell)?;
    let qemu = shell.start("qemu-nbd", "exec qemu-nbd -t -f raw -k $PWD/qemu.sock many")?;
    let osds: &[u32] = &Vec::from_iter(ceph.iter().map(Process::pid));
    let one_by_one = "-X linger.ms=0 -X batch.num.messages=1 -X max.in.flight=1 -X socket.nagle.disable=true";
    for (title, unit, job, file, flags) in [
        ("writes of 1 MiB, 16 at a time", 1_048_576.0, LARGE_WRITES, "many", ""),
        ("durable writes of 8 KiB, one at a time", 8_192.0, &format!("{SINGLE_WRITES} {TIMED}"), "few", one_by_one),
    ] {
        compare(
            title,
            unit,
            &[
                ("volume", nodes, &|| blocks(shell, VOLUME, job)),
                ("Ceph", osds, &|| blocks(shell, CEPH, job)),
                ("partition", nodes, &|| records(shell, file, flags)),
            ],
        )?;
    }
    for (kib, depth) in [(8, 1), (8, 16), (1_024, 16)] {
        let job = &format!("--rw=randread --bs={kib}k --iodepth={depth} {TIMED}");
        let title = format!("cached reads of {kib} KiB, {depth} at a time");
        compare(
            &title,
            f64::from(kib << 10),
            &[
                ("volume", nodes, &|| blocks(shell, VOLUME, job)),
                ("qemu-nbd", &[qemu.pid()], &|| blocks(shell, QEMU, job)),
            ],
        )?;
    }
    drop(ceph);

    let terms = cluster.nodes[0].terms()?;
    let rate = || records(shell, "many", "").map(|(bytes, seconds)| bytes / seconds);
    let kept = rounds(|| {
        let alone = rate()?;
        let _guest = shell.start(
            "guest",
            &format!(
                "exec fio --thread --name=guest {VOLUME} --size=1G --rw=write --bs=64k --iodepth=16 --rate=10000000"
            ),
        )?;
        Ok(rate()? / alone)
    })?;
    let elections = if terms == cluster.nodes[0].terms()? { "no" } else { "some" };
    println!("beside 10 MB/s of a volume, a partition keeps {kept:.2} of its rate, with {elections} elections");
    Ok(())
}
