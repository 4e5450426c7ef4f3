//! Backups of topics that change meanwhile. Each is restored, and every record is compared.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Process, Shell, Start, wait_until};

use super::{json, shell};
use crate::support::{PATIENCE, wait_voters};

/// Each topic is named after what happens to it, and has these settings. The cluster's default keeps records for 4 s.
const TOPICS: [(&str, &str); 4] = [
    ("writes", "--config retention.ms=-1"),
    ("compaction", "--config cleanup.policy=compact --config max.compaction.lag.ms=1"),
    ("retention", ""),
    ("transactions", "--config retention.ms=-1"),
];

/// A backup, and what it must have of each topic.
struct Made {
    name: String,
    expected: Vec<Expected>,
}

struct Expected {
    /// The offsets and keys that were confirmed when the backup began.
    confirmed: BTreeMap<i64, String>,
    /// The offset that the topic's group had committed by then.
    group_offset: i64,
    /// The topic's first offset when the backup had ended.
    start: i64,
}

fn start_of(shell: &Shell, topic: &str) -> anyhow::Result<i64> {
    let ask = format!("kcat -b $KAFKA -Q -t {topic}:0:-2 2> /dev/null | cut -d ' ' -f 4");
    wait_until(PATIENCE, "the topic's first offset", || Ok(shell.run(&ask)?.trim().parse()?))
}

fn group_offset(shell: &Shell, group: &str, topic: &str) -> anyhow::Result<i64> {
    wait_until(PATIENCE, "the group has an offset", || {
        let described = json(shell, &format!("muster group describe {group}"))?;
        let partition = described["partitions"].as_array().into_iter().flatten().find(|it| it["topic"] == topic);
        partition.and_then(|it| it["offset"].as_i64()).with_context(|| described.to_string())
    })
}

/// By the offset in the given column, what follows it in each complete line.
fn by_offset(text: &str, column: usize) -> anyhow::Result<BTreeMap<i64, String>> {
    let record = |line: &str| {
        let mut words = line.splitn(column + 2, ' ').skip(column);
        Ok((words.next().context("no offset")?.parse()?, words.next().context("no record")?.to_owned()))
    };
    text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(record).collect()
}

fn back_up(shell: &Shell, writers: &[Process]) -> anyhow::Result<Made> {
    let mut expected = Vec::new();
    for (topic, _) in TOPICS {
        expected.push(Expected {
            confirmed: BTreeMap::new(),
            group_offset: group_offset(shell, topic, topic)?,
            start: 0,
        });
    }
    for (expected, writer) in expected.iter_mut().zip(writers) {
        expected.confirmed = by_offset(&writer.output(), 0)?;
    }
    let name = json(shell, "muster backup create $S")?["backup"]["name"].as_str().context("no name")?.to_owned();
    for (expected, (topic, _)) in expected.iter_mut().zip(TOPICS) {
        expected.start = start_of(shell, topic)?;
    }
    Ok(Made { name, expected })
}

fn wait_for_more(writers: &[Process]) -> anyhow::Result<()> {
    let lines = |writer: &Process| writer.output().lines().count();
    for (writer, before) in writers.iter().zip(writers.iter().map(lines).collect::<Vec<_>>()) {
        wait_until(PATIENCE, "more records are written", || {
            ensure!(lines(writer) > before + 20, "{}", writer.last_words());
            Ok(())
        })?;
    }
    Ok(())
}

/// The copy has all that was confirmed and not yet replaced or expired, and nothing that a consumer of the original lacks.
/// Returns how many confirmed records were looked for in the topic with the fewest.
fn compare(shell: &Shell, made: &Made, readers: &[Process]) -> anyhow::Result<usize> {
    let mut compared = Vec::new();
    for (((topic, _), expected), reader) in TOPICS.into_iter().zip(&made.expected).zip(readers) {
        // A copy has the retention of its time, which may strike before it is raised.
        let mut attempts = 0;
        let (copy, restored, start) = loop {
            attempts += 1;
            let copy = format!("{topic}-{}-{attempts}", made.name);
            shell.run(&format!("muster backup restore {} $S --topic {topic} --as {copy}", made.name))?;
            shell.run(&format!("muster topic configure {copy} --config retention.ms=-1"))?;
            let restored = by_offset(&shell.run(&format!("records {copy}"))?, 1)?;
            let start = start_of(shell, &copy)?;
            if start == 0 || topic == "retention" && start <= expected.start {
                break (copy, restored, start);
            }
            ensure!(topic == "retention" && attempts < 8, "{copy} begins at {start}");
        };
        compared.push(expected.confirmed.range(start..).count());
        let last = restored.keys().last().copied().unwrap_or(start);
        let committed = group_offset(shell, topic, &copy)?;
        ensure!(
            (expected.group_offset..=last).contains(&committed),
            "the group is at {committed} in {copy}, of {last}"
        );
        for (offset, key) in expected.confirmed.range(start..) {
            let is_replaced = || restored.range(offset..).any(|(_, record)| record.split(' ').nth(1) == Some(key));
            ensure!(restored.contains_key(offset) || topic == "compaction" && is_replaced(), "{copy} lacks {offset}");
        }
        wait_until(PATIENCE, "the consumer of the original has the same records", || {
            let original = by_offset(&reader.output(), 0)?;
            // Its records may have been compacted or deleted before the consumer came to them.
            let may_lack =
                |offset| matches!(topic, "compaction" | "retention") && original.range(offset..).next().is_some();
            for (offset, record) in &restored {
                ensure!(
                    original.get(offset).map_or(may_lack(*offset), |it| it == record),
                    "{copy} differs at {offset}"
                );
            }
            Ok(())
        })?;
    }
    Ok(compared.into_iter().min().unwrap_or(0))
}

/// `during` has to make backups while the topics are written. One more is made at rest, and builds on them.
fn scenario(
    folder: &Folder,
    nodes: usize,
    during: impl Fn(&mut Cluster, &Shell, &[Process]) -> anyhow::Result<Vec<Made>>,
) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, nodes)?;
    let shell = shell(folder, &cluster.nodes[0]).with("S=\"--store $PWD/store\"");
    std::fs::write(folder.path().join("busy.py"), include_str!("busy.py"))?;
    shell.run("muster cluster configure --config log.retention.ms=4000")?;
    let mut writers = Vec::new();
    let mut readers = Vec::new();
    for (topic, settings) in TOPICS {
        shell.run(&format!("muster topic create {topic} {settings}"))?;
        wait_voters(&cluster.nodes[0], topic, nodes)?;
        let write = format!("exec /usr/bin/python3 busy.py $KAFKA {topic} {topic} 2> {topic}.log");
        writers.push(shell.start(&format!("writer-{topic}"), &write)?);
        let flags = "-C -q -u -E -Z -X auto.offset.reset=earliest -f '%o %T %k [%h] %s\\n'";
        let read = format!("exec kcat -b $KAFKA {flags} -t {topic} 2> /dev/null");
        readers.push(shell.start(&format!("reader-{topic}"), &read)?);
    }
    wait_for_more(&writers)?;
    let mut made = during(&mut cluster, &shell, &writers)?;
    shell.run("muster cluster configure --config log.retention.ms=-1; touch stop")?;
    for writer in &mut writers {
        ensure!(writer.wait(PATIENCE)?.status.success(), "{}", shell.run("cat *.log")?);
    }
    made.push(back_up(&shell, &writers)?);
    shell.says("muster backup verify $S", "is intact")?;
    let compared = made.iter().map(|made| compare(&shell, made, &readers)).sum::<anyhow::Result<usize>>()?;
    ensure!(compared >= 40, "retention left only {compared} records to compare");
    Ok(())
}

#[test]
fn a_backup_under_load_has_every_confirmed_record() {
    Folder::scenario("backup-busy", |folder| {
        scenario(folder, 1, |_, shell, writers| Ok(vec![back_up(shell, writers)?]))
    });
}

#[test]
#[ignore = "part of the long suite"]
fn so_have_backups_during_compaction_retention_and_changes_of_leaders() {
    Folder::scenario("backup-busy-leaders", |folder| {
        scenario(folder, 3, |cluster, shell, writers| {
            let mut made = vec![back_up(shell, writers)?];
            for topic in ["compaction", "retention"] {
                shell.soon_says(
                    &format!("[ $(kcat -b $KAFKA -C -q -c 1 -f %o -t {topic}) -gt 0 ] && echo gone"),
                    "gone",
                )?;
            }
            for node in &mut cluster.nodes[1..] {
                made.push(std::thread::scope(|scope| {
                    let backup = scope.spawn(|| back_up(shell, writers));
                    wait_until(PATIENCE, "the backup has begun", || {
                        ensure!(backup.is_finished() || folder.path().join("store/locks").read_dir()?.count() > 0);
                        Ok(())
                    })?;
                    node.kill()?;
                    node.start(&Start::Up)?;
                    backup.join().expect("it does not panic")
                })?);
                node.wait_ready(PATIENCE)?;
                wait_for_more(writers)?;
            }
            Ok(made)
        })
    });
}
