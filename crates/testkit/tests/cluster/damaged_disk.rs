//! A journal that is not as it was written.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Folder, Node, Shell, Start, wait_until};

use crate::support::{PATIENCE, Pair, borrowed, ensure_exactly, numbered, wait_tolerant, wait_voters};

/// Large records that push others out of a node's memory.
const LATER: usize = 200;
/// Records that are archived, and which of them is damaged.
const ARCHIVED: usize = 320;
const GIBIBYTE: usize = 1_200;
const MARKED: usize = 20;

#[test]
fn a_damaged_record_keeps_the_node_from_starting_and_is_named() {
    Folder::scenario("corrupt", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let marked = b"a value that is easy to find in a file";
        node.kcat().produce("t", borrowed(&numbered("first", 0..1)), &[], &[])?;
        // In the cluster's state, without which a node cannot run.
        node.cli_json(&["kv", "put", "k", std::str::from_utf8(marked)?])?;
        // What comes later makes sure that the damage lies below what is known to be durable.
        node.kcat().produce("t", borrowed(&numbered("later", 0..100)), &[], &[])?;
        node.stop()?;

        let data_dir = node.data_dir.to_str().context("a folder with a plain name")?.to_owned();
        let sound = node.cli_json(&["log", "inspect", &data_dir])?;
        ensure!(sound["sound"] == true, "{sound}");
        let of_t = |replica: &&Value| replica["name"] == "t/0";
        let replicas = sound["replicas"].as_array().context("no replicas")?;
        let replica = replicas.iter().find(of_t).context("the partition is not there")?;
        ensure!(replica["next_offset"] == 101 && replica["problem"].is_null(), "{replica}");

        let (file, offset) = find(&node.data_dir, marked)?.context("no file of the data directory holds the record")?;
        let whole = std::fs::read(&file)?;
        let mut damaged = whole.clone();
        damaged[offset] ^= 0x01;
        std::fs::write(&file, damaged)?;
        let ended = node.start_again(&Start::Up)?;
        let text = ended.text();
        ensure!(!ended.status.success(), "it started with a damaged journal:\n{text}");
        let name = file.file_name().context("a file without a name")?.to_string_lossy();
        ensure!(text.contains(&*name), "the file {name} is not named:\n{text}");
        ensure!(names_place(&text, offset), "no offset in the message is near {offset}:\n{text}");

        let inspected = node.cli(&["log", "inspect", &data_dir])?;
        ensure!(!inspected.status.success(), "damage is no failure:\n{}", inspected.text());
        ensure!(inspected.text().contains(&format!("{name} is damaged at byte")), "{}", inspected.text());
        // What can still be read: all but the damaged frame, which another one follows.
        let records = node.cli(&["log", "inspect", &data_dir, "--records", "all"])?.text();
        ensure!(records.contains("records cannot be read") && records.contains("offsets 1 to "), "{records}");

        // Mended, it starts, and the refusal changed nothing.
        std::fs::write(&file, whole)?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        ensure!(node.kcat().consume("t")?.len() == 101, "records are missing");
        Ok(())
    });
}

#[test]
fn an_unreadable_record_is_named_and_goes_with_its_topic() {
    Folder::scenario("corrupt-running", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let marked = b"a value that is easy to find in a file";
        node.kcat().produce("t", [(&b"k"[..], &marked[..])], &[], &[])?;
        // So much comes later that the first record is on disk only.
        let large = "x".repeat(200_000);
        let later: Vec<_> = (0..LATER).map(|n| (b"k".to_vec(), format!("{n}{large}").into_bytes())).collect();
        node.kcat().produce("t", borrowed(&later), &[], &[])?;

        let (file, offset) = find(&node.data_dir, marked)?.context("no file of the data directory holds the record")?;
        let opened = std::fs::File::options().read(true).write(true).open(&file)?;
        // Back to the head of the log's record, so that nothing tells whose it was.
        opened.write_all_at(&[0xa5; 80], u64::try_from(offset - 80)?)?;
        let kcat = node.kcat().with_limit(Duration::from_secs(10));
        ensure!(kcat.consume("t").is_err(), "the damaged record was served");
        let text = wait_until(PATIENCE, "the operator is told", || {
            Some(node.log()).filter(|log| log.contains("delete the topic of t/0")).context("the log says nothing")
        })?;
        let name = file.file_name().context("a file without a name")?.to_string_lossy();
        ensure!(text.contains(&format!("{name} is damaged at byte")), "the file {name} is not named:\n{text}");
        ensure!(names_place(&text, offset), "no offset in the message is near {offset}:\n{text}");
        let warnings = node.api().get("/v1/status")?.ok()?["warnings"].to_string();
        ensure!(warnings.contains("could not start again"), "{warnings}");
        node.cli_json(&["topic", "delete", "t"])?;
        restart_once_rewritten(node)
    });
}

fn restart_once_rewritten(node: &mut Node) -> anyhow::Result<()> {
    wait_until(8 * PATIENCE, "the log is rewritten", || node.log().find("has been rewritten").context("it is not"))?;
    node.kill()?;
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE).map(drop)
}

#[test]
#[ignore = "part of the long suite"]
fn the_only_copy_of_a_committed_offset_is_restored_from_memory() {
    Folder::scenario("corrupt-offset", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        node.kcat().produce("t", borrowed(&numbered("old", 0..10)), &[], &[])?;
        let shell = Shell::new(folder, node);
        let consume = format!("kcat -b {} -q -e -X auto.offset.reset=earliest -G marked-group t", node.kafka);
        shell.says(&consume, "old")?;
        damage_log(node, b"marked-group")?;
        shell.run("rm node1/journal/checkpoint-0-*")?;
        restart_once_rewritten(node)?;
        node.kcat().produce("t", borrowed(&numbered("new", 0..1)), &[], &[])?;
        let read = shell.run(&consume)?;
        ensure!(read.contains("new") && !read.contains("old"), "{read}");
        Ok(())
    });
}

#[test]
fn a_torn_last_write_is_cut_off() {
    Folder::scenario("torn", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let records = numbered("kept", 0..100);
        node.kcat().produce("t", borrowed(&records), &[], &[])?;
        let last = b"the last value before the lights went out";
        node.kcat().produce("t", [(&b"k"[..], &last[..])], &[], &[])?;
        node.kill()?;
        // Half of a write that never ended, behind everything: zeros follow the log, so that is where garbage goes.
        let (file, offset) = find(&node.data_dir, last)?.context("no file holds the record")?;
        let mut bytes = std::fs::read(&file)?;
        let end = bytes.iter().rposition(|byte| *byte != 0).context("an empty file")? + 1;
        ensure!(end > offset, "the record lies behind the end");
        let start = end.next_multiple_of(8);
        ensure!(bytes.len() > start + 64, "no room behind the log's end at {end} of {}", bytes.len());
        bytes[start..start + 64].copy_from_slice(&[0xa5; 64]);
        std::fs::write(&file, bytes)?;

        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let read = wait_until(PATIENCE, "the records are read", || node.kcat().consume("t"))?;
        ensure_exactly(&read[..100], &records)?;
        ensure!(read.len() == 101 && read[100].value == last, "the last record came back as {:?}", read.last());
        Ok(())
    });
}

/// The first file below `folder` that holds `needle`, and where.
fn find(folder: &Path, needle: &[u8]) -> anyhow::Result<Option<(PathBuf, usize)>> {
    find_in(folder, "", needle)
}

/// The same among the files that have `named` in their path.
fn find_in(folder: &Path, named: &str, needle: &[u8]) -> anyhow::Result<Option<(PathBuf, usize)>> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let found = if path.is_dir() {
            find_in(&path, named, needle)?
        } else if path.is_file() && path.to_string_lossy().contains(named) {
            let bytes = std::fs::read(&path)?;
            bytes.windows(needle.len()).position(|window| window == needle).map(|at| (path, at))
        } else {
            None
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Whether the message names a place at or shortly before `offset`: the beginning of the record or round around it.
fn names_place(text: &str, offset: usize) -> bool {
    let numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse::<usize>().ok());
    numbers.into_iter().any(|number| number > 0 && number <= offset && offset - number < 64 << 10)
}

/// Large records, more than the log holds before it is archived, of which one is easy to find.
fn archived_records(marked: &[u8], count: usize) -> Vec<Pair> {
    let large = "x".repeat(900_000);
    let text = |n| if n == MARKED { marked.to_vec() } else { format!("{n}{large}").into_bytes() };
    (0..count).map(|n| (b"k".to_vec(), text(n))).collect()
}

/// Flips a bit of the marked record once it is in the archive; in which file.
fn damage_archive(node: &Node, marked: &[u8]) -> anyhow::Result<PathBuf> {
    let (file, offset) = wait_until(PATIENCE, "the record is in the archive", || {
        // Files of the log are used again without being erased, so they may still hold it.
        let journal = node.data_dir.join("journal");
        let logged = journal.join(format!("wal-{:020}", 1));
        ensure!(!logged.exists(), "{} is still there", logged.display());
        find_in(&journal, "/kept-", marked)?.context("no file of the archive holds the record")
    })?;
    let opened = std::fs::File::options().write(true).open(&file)?;
    opened.write_all_at(&[marked[0] ^ 0x01], u64::try_from(offset)?)?;
    Ok(file)
}

#[test]
fn damage_in_the_archive_of_the_only_replica_costs_some_records_and_is_reported() {
    Folder::scenario("corrupt-archive", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let marked = b"a value that is easy to find in a file";
        let records = archived_records(marked, ARCHIVED);
        node.kcat().with_limit(PATIENCE).produce("t", borrowed(&records), &[], &[])?;
        let file = damage_archive(node, marked)?;

        // Clients are told that the record is damaged, and go no further.
        let kcat = || node.kcat().with_limit(PATIENCE);
        let refused = kcat().consume_with("t", &["-o", &MARKED.to_string(), "-c", "1"]);
        ensure!(refused.is_err(), "the damaged record was served: {refused:?}");
        let status = node.api().get("/v1/status")?.ok()?;
        let warning = status["warnings"][0].as_str().context("no warning")?;
        let offsets = warning.strip_prefix("t/0: the records at offsets ").context("it is about something else")?;
        let (first, _) = offsets.split_once(' ').context("no range")?;
        let (_, next) = offsets.rsplit_once("continue at ").context("it does not say where to continue")?;
        let (first, next) = (first.parse::<usize>()?, next.parse::<usize>()?);
        // A batch holds a few of them.
        ensure!(first + 3 > MARKED && (first..next).contains(&MARKED) && next < MARKED + 3, "{warning}");

        let before = kcat().consume_with("t", &["-o", "beginning", "-c", &first.to_string()])?;
        ensure_exactly(&before, &records[..first])?;
        let after = kcat().consume_with("t", &["-o", &next.to_string(), "-e"])?;
        ensure!(after.len() == ARCHIVED - next, "{} of {} records", after.len(), ARCHIVED - next);
        ensure!(after.iter().zip(&records[next..]).all(|(read, written)| read.value == written.1), "they are others");

        // The same if the whole file is gone.
        node.stop()?;
        std::fs::remove_file(file)?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let last = node.kcat().consume_with("t", &["-o", "200", "-c", "1"])?;
        ensure!(last[0].value == records[200].1, "it is another record");
        let warnings = node.api().get("/v1/status")?.ok()?["warnings"].to_string();
        ensure!(warnings.contains("t/0: the records at offsets 0 to "), "{warnings}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_bit_costs_one_batch_and_a_file_its_replica() {
    Folder::scenario("corrupt-replica", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].cli_json(&["topic", "create", "t", "--replication-factor", "3"])?;
        let marked = b"a value that is easy to find in a file";
        let records = archived_records(marked, GIBIBYTE);
        cluster.kcat().with_limit(4 * PATIENCE).produce("t", borrowed(&records), &[], &[])?;
        let leader = cluster.kcat().partitions("t")?.get(&0).context("no partition")?.0;
        let ids: Vec<i64> = cluster.nodes.iter().map(Node::id).collect::<anyhow::Result<_>>()?;
        let at = ids.iter().position(|id| *id == leader).context("nobody leads")?;
        let file = damage_archive(&cluster.nodes[at], marked)?;
        let before = received_from_peers(&cluster.nodes[at])?;

        // Readers notice nothing.
        ensure_exactly(&cluster.kcat().with_limit(4 * PATIENCE).consume("t")?, &records)?;
        let transferred = received_from_peers(&cluster.nodes[at])? - before;
        ensure!(transferred <= 2 << 20, "{transferred} bytes were transferred");
        ensure!(std::fs::read(&file)?.windows(marked.len()).any(|it| it == marked), "the file is not mended");

        cluster.nodes[at].stop()?;
        std::fs::write(&file, "")?;
        cluster.nodes[at].start(&Start::Up)?;
        wait_until(PATIENCE, "the damaged replica is gone", || {
            ensure!(!file.exists(), "{} is there", file.display());
            Ok(())
        })?;
        wait_voters(&cluster.nodes[at], "t", 3)?;
        let events = cluster.kcat().consume("muster.events")?;
        ensure!(events.iter().any(|event| event.text().contains("replica.damaged")), "no event says so");
        cluster.nodes.iter_mut().try_for_each(Node::ensure_ready)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn all_checkpoints_of_all_nodes_are_repaired_at_a_start() {
    Folder::scenario("corrupt-checkpoints", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster topic create t --replication-factor 3")?;
        wait_voters(&cluster.nodes[0], "t", 3)?;
        let records = archived_records(b"marked", ARCHIVED);
        cluster.kcat().with_limit(4 * PATIENCE).produce("t", borrowed(&records), &[], &[])?;
        let is_duplicated = "cmp $file $(echo $file | sed s/checkpoint/duplicate/)";
        wait_until(4 * PATIENCE, "the partition's checkpoints have duplicates", || {
            shell.run(&format!("for n in 1 2 3; do for file in node$n/journal/checkpoint-[1-9]*; do {is_duplicated} || exit 1; done; done"))
        })?;
        cluster.nodes.iter_mut().try_for_each(|node| node.stop().map(drop))?;
        for (node, damage) in [(1, "rm $file"), (2, "truncate -s 1 $file"), (3, "printf damaged 1<> $file")] {
            shell.says(&format!("for file in node{node}/journal/checkpoint-*; do if {is_duplicated}; then {damage}; echo hit; fi; done"), "hit")?;
        }
        shell.run("for node in node?; do muster log inspect $node; done")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up).map(drop))?;
        cluster.wait_ready(PATIENCE)?;
        ensure_exactly(&cluster.kcat().with_limit(4 * PATIENCE).consume("t")?, &records)
    });
}

fn received_from_peers(node: &Node) -> anyhow::Result<u64> {
    let metrics = node.api().text("/metrics")?.body;
    let samples = metrics.lines().filter(|line| line.starts_with("muster_peer_bytes_received_total"));
    samples
        .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
        .reduce(|sum, next| sum + next)
        .context("no such metric")
}

/// Writes 21 records, of which the one in the middle is a batch by itself, and easy to find.
fn produce_around(cluster: &Cluster, marked: &[u8]) -> anyhow::Result<Vec<Pair>> {
    let parts = [numbered("before", 0..10), vec![(b"k".to_vec(), marked.to_vec())], numbered("after", 0..10)];
    parts.iter().try_for_each(|part| cluster.kcat().produce("t", borrowed(part), &[], &[]))?;
    Ok(parts.concat())
}

/// Overwrites a value in the log of a stopped node.
fn damage_log(node: &Node, marked: &[u8]) -> anyhow::Result<()> {
    let (file, offset) = find(&node.data_dir, marked)?.context("no file holds the record")?;
    let opened = std::fs::File::options().write(true).open(&file)?;
    Ok(opened.write_all_at(&vec![0; marked.len()], u64::try_from(offset)?)?)
}

#[test]
fn a_damaged_batch_in_the_only_log_costs_that_batch() {
    Folder::scenario("corrupt-batch", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let marked = b"a value that is easy to find in a file";
        let records = produce_around(&cluster, marked)?;
        let node = &mut cluster.nodes[0];
        node.stop()?;
        damage_log(node, marked)?;
        let inspected = node.cli(&["log", "inspect", &node.data_dir.display().to_string()])?;
        let named = inspected.text().contains("batch at offset 10 is damaged");
        ensure!(named && !inspected.status.success(), "{}", inspected.text());

        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        ensure_exactly(&node.kcat().consume_with("t", &["-o", "beginning", "-c", "10"])?, &records[..10])?;
        let warnings = node.api().get("/v1/status")?.ok()?["warnings"].to_string();
        ensure!(warnings.contains("t/0: the records at offsets 10 to 10 are damaged"), "{warnings}");
        let refused = node.kcat().consume_with("t", &["-o", "10", "-c", "1"]);
        ensure!(refused.is_err(), "the damaged record was served: {refused:?}");
        node.kcat().produce("t", borrowed(&records[..1]), &[], &[])?;
        let after = node.kcat().consume_with("t", &["-o", "11", "-e"])?;
        let expected = records[11..].iter().chain(&records[..1]).map(|record| &record.1);
        ensure!(after.iter().map(|record| &record.value).eq(expected), "{after:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn one_sound_copy_of_each_batch_repairs_three_logs() {
    Folder::scenario("corrupt-logs", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].cli_json(&["topic", "create", "t", "--replication-factor", "3"])?;
        wait_voters(&cluster.nodes[0], "t", 3)?;
        let marked = [0, 1, 2].map(|node| format!("a value that only node {node} keeps").into_bytes());
        let mut records = Vec::new();
        for value in &marked {
            records.extend(produce_around(&cluster, value)?);
        }
        for node in &cluster.nodes {
            wait_until(PATIENCE, "the node has the records", || {
                find(&node.data_dir, &marked[2])?.context("it has not")
            })?;
            // A later write says that they were durable.
            node.cli_json(&["kv", "put", "later", "1"])?;
            node.cli_json(&["kv", "put", "later", "2"])?;
        }
        for (at, node) in cluster.nodes.iter_mut().enumerate() {
            node.stop()?;
            damage_log(node, &marked[(at + 1) % 3])?;
            damage_log(node, &marked[(at + 2) % 3])?;
        }

        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up).map(drop))?;
        cluster.wait_ready(PATIENCE)?;
        ensure_exactly(&cluster.kcat().consume("t")?, &records)?;
        for (node, value) in cluster.nodes.iter().flat_map(|node| marked.iter().map(move |value| (node, value))) {
            wait_until(PATIENCE, "each disk has each record", || find(&node.data_dir, value)?.context("one has not"))?;
        }
        let events = cluster.kcat().consume("muster.events")?;
        ensure!(!events.iter().any(|event| event.text().contains("replica.damaged")), "a replica was rebuilt");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn replay_waits_for_the_last_sound_copy_until_it_is_given_up() {
    Folder::scenario("corrupt-waiting", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].cli_json(&["topic", "create", "t", "--replication-factor", "3"])?;
        wait_voters(&cluster.nodes[0], "t", 3)?;
        let marked = b"a value that is easy to find in a file";
        let records = produce_around(&cluster, marked)?;
        cluster.nodes[2].stop()?;
        cluster.nodes[0].kcat().produce("t", borrowed(&records[..1]), &[], &[])?;
        for node in &mut cluster.nodes[..2] {
            node.stop()?;
            damage_log(node, marked)?;
        }
        cluster.nodes[..2].iter_mut().try_for_each(|node| node.start(&Start::Up).map(drop))?;
        let node = &cluster.nodes[0];
        wait_until(PATIENCE, "the status names the damage", || {
            let warnings = node.api().get("/v1/status")?.ok()?["warnings"].to_string();
            ensure!(warnings.contains("offsets 10 to 10") && warnings.contains("Start any node"), "{warnings}");
            Ok(())
        })?;
        node.cli_json(&["node", "remove", "node3"])?;
        let read = wait_until(PATIENCE, "the others are read", || {
            node.kcat().consume_with("t", &["-o", "beginning", "-c", "10"])
        })?;
        ensure_exactly(&read, &records[..10])
    });
}

#[test]
#[ignore = "part of the long suite"]
fn what_would_stop_every_node_is_repaired_while_they_run() {
    Folder::scenario("corrupt-bookkeeping", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster topic create t --replication-factor 3; muster kv put key marked-value")?;
        wait_voters(&cluster.nodes[0], "t", 3)?;
        let marked = [0, 1, 2].map(|node| format!("a value that node {node} loses").into_bytes());
        let mut records = Vec::new();
        for value in &marked {
            records.extend(produce_around(&cluster, value)?);
        }
        let mut damaged = Vec::new();
        for (node, value) in cluster.nodes.iter().zip(&marked) {
            let (file, offset) =
                wait_until(PATIENCE, "the node has the record", || find(&node.data_dir, value)?.context("it has not"))?;
            // This reaches back into the head of the WAL's record.
            std::fs::File::options().write(true).open(&file)?.write_all_at(&[0xa5; 80], offset as u64 - 80)?;
            damage_log(node, b"marked-value")?;
            damaged.push(file);
        }
        shell.run("truncate -s 0 node1/journal/checkpoint-0-*; rm node2/journal/checkpoint-0-*")?;
        wait_until(8 * PATIENCE, "the damaged segments are gone", || {
            ensure!(damaged.iter().all(|file| !file.exists()), "one of {damaged:?} is there");
            Ok(())
        })?;

        cluster.nodes.iter_mut().try_for_each(|node| node.kill().map(drop))?;
        shell.run("for node in node?; do muster log inspect $node; done")?;
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up).map(drop))?;
        cluster.wait_ready(PATIENCE)?;
        ensure_exactly(&cluster.kcat().consume("t")?, &records)?;
        shell.says("muster kv get key", "marked-value")
    });
}
