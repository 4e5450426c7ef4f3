//! Backups of topics that change meanwhile. Each is restored, and every record is compared.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Process, Shell, Start, wait_until};

use super::{json, shell};
use crate::support::{PATIENCE, wait_voters};

/// Each topic is named after what happens to it, and has these settings.
const TOPICS: [(&str, &str); 4] = [
    ("writes", ""),
    ("compaction", "--config cleanup.policy=compact --config max.compaction.lag.ms=1"),
    ("retention", "--config retention.ms=4000"),
    ("transactions", ""),
];

/// A backup, with the offsets and keys that each topic had confirmed when it began.
struct Made {
    name: String,
    confirmed: Vec<BTreeMap<i64, String>>,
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
    let confirmed = writers.iter().map(|writer| by_offset(&writer.output(), 0)).collect::<anyhow::Result<_>>()?;
    let name = json(shell, "muster backup create $S")?["backup"]["name"].as_str().context("no name")?.to_owned();
    Ok(Made { name, confirmed })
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
fn compare(shell: &Shell, made: &Made, readers: &[Process]) -> anyhow::Result<()> {
    for (((topic, _), confirmed), reader) in TOPICS.into_iter().zip(&made.confirmed).zip(readers) {
        let copy = format!("{topic}-{}", made.name);
        shell.run(&format!("muster backup restore {} $S --topic {topic} --as {copy}", made.name))?;
        let restored = by_offset(&shell.run(&format!("records {copy}"))?, 1)?;
        let start: i64 = shell.run(&format!("kcat -b $KAFKA -Q -t {copy}:0:-2 | cut -d ' ' -f 4"))?.trim().parse()?;
        ensure!(start == 0 || topic == "retention", "{copy} begins at {start}");
        for (offset, key) in confirmed.range(start..) {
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
    Ok(())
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
    // Otherwise the last copy would expire before it is read.
    shell.run("muster topic configure retention --config retention.ms=-1; touch stop")?;
    for writer in &mut writers {
        ensure!(writer.wait(PATIENCE)?.status.success(), "{}", shell.run("cat *.log")?);
    }
    made.push(back_up(&shell, &writers)?);
    shell.says("muster backup verify $S", "is intact")?;
    made.iter().try_for_each(|made| compare(&shell, made, &readers))
}

#[test]
fn a_backup_under_load_has_every_confirmed_record() {
    Folder::scenario("backup-busy", |folder| {
        scenario(folder, 1, |_, shell, writers| Ok(vec![back_up(shell, writers)?]))
    });
}

#[test]
#[ignore = "part of make test-long"]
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
