//! `make bench WHAT=records`: balancing, and tiers in a SeaweedFS that is 30 ms away. The argument is the tiered topic's size in MB.

use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use anyhow::Context;
use testkit::seaweedfs::TierBucket;
use testkit::tiers::shell;
use testkit::{Cluster, Folder, Shell, Start};

fn main() -> anyhow::Result<()> {
    let megabytes = std::env::args().nth(1).map_or(Ok(10_800), |it| it.parse())?;
    Folder::scenario("bench-balance", balance);
    Folder::scenario("bench-tiers", |folder| tiers(folder, megabytes));
    Ok(())
}

fn add_node(cluster: &mut Cluster) -> anyhow::Result<()> {
    let token = cluster.token(1)?;
    cluster.add()?.start(&Start::Join(token))?;
    cluster.wait_ready(Duration::from_secs(60))
}

fn seconds(shell: &Shell, script: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    shell.run(script).map(|_| began.elapsed().as_secs_f64())
}

fn median_of_three(measure: impl Fn(u32) -> anyhow::Result<f64>) -> anyhow::Result<f64> {
    let mut all = [measure(0)?, measure(1)?, measure(2)?];
    all.sort_by(f64::total_cmp);
    Ok(all[1])
}

fn balance(folder: &Folder) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, 3)?;
    let shell = shell(folder, &cluster);
    shell.run("muster topic create large --partitions 24; fill large 500 -K '\t'; muster topic create small --partitions 40; fill small 100 -K '\t'")?;
    let number = |filter: &str| anyhow::Ok(shell.run(&format!("balance '{filter}'"))?.trim().parse::<f64>()?);
    let share = number("[.nodes[].size_bytes] | add / 4")?;
    add_node(&mut cluster)?;
    let began = Instant::now();
    shell.soon_says(r#"balance '.state == "balanced" and .nodes[3].replicas > 0'"#, "true")?;
    let time = began.elapsed();
    let logs = String::from_iter(cluster.nodes.iter().map(testkit::Node::log));
    let copied: f64 = logs
        .split("copied_bytes=")
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next()?.parse::<f64>().ok())
        .sum();
    println!(
        "a fourth node has {:.2} of its {:.0} MB after {time:.0?}",
        number(".nodes[3].size_bytes")? / share,
        share / 1e6
    );
    println!("copied: {:.2} of that share", copied / share);
    Ok(())
}

fn tiers(folder: &Folder, megabytes: u32) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, 3)?;
    let bucket = TierBucket::start(&shell(folder, &cluster))?;
    bucket.route.delay_ms.store(30, SeqCst);
    let shell = bucket.shell.clone().with_patience(Duration::from_secs(1_800));
    shell.run(
        "muster cluster configure --config balance.enable=false; muster topic create cold $TIERED
        muster topic create hot --config retention.bytes=64M",
    )?;
    let copying =
        |is_on: bool| shell.run(&format!("muster topic configure cold --config remote.log.copy.disable={}", !is_on));
    let stored = || anyhow::Ok(shell.run("tier cold .stored_bytes")?.trim().parse::<f64>()? / 1e6);
    let kept = median_of_three(|_| {
        copying(false)?;
        shell.run(&format!("fill cold {}", megabytes / 3))?;
        let alone = seconds(&shell, "fill hot 400")?;
        let idle = stored()?;
        copying(true)?;
        shell.soon_says(&format!("tier cold '.stored_bytes > {idle} * 1e6 + 1e6'"), "true")?;
        let (before, beside) = (stored()?, seconds(&shell, "fill hot 400")?);
        println!(
            "a producer: {:.0} MB/s alone, {:.0} beside {:.0} MB/s of uploads",
            400.0 / alone,
            400.0 / beside,
            (stored()? - before) / beside
        );
        shell.soon_says("offloaded cold", "true").map(|()| alone / beside)
    })?;
    println!("it keeps {kept:.2} of its rate");

    let first = median_of_three(|round| {
        let script = format!(
            "consume cold -o {} -c 1 -d protocol 2>&1 | grep -m 1 'Received FetchResponse' | sed 's/.*rtt //; s/ms.*//'",
            round * megabytes * 300
        );
        Ok(shell.run(&script)?.trim().parse()?)
    })?;
    println!("the first cold fetch takes {first:.0} ms");
    let peaks = |cluster: &Cluster, script: &str| {
        let pids = cluster
            .nodes
            .iter()
            .map(|node| node.pid().map(|pid| pid.to_string()))
            .collect::<Option<Vec<_>>>()
            .context("a node has stopped")?;
        shell.run(&format!(
            "for pid in {}; do awk '/VmHWM/ {{ printf \"%d \", $2 / 1024 }}' /proc/$pid/status; {script}; done",
            pids.join(" ")
        ))
    };
    println!("peak MiB while writing: {}", peaks(&cluster, "echo 5 > /proc/$pid/clear_refs")?);
    let third = megabytes / 3 * 1_000;
    let read = median_of_three(|round| {
        seconds(
            &shell,
            &format!(
                "test $(consume cold -o {} -c {third} -X queued.max.messages.kbytes=1000000 -f x | wc -c) = {third}",
                round * third
            ),
        )
    })?;
    let peaks = peaks(&cluster, "true")?;
    println!("cold reads: {:.0} MB/s, peak MiB: {peaks}", f64::from(megabytes / 3) / read);
    add_node(&mut cluster)?;
    println!(
        "the partition moves in {:.1} s",
        seconds(&shell, "muster topic reassign cold --partition 0 --to node4 --to node1 --to node2 --wait")?
    );
    anyhow::ensure!(
        peaks.split_whitespace().all(|it| it.parse().is_ok_and(|mib: u32| mib <= 256)),
        "a node took more than 256 MiB"
    );
    Ok(())
}
