//! Everything at once on five nodes: PostgreSQL on a replicated volume, a tiered topic, a queue, a job, a link and scheduled
//! backups. An operator's actions and the failures are drawn from a seed. Whatever was confirmed must be there at the end, and after
//! a restore onto a new cluster.

mod actions;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::{Cluster, Folder, Node, Process, Shell, Start, builds};

use crate::figures::{Figures, Limit};
use crate::look::in_folder;
use crate::options::Options;

const PATIENCE: Duration = Duration::from_secs(900);
const LEDGER: &str = include_str!("ledger.sh");
const LOADS: [&str; 5] = ["insert_rows", "write orders 2000", "write mails 20", "write words 1", "write remote 200"];

pub fn run(options: &Options, figures: &mut Figures) {
    in_folder("soak-together", figures, |folder, figures| {
        let mut source = Node::new("source", folder.path())?;
        source.start(&Start::Up)?;
        source.wait_ready(PATIENCE)?;
        let mut cluster = Cluster::start(folder, 5)?;
        let images = builds::images()?;
        let shell = Shell::new(folder, &source).with_patience(PATIENCE).with(LEDGER);
        let shell = shell.with(&format!("SOURCE={} IMAGES={images:?}", source.kafka));
        point_at(&shell, &cluster)?;
        shell.run("set_up")?;
        let loads = LOADS.map(|load| shell.start(&load.replace(' ', "-"), load));
        let mut loads = loads.into_iter().collect::<Result<Vec<_>>>()?;
        let mut worker = start_worker(&shell)?;

        let mut pauses = Vec::new();
        for number in 0..options.actions {
            let action = actions::draw(options.seed, number);
            eprintln!("   seed {}, action {number}: {action:?}", options.seed);
            action.carry_out(&mut cluster, &shell)?;
            let began = Instant::now();
            shell.run("count_confirmed > before")?;
            shell.soon_says("all_have_advanced", "yes")?;
            pauses.push(began.elapsed());
        }
        figures.times("together: after an action, until all loads get on", pauses, Limit::default());

        shell.run("touch enough")?;
        loads.iter_mut().try_for_each(|load| load.wait(PATIENCE).map(drop))?;
        shell.soon_says("compare; compare_queue", "all there")?;
        shell.run("touch worker.stop")?;
        worker.wait(PATIENCE)?;
        shell.soon_says("muster tier status -o json | jq '.topics[0].offloaded_records > 0'", "true")?;
        shell.soon_says("queue_starts >queue-before; muster group describe workers -o json | jq -c [.lag]", "[0]")?;
        shell.soon_says("muster link promote old; muster backup schedule --off", "")?;
        shell.soon_says("muster backup create --store $PWD/backups", "")?;
        shell.soon_says("muster status -o json | jq -c .alerts", "[]")?;
        figures.verdict(
            "together: all that was confirmed is there",
            true,
            shell.run("count_confirmed | xargs")?.trim(),
        );

        drop(cluster);
        restore(&shell);
        figures.verdict("together: it is also there after a restore", true, "");
        Ok(())
    });
}

/// Lets the shell's commands and loads ask the running nodes.
fn point_at(shell: &Shell, cluster: &Cluster) -> Result<()> {
    let api = cluster.running().next().context("no node runs")?.api;
    let brokers = Vec::from_iter(cluster.nodes.iter().map(|node| node.kafka.to_string())).join(",");
    shell
        .run(&format!("echo {api} > api.new; mv api.new api; echo {brokers} > brokers.new; mv brokers.new brokers"))
        .map(drop)
}

fn start_worker(shell: &Shell) -> Result<Process> {
    let python = testkit::target_directory()?.join("stock-clients/python/bin/python");
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python/with_share_consumer.py");
    shell.start(
        "worker",
        &format!("exec {python:?} -u {program:?} $(cat brokers) work mails workers '' worker.stop > worked"),
    )
}

fn restore(shell: &Shell) {
    Folder::scenario("soak-restored", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        point_at(shell, &cluster)?;
        shell.run("muster backup restore latest --store $PWD/backups; muster vm start db")?;
        shell.soon_says("compare; queue_starts | cmp - queue-before; echo all there", "all there")
    });
}
