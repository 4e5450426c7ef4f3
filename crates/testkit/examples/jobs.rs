//! `make bench WHAT=jobs`: clones beside boots, share groups beside Apache Kafka, a VM per record while nodes are killed, and a long
//! queue of runs. Arguments: the folder of the Java clients, and any of `clones`, `queues`, `replicated`,
//! `each` and `waiting`.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use testkit::{Cluster, Folder, Java, Kafka, Node, Shell, Start, wait_until};

const LIMIT: Duration = Duration::from_secs(1_800);
const TEMPLATE: &str = "muster vm create warm --wait; muster template create base --from warm; muster vm delete warm; muster vm wait warm --until gone";

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let java = Java { jars: arguments.first().expect("name the folder of the Java clients").into() };
    let part = |name: &str, measure: &dyn Fn(&Folder) -> anyhow::Result<()>| {
        if arguments.len() == 1 || arguments.iter().any(|wanted| wanted == name) {
            Folder::scenario(name, measure);
        }
    };
    part("clones", &clones);
    part("waiting", &waiting);
    part("queues", &|folder| queues(folder, &java, 1, "2000000"));
    part("replicated", &|folder| queues(folder, &java, 3, "600000"));
    part("each", &each);
}

/// The medians of measurements that take turns.
fn medians<T, const N: usize>(
    rounds: usize,
    subjects: [T; N],
    mut measure: impl FnMut(&T) -> anyhow::Result<f64>,
) -> anyhow::Result<[f64; N]> {
    let mut samples = [const { Vec::new() }; N];
    for turn in 0..rounds * N {
        samples[turn % N].push(measure(&subjects[turn % N])?);
    }
    Ok(samples.map(|mut samples| {
        samples.sort_by(f64::total_cmp);
        samples[rounds / 2]
    }))
}

fn seconds(shell: &Shell, script: &str) -> anyhow::Result<f64> {
    Ok(shell
        .run(&format!("began=$(date +%s%N); {script} >/dev/null; echo $(($(date +%s%N) - began))"))?
        .trim()
        .parse::<f64>()?
        / 1e9)
}

/// The number after `key` in a file about a process.
fn process_figure(pid: impl std::fmt::Display, file: &str, key: &str) -> anyhow::Result<u32> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    text.lines()
        .find_map(|line| line.strip_prefix(key)?.trim_end_matches("kB").trim().parse().ok())
        .context("no such figure")
}

/// The memory of a node's hypervisors and their shims, per VM.
fn mib_per_vm(node: &Node, key: &str) -> anyhow::Result<f64> {
    let hypervisors = node.hypervisors();
    let mut kib = 0;
    for (_, pid) in &hypervisors {
        let shim = process_figure(pid, "status", "PPid:")?;
        kib += process_figure(pid, "smaps_rollup", key)? + process_figure(shim, "smaps_rollup", key)?;
    }
    Ok(f64::from(kib) / 1_024.0 / hypervisors.len() as f64)
}

fn clones(folder: &Folder) -> anyhow::Result<()> {
    let cluster = Cluster::start(folder, 1)?;
    let shell = Shell::new(folder, &cluster.nodes[0]);
    shell.run(TEMPLATE)?;
    let [clone, boot] = medians(9, ["--template base", "minimal"], |origin| {
        seconds(&shell, &format!("muster run -n {origin} -- true"))
    })?;
    println!("`muster run -- true`: clone {clone:.2} s, boot {boot:.2} s, ratio {:.2}", clone / boot);
    shell.run("for n in $(seq 8); do muster vm create idle-$n --template base --wait -- sleep 999; done")?;
    for key in ["Pss:", "Anonymous:"] {
        println!("QEMU and shim of each of 8 idle clones, {key} {:.1} MiB", mib_per_vm(&cluster.nodes[0], key)?);
    }
    Ok(())
}

fn waiting(folder: &Folder) -> anyhow::Result<()> {
    Folder::scenario("no-runs", |other| {
        let clusters = [Cluster::start(folder, 3)?, Cluster::start(other, 3)?];
        let shells = clusters.each_ref().map(|cluster| Shell::new(folder, &cluster.nodes[0]));
        shells.iter().try_for_each(|shell| shell.run("muster job create huge -m 900G -- true").map(drop))?;
        shells[0].run("curl -sf --retry 9 -H content-type:application/json -d {} \"http://$MUSTER_API/v1/jobs/huge/runs#[1-10000]\" >/dev/null")?;
        shells[0].says("muster job list", " 10000 ")?;
        let [with, without] = medians(51, shells, |shell| seconds(shell, "muster status"))?;
        println!("`muster status`: {:.1} ms with 10,000 waiting runs, {:.1} ms without", with * 1e3, without * 1e3);
        Ok(())
    });
    Ok(())
}

fn queues(folder: &Folder, java: &Java, nodes: usize, records: &str) -> anyhow::Result<()> {
    let cluster = Cluster::start(folder, nodes)?;
    let own_topics = [
        ("offsets.topic.replication.factor", nodes.to_string()),
        ("share.coordinator.state.topic.replication.factor", nodes.to_string()),
        ("share.coordinator.state.topic.min.isr", nodes.min(2).to_string()),
    ];
    let kafka = Kafka::start(java, folder, nodes, &own_topics)?;
    let brokers = [cluster.nodes[0].kafka, kafka.addresses[0]];
    let tool = |name, broker, line: String| java.tool(name, broker, &line.split(' ').collect::<Vec<_>>());
    for broker in brokers {
        tool("TopicCommand", broker, format!("--create --topic tasks --partitions 1 --replication-factor {nodes}"))?;
        tool(
            "ProducerPerformance",
            broker,
            format!("--topic tasks --num-records {records} --record-size 100 --throughput -1"),
        )?;
    }
    let mut groups = (0..).map(|number| format!("pool-{number}"));
    let mut drain = |broker: &SocketAddr| {
        let group = groups.next().unwrap_or_default();
        tool(
            "ConfigCommand",
            *broker,
            format!("--alter --group {group} --add-config share.auto.offset.reset=earliest"),
        )?;
        Ok(java
            .run("ShareClient", &[&broker.to_string(), "drain", "tasks", &group, "4", records])?
            .text()
            .trim()
            .parse()?)
    };
    medians(5, [kafka.addresses[0]], &mut drain)?;
    let [ours, theirs] = medians(3, brokers, &mut drain)?;
    println!("{nodes} nodes, 4 share consumers: {ours:.0} records/s, Kafka {theirs:.0}, ratio {:.2}", ours / theirs);
    Ok(())
}

fn each(folder: &Folder) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, 3)?;
    let shell = Shell::new(folder, &cluster.nodes[0]);
    shell.run(TEMPLATE)?;
    shell.run("muster topic create numbers --partitions 3; muster topic create doubled; seq 1000 | muster topic produce numbers - --lines")?;
    shell.run(
        "muster job create double --template base --each numbers --output doubled -- sh -c 'read n; echo $((2 * n))'",
    )?;
    let began = Instant::now();
    let reach = |node: &Node, count: u64| {
        wait_until(LIMIT, &format!("{count} runs have succeeded"), || {
            let jobs = node.api().get("/v1/jobs")?.ok()?;
            ensure!(jobs["jobs"][0]["succeeded"].as_u64() >= Some(count), "{jobs}");
            Ok(())
        })
    };
    for (at, count) in [150, 400, 650].into_iter().enumerate() {
        reach(&cluster.nodes[at], count)?;
        cluster.nodes[at].kill_machine()?;
        reach(&cluster.nodes[(at + 1) % 3], count + 100)?;
        cluster.nodes[at].start(&Start::Up)?;
    }
    reach(&cluster.nodes[0], 1_000)?;
    shell.soon_says("muster group describe double.job | grep ^lag | tr -d ' '", "lag0\n")?;
    shell.run("muster topic consume doubled --format '{value}' | sort -n >got; seq 2 2 2000 | diff - got")?;
    println!("1,000 records, a VM each, three nodes killed in turn: each result once, in {:.0?}", began.elapsed());
    Ok(())
}
