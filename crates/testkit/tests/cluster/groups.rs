//! Consumer groups: members share the partitions, and what they committed outlives the node that coordinates them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, Process, Shell, Signal, Start, wait_until};

use crate::support::{PATIENCE, borrowed, numbered, produce_to_each, wait_tolerant, wait_voters};

const TOPIC: &str = "shared";
const PARTITIONS: usize = 6;
/// Commits and looks at what is committed, see there.
const COMMITTER: &str = include_str!("groups.py");
/// Asks for its position only when it is told to, see there.
const LATE_READER: &str = include_str!("late_reader.py");
/// How often the coordinator is killed.
const KILLS: usize = 20;

/// A member of the group, which prints what it reads.
fn member(cluster: &Cluster, folder: &Folder, name: &str, strategy: &str) -> anyhow::Result<Process> {
    let settings = [
        format!("partition.assignment.strategy={strategy}"),
        "auto.offset.reset=earliest".to_owned(),
        "session.timeout.ms=6000".to_owned(),
        "heartbeat.interval.ms=300".to_owned(),
    ];
    Process::start(&mut cluster.kcat().group_member(strategy, TOPIC, &settings), name, folder.path())
}

/// Produces to each partition until each of the members has read something of it, and together they have read all of it.
fn ensure_shared(cluster: &Cluster, members: &mut [&mut Process], what: &str) -> anyhow::Result<()> {
    let mut round = 0;
    wait_until(PATIENCE, &format!("{} members share the partitions", members.len()), || {
        round += 1;
        let values = produce_to_each(cluster, TOPIC, PARTITIONS, &format!("{what}-{round}"))?;
        let mut idle = 0;
        wait_until(PATIENCE, "all is read", || {
            let mut missing: BTreeSet<&str> = values.iter().map(String::as_str).collect();
            idle = 0;
            for member in members.iter_mut() {
                member.ensure_running()?;
                let (output, before) = (member.output(), missing.len());
                missing.retain(|value| !output.lines().any(|line| line == *value));
                idle += usize::from(missing.len() == before);
            }
            ensure!(missing.is_empty(), "{missing:?} are not");
            Ok(())
        })?;
        ensure!(idle == 0, "{idle} read nothing");
        Ok(())
    })
}

#[test]
fn members_come_and_go() {
    Folder::scenario("groups", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].api().post("/v1/topics", &json!({ "name": TOPIC, "partitions": PARTITIONS }))?.ok()?;
        // All at once, and one by one, giving up no more than they have to.
        for strategy in ["range", "cooperative-sticky"] {
            let start = |name: &str| member(&cluster, folder, &format!("{strategy}-{name}"), strategy);
            let (mut first, mut second) = (start("first")?, start("second")?);
            ensure_shared(&cluster, &mut [&mut first, &mut second], "two")?;
            let mut third = start("third")?;
            ensure_shared(&cluster, &mut [&mut first, &mut second, &mut third], "three")?;
            // One says that it leaves, of another one nothing is heard any more.
            second.signal(Signal::Terminate)?;
            second.wait(PATIENCE)?;
            first.kill()?;
            ensure_shared(&cluster, &mut [&mut third], "one")?;
            let mut fourth = start("fourth")?;
            ensure_shared(&cluster, &mut [&mut third, &mut fourth], "again")?;
        }
        Ok(())
    });
}

#[test]
fn librdkafka_starts_to_read_although_the_coordinator_has_moved() {
    Folder::scenario("late-reader", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].cli_json(&["topic", "create", TOPIC])?;
        cluster.kcat().with_limit(PATIENCE).produce(TOPIC, borrowed(&numbered("record", 0..2)), &[], &[])?;
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", LATE_READER, &cluster.nodes[0].kafka.to_string(), "late", TOPIC]);
        let mut reader = Process::start(&mut command, "reader", folder.path())?;
        let wait_line = |reader: &mut Process, line: &str| {
            wait_until(PATIENCE, line, || {
                reader.ensure_running()?;
                ensure!(reader.output().lines().any(|it| it == line), "{}", reader.output());
                Ok(())
            })
        };
        wait_line(&mut reader, "committed")?;
        wait_tolerant(&cluster.nodes[0])?;

        // The frozen node loses the group, and keeps its connection to the reader.
        let coordinator =
            |node: &Node| anyhow::Ok(node.cli_json(&["group", "describe", "late"])?["coordinator"].clone());
        let first = coordinator(&cluster.nodes[0])?;
        let frozen = cluster.nodes.iter().position(|node| first == node.name).with_context(|| format!("{first}?"))?;
        cluster.nodes[frozen].signal(Signal::Stop)?;
        wait_until(PATIENCE, "another node coordinates the group", || {
            let now = coordinator(&cluster.nodes[(frozen + 1) % 3])?;
            ensure!(now.is_string() && now != first, "{now} does");
            Ok(())
        })?;
        cluster.nodes[frozen].signal(Signal::Continue)?;
        reader.signal(Signal::Interrupt)?;
        wait_line(&mut reader, "read offset 1")
    });
}

/// The node that coordinates, and the last offset that was committed.
fn committed(committer: &mut Process) -> anyhow::Result<(i64, i64)> {
    committer.ensure_running()?;
    let output = committer.output();
    let whole = output.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let last = whole.lines().next_back().and_then(|line| line.strip_prefix("committed "));
    let (node, offset) = last.and_then(|last| last.split_once(' ')).context("nothing is committed yet")?;
    Ok((node.parse()?, offset.parse()?))
}

#[test]
#[ignore = "part of the long suite"]
fn commits_survive_the_death_of_coordinators() {
    Folder::scenario("commits", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].api().post("/v1/topics", &json!({ "name": TOPIC, "replication_factor": 3 }))?.ok()?;
        wait_voters(&cluster.nodes[0], TOPIC, 3)?;
        let ids: Vec<i64> = cluster.nodes.iter().map(testkit::Node::id).collect::<anyhow::Result<_>>()?;
        let brokers: Vec<String> = cluster.nodes.iter().map(|node| SocketAddr::to_string(&node.kafka)).collect();
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", COMMITTER, &brokers.join(","), "committers", TOPIC]);
        let mut committer = Process::start(&mut command, "committer", folder.path())?;
        for _ in 0..KILLS {
            let (coordinator, _) = wait_until(PATIENCE, "offsets are committed", || committed(&mut committer))?;
            let killed =
                ids.iter().position(|id| *id == coordinator).with_context(|| format!("who is {coordinator}?"))?;
            cluster.nodes[killed].kill()?;
            let (_, before) = committed(&mut committer)?;
            wait_until(PATIENCE, "another node coordinates the group", || {
                let (now, offset) = committed(&mut committer)?;
                ensure!(now != coordinator && offset > before + 10, "node {now} committed {offset} after {before}");
                Ok(())
            })?;
            cluster.nodes[killed].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
            wait_tolerant(&cluster.nodes[killed])?;
        }
        // It was in the same generation all the time.
        let assigned = committer.output().lines().filter(|line| line.starts_with("assigned")).count();
        ensure!(assigned == 1, "partitions were assigned {assigned} times");
        Ok(())
    });
}

/// `last_record` prints the sizes of key and value of the last record that `__consumer_offsets` has for an offset in `jobs`.
/// `last_offset` prints that offset in hexadecimal, behind the end of its key.
const MONITOR: &str = r#"
records() { kcat -b $KAFKA -C -q -e -t __consumer_offsets -f "$1"; }
last_record() { records '%K %S\n' | grep '^21 ' | tail -1; }
last_offset() { records '%k%s' | od -An -v -tx1 | tr -d ' \n' | grep -o '6a6f6273000000000003.\{16\}' | tail -1; }
"#;

fn monitor(folder: &Folder, node: &testkit::Node) -> Shell {
    Shell::new(folder, node).with(&format!("KAFKA={}{MONITOR}", node.kafka))
}

/// Commits an offset of the 100 records, and waits until both kinds of monitor see it.
fn ensure_monitored(shell: &Shell, offset: u64) -> anyhow::Result<()> {
    shell.soon_says(&format!("muster group reset billing --topic jobs --to {offset}"), "billing")?;
    shell.soon_says("last_offset", &format!("{offset:016x}"))?;
    let lag = format!("group=\"billing\",topic=\"jobs\"}} {}\n", 100 - offset);
    shell.soon_says("curl -fsS $MUSTER_API/metrics/cluster | grep consumer_group_lag", &lag)
}

#[test]
fn lag_shows_in_metrics_and_in_consumer_offsets() {
    Folder::scenario("lag", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = monitor(folder, &cluster.nodes[0]);
        shell.run("seq 100 | kcat -b $KAFKA -P -t jobs")?;
        ensure_monitored(&shell, 10)?;
        shell.fails("echo x | kcat -b $KAFKA -P -k key -t __consumer_offsets", "Invalid topic")?;
        shell.says("kcat -b $KAFKA -L -t __transaction_state", "Unknown topic")?;
        shell.run("muster group delete billing")?;
        shell.soon_says("last_record", "21 -1")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn monitors_follow_a_group_to_its_next_coordinator() {
    Folder::scenario("lag-failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = monitor(folder, &cluster.nodes[0]);
        shell.run("seq 100 | kcat -b $KAFKA -P -t jobs")?;
        ensure_monitored(&shell, 10)?;
        for at in 0..3 {
            wait_tolerant(&cluster.nodes[at])?;
            cluster.nodes[at].kill()?;
            ensure_monitored(&monitor(folder, &cluster.nodes[(at + 1) % 3]), 20 + at as u64)?;
            cluster.nodes[at].start(&Start::Up)?;
            cluster.wait_ready(PATIENCE)?;
        }
        shell.run("muster group delete billing")?;
        shell.soon_says("last_record", "21 -1")?;
        // The next reader gets a new topic.
        shell.run("muster topic delete __consumer_offsets")?;
        ensure_monitored(&shell, 30)
    });
}
