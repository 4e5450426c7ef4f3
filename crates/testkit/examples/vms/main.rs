//! `make bench`: what VMs cost beside QEMU by hand, and how soon they fail over. Takes about three minutes.
//!
//! `cargo run --release -p testkit --example vms -- [BOOTS] [FAILOVERS]`

mod by_hand;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Start, VmProcess, free_port, guest_image, holds_for, wait_until};

use crate::by_hand::ByHand;

const PATIENCE: Duration = Duration::from_secs(120);
const MEMORY_MIB: u64 = 128;
/// How long a guest has idled when its memory is read.
const IDLE: Duration = Duration::from_secs(1);
const TRANSFER_MIB: usize = 64;

fn main() -> Result<()> {
    let count = |at, usual| std::env::args().nth(at).map_or(Ok(usual), |text| text.parse::<usize>());
    let (boots, failovers) = (count(1, 7)?, count(2, 3)?);
    Folder::scenario("bench-vms", |folder| {
        let cluster = cluster_with_image(folder, 1)?;
        starts(folder, &cluster.nodes[0], boots)?;
        transfers(&cluster.nodes[0])
    });
    Folder::scenario("bench-failover", |folder| fail_over(&mut cluster_with_image(folder, 3)?, failovers));
    Ok(())
}

fn cluster_with_image(folder: &Folder, size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(folder, size)?;
    for node in &mut cluster.nodes {
        node.arguments.extend(["--label".into(), format!("host={}", node.name)]);
    }
    cluster.form()?;
    cluster.wait_ready(PATIENCE)?;
    let imported =
        cluster.nodes[0].cli(&["image", "import", "app", &guest_image::busybox(folder).to_string_lossy()])?;
    ensure!(imported.status.success(), "{}", imported.text());
    Ok(cluster)
}

/// Returns once its program has been started.
fn create(node: &Node, name: &str, mut settings: Value) -> Result<Value> {
    let usual = json!({
        "name": name, "image": "app", "memory_mib": MEMORY_MIB, "egress": ["none"], "command": ["sleep", "9999"],
    });
    for (key, value) in usual.as_object().into_iter().flatten() {
        if settings[key].is_null() {
            settings[key] = value.clone();
        }
    }
    node.api().post("/v1/vms", &settings)?.ok()?;
    running(node, name, "")
}

fn running(node: &Node, name: &str, not_on: &str) -> Result<Value> {
    let api = node.api();
    wait_until(PATIENCE, "the VM runs", || {
        let list = api.get("/v1/vms")?.ok()?;
        let runs = |vm: &&Value| vm["name"] == name && vm["phase"] == "Running" && vm["node"] != not_on;
        list["vms"].as_array().into_iter().flatten().find(runs).cloned().with_context(|| list.to_string())
    })
}

fn delete(node: &Node, name: &str) -> Result<()> {
    node.api().delete(&format!("/v1/vms/{name}"))?.ok()?;
    ensure!(node.cli(&["vm", "wait", name, "--until", "gone"])?.status.success(), "{name} is still there");
    Ok(())
}

/// In turn, so that a busy moment of the host hits both. The first VM waits for the kernel and does not count.
fn starts(folder: &Folder, node: &Node, boots: usize) -> Result<()> {
    let pids = || VmProcess::pairs(node).pop().map(|pair| pair.map(|process| process.pid)).context("no VM runs");
    create(node, "vm", json!({}))?;
    let by_hand = ByHand::like(pids()?[0], folder.path())?;
    delete(node, "vm")?;
    let mut samples = Vec::new();
    for _ in 0..boots {
        let began = Instant::now();
        create(node, "vm", json!({}))?;
        let through = began.elapsed().as_secs_f64();
        holds_for(IDLE, || pids().map(drop))?;
        let [hypervisor, shim] = pids()?.map(own_mib);
        let (hypervisor, shim) = (hypervisor?, shim?);
        delete(node, "vm")?;

        let began = Instant::now();
        let mut qemu = by_hand.boot()?;
        let plain = began.elapsed().as_secs_f64();
        holds_for(IDLE, || qemu.ensure_running())?;
        samples.push([through, plain, hypervisor + shim, shim, own_mib(qemu.pid())?]);
    }
    let names = [
        ("create to program running, muster", "s"),
        ("start to program running, QEMU by hand", "s"),
        ("memory of an idle VM, QEMU and shim", "MiB"),
        ("of which the shim", "MiB"),
        ("memory of an idle VM, QEMU by hand", "MiB"),
    ];
    for (index, (what, unit)) in names.into_iter().enumerate() {
        print(what, unit, samples.iter().map(|sample| sample[index]).collect());
    }
    Ok(())
}

/// What one more such process costs: programs, libraries and the kernel's file are shared.
fn own_mib(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let fields = status.lines().filter_map(|line| line.split_once(':'));
    let own = fields.filter(|(name, _)| ["RssAnon", "RssShmem", "VmPTE"].contains(name));
    own.map(|(_, kib)| Ok(kib.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)).sum()
}

/// `dd` has the socket itself: busybox's `nc` would copy 1 KiB at a time, and be all that is measured.
fn transfers(node: &Node) -> Result<()> {
    let (port, blocks) = (free_port()?, TRANSFER_MIB * 16);
    let script = format!("echo; dd if=/dev/zero bs=64k count={blocks}; dd of=/dev/null bs=64k");
    let command = ["nc", "-ll", "-p", "7", "-e", "sh", "-c", &script];
    create(node, "vm", json!({ "publish": [format!("{port}:7")], "command": command }))?;
    let (mut data, mut out, mut into) = (vec![0; TRANSFER_MIB << 20], Vec::new(), Vec::new());
    let rate = |began: Instant| TRANSFER_MIB as f64 / began.elapsed().as_secs_f64();
    for _ in 0..3 {
        let mut stream = wait_until(PATIENCE, "it listens", || {
            let mut stream = TcpStream::connect(("127.0.0.1", port))?;
            stream.set_read_timeout(Some(PATIENCE))?;
            Ok(stream.read_exact(&mut [0]).map(|()| stream)?)
        })?;
        let began = Instant::now();
        stream.read_exact(&mut data)?;
        out.push(rate(began));
        let began = Instant::now();
        stream.write_all(&data)?;
        stream.shutdown(std::net::Shutdown::Write)?;
        stream.read_to_end(&mut Vec::new())?;
        into.push(rate(began));
    }
    print("TCP from guest to host", "MiB/s", out);
    print("TCP from host to guest", "MiB/s", into);
    Ok(())
}

/// From the death of a node with all its processes until its VM's program runs elsewhere.
fn fail_over(cluster: &mut Cluster, rounds: usize) -> Result<()> {
    for (role, after_leader) in [("a follower", 1), ("the leader", 0)] {
        let mut times = Vec::new();
        for _ in 0..rounds {
            let victim = (cluster.meta_leader(PATIENCE)? + after_leader) % 3;
            let (host, survivor) = (cluster.nodes[victim].name.clone(), (victim + 1) % 3);
            create(&cluster.nodes[survivor], "vm", json!({ "node_label": { "host": host } }))?;
            cluster.nodes[survivor].api().post("/v1/vms/vm/update", &json!({ "unset": ["node-label"] }))?.ok()?;
            let began = Instant::now();
            cluster.nodes[victim].kill_machine()?;
            running(&cluster.nodes[survivor], "vm", &host)?;
            times.push(began.elapsed().as_secs_f64());
            delete(&cluster.nodes[survivor], "vm")?;
            cluster.nodes[victim].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
        }
        print(&format!("failover from {role}"), "s", times);
    }
    Ok(())
}

fn print(what: &str, unit: &str, mut values: Vec<f64>) {
    values.sort_by(f64::total_cmp);
    if let (Some(least), Some(most), count) = (values.first(), values.last(), values.len()) {
        println!("{what}: median {:.2} {unit}, {least:.2} to {most:.2} (n = {count})", values[count / 2]);
    }
}
