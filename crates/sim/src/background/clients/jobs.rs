//! Runs jobs on request, on a schedule and for records, while nodes are drained.

use compute::job::{Each, JobSpec, Missed, Overlap, Schedule};
use compute::{Policy, VmOptions, VmSpec};
use metadata::{Command, JobChange, RunRequest, RunSelection};

use super::Client;
use crate::background::twins::programs::POISON;
use crate::check::background::jobs::{NAMED, ONCE, RUNS_END, TICK_MS, TICKS};

const TOPICS: [&str; 3] = ["inputs", "results", "failures"];

fn command(name: &str, change: JobChange) -> Command {
    Command::ChangeJob { name: name.into(), change }
}

fn settings() -> JobSpec {
    let options = VmOptions { policy: Policy { failover: true, ..Policy::default() }, ..VmOptions::default() };
    let vm = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(Box::new(options)) };
    JobSpec { retries: 1, timeout_ms: Some(2_000), parallel: 3, ..JobSpec::new(vm) }
}

async fn create(client: &Client, name: &str, spec: JobSpec) {
    let put = command(name, JobChange::Put { version: None, spec: Box::new(spec) });
    client.reach(|state| (!state.jobs.contains_key(name)).then(|| put.clone())).await;
}

async fn delete(client: &Client, name: &str) {
    client
        .reach(|state| state.jobs.get(name).filter(|job| !job.deleting).map(|_| command(name, JobChange::Delete)))
        .await;
    client
        .eventually(RUNS_END, |outside| outside.state.jobs.get(name).map(|job| format!("{name} stays: {:?}", job.open)))
        .await;
}

pub async fn run(client: Client) {
    let schedule = Schedule {
        cron: format!("*/{} * * * * *", TICK_MS / 1_000),
        timezone: "Europe/Berlin".into(),
        missed: [Missed::Latest, Missed::Skip, Missed::All][client.below(3) as usize],
    };
    let overlap = Some([Overlap::Allow, Overlap::Skip, Overlap::Replace, Overlap::Queue][client.below(4) as usize]);
    create(&client, "ticking", JobSpec { schedule: Some(schedule), overlap, ..settings() }).await;
    create(&client, "first", JobSpec { count: 4, priority: 1, ..settings() }).await;
    create(&client, "second", JobSpec { after: vec!["first".into()], ..settings() }).await;
    let request = |name| command(name, JobChange::Run(RunRequest::default()));
    client.reach(|state| (state.jobs["first"].last_run == 0).then(|| request("first"))).await;
    while !client.with(|outside| outside.calm) {
        match client.below(6) {
            0 => super::apps::drain_a_node(&client).await,
            1 => drop(client.command(command("first", JobChange::Cancel(RunSelection::All))).await),
            number => drop(client.command(request(["first", "second"][number as usize % 2])).await),
        }
        client.pause(500, 4_000).await;
    }
    let last = client.state().jobs["ticking"].last_run;
    client
        .eventually(TICKS, |outside| {
            let job = &outside.state.jobs["ticking"];
            (job.last_run == last).then(|| format!("{:?} never comes", job.next_tick))
        })
        .await;
    client.reach(|state| (!state.jobs["ticking"].paused).then(|| command("ticking", JobChange::Pause(true)))).await;
    for name in ["second", "first", "ticking"] {
        client
            .eventually(RUNS_END, |outside| {
                outside.state.jobs[name].open.values().next().map(|run| format!("{name}: {run:?}"))
            })
            .await;
        for _ in 0..client.state().jobs[name].succeeded {
            client.count(if name == "ticking" { "ticks that succeeded" } else { "runs that succeeded" });
        }
        delete(&client, name).await;
    }
    if client.chance(20) {
        replace_every_run(&client).await;
    }
}

/// Asks for runs faster than they end.
async fn replace_every_run(client: &Client) {
    let name = "hurried";
    create(client, name, JobSpec { overlap: Some(Overlap::Replace), ..settings() }).await;
    client.with(|outside| outside.awaited.insert(NAMED, format!("no run of {name} ends, and all is well")));
    while !client.has_alert("job_failed", name) {
        client.command(command(name, JobChange::Run(RunRequest::default()))).await;
        client.pause(200, 300).await;
    }
    client.with(|outside| outside.awaited.remove(NAMED));
    client.count("replaced runs named");
    delete(client, name).await;
}

pub async fn process_records(client: Client) {
    for (id, topic) in (0xe0..).zip(TOPICS) {
        client.create_topic(topic, id).await;
    }
    let [topic, output, dead_letters] = TOPICS.map(str::to_owned);
    let each = Each { topic, output: Some(output), dead_letters: Some(dead_letters), batch: 2, json: false };
    create(&client, "copying", JobSpec { each: Some(each), retries: client.below(2) as u32, ..settings() }).await;
    let poisoned = client.below(20);
    let mut values =
        (0..).map(|number| if number == poisoned { format!("{number}{POISON}") } else { number.to_string() });
    while !client.with(|outside| outside.calm) {
        client.append(TOPICS[0], values.by_ref().take(1 + client.below(3) as usize).collect()).await;
        client.pause(200, 3_000).await;
    }
    while let Some(detail) = unprocessed(&client).await {
        client.with(|outside| outside.awaited.insert(ONCE, detail));
        client.pause(200, 400).await;
    }
    client.with(|outside| outside.awaited.remove(ONCE));
    client.count("results compared");
    delete(&client, "copying").await;
}

/// The results must be the inputs in their order, except for dead letters. Faults can make any record one of those.
async fn unprocessed(client: &Client) -> Option<String> {
    let mut all = Vec::new();
    for topic in TOPICS {
        all.push(client.read_all(topic).await.into_iter().filter_map(|record| record.value).collect::<Vec<_>>());
    }
    let (failed, passed): (Vec<_>, Vec<_>) =
        all[0].iter().cloned().partition(|value| all[2].contains(value) || value.contains(&(POISON as u8)));
    (passed != all[1] || failed != all[2] || !client.is_closing()).then(|| format!("{TOPICS:?} hold {all:?}"))
}
