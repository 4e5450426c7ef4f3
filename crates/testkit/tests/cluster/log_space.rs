//! What was deleted or overwritten leaves the disk.

use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, SmallDisk, Start, wait_until};

use crate::support::{PATIENCE, borrowed, ensure_exactly, scrape};

pub const MIB: u64 = 1 << 20;
/// Two segments of the log, a spare one and the open one, and a checkpoint with what watchers of keys may still ask for.
/// Its duplicate does not count.
const IDLE_MAX: u64 = 180 * MIB;
/// The log is archived from four segments on; one more is open, and one spare.
const LOG_MAX_MIB: f64 = 6.0 * 64.0;
/// Longer than a checkpoint of the cluster's state is waited for before one is made to free a segment.
const FREED: Duration = Duration::from_secs(60);

#[test]
#[ignore = "part of the long suite"]
fn deleted_topics_and_overwritten_keys_leave_the_disk() {
    Folder::scenario("log-space", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        // Small things from before, which have to stay.
        node.cli_json(&["kv", "put", "kept", "a value"])?;
        node.cli_json(&["topic", "create", "small"])?;
        node.kcat().produce("small", [(&b"key"[..], &b"a record"[..])], &[], &[])?;

        node.cli_json(&["topic", "create", "large"])?;
        let record = vec![b'x'; 900_000];
        let records = || (0..300).map(|_| (&b"key"[..], &record[..]));
        node.kcat().with_limit(PATIENCE).produce("large", records(), &[], &[])?;
        ensure!(log_bytes(node)? > 250 * MIB, "the records are not there");
        node.cli_json(&["topic", "delete", "large"])?;
        wait_idle(node)?;

        let value = json!({ "value": "v".repeat(1_000_000) });
        for _ in 0..200 {
            node.api().put("/v1/kv/large", &value)?.ok()?;
        }
        wait_idle(node)?;
        ensure!(node.cli_json(&["kv", "get", "kept"])?["value"] == "a value", "the key is gone");
        ensure!(node.kcat().consume("small")?.len() == 1, "the record is gone");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn large_topics_leave_the_log_and_are_read_from_the_archive() {
    Folder::scenario("archive", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        node.cli_json(&["topic", "create", "large"])?;
        let records: Vec<_> =
            (0..700).map(|n| (b"key".to_vec(), format!("{n} {}", "x".repeat(900_000)).into_bytes())).collect();
        node.kcat().with_limit(PATIENCE).produce("large", borrowed(&records), &[], &[])?;
        let archived = |node: &Node| wait_archived(node, 250.0, LOG_MAX_MIB);
        archived(node)?;
        let read = |node: &Node| ensure_exactly(&node.kcat().with_limit(PATIENCE).consume("large")?, &records);
        read(node)?;

        node.kill()?;
        let began = Instant::now();
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        println!("ready {:?} after the start", began.elapsed());
        archived(node)?;
        read(node)?;
        node.cli_json(&["topic", "delete", "large"])?;
        wait_idle(node)
    });
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn an_old_log_migrates_on_a_nearly_full_disk_and_across_kills() {
    const PARTITIONS: usize = 8;
    Folder::scenario("migration", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("disk"), 1_024)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].data_dir = disk.path().join("node1");
        // As the first release, which keeps everything in the log.
        cluster.nodes[0].arguments = ["--cluster-version-max", "2"].map(String::from).to_vec();
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let node = &mut cluster.nodes[0];
        node.cli_json(&["topic", "create", "old", "--partitions", &PARTITIONS.to_string()])?;
        let records: Vec<_> =
            (0..96).map(|n| (b"key".to_vec(), format!("{n} {}", "x".repeat(900_000)).into_bytes())).collect();
        // In turn, so that every segment of the log has some of each.
        for (some, partition) in records.chunks(8).flat_map(|some| (0..PARTITIONS).map(move |at| (some, at))) {
            node.kcat().produce("old", borrowed(some), &[], &["-p", &partition.to_string()])?;
        }
        node.stop()?;
        let free = disk.path().join("free");
        std::fs::write(&free, vec![1; 150 << 20])?;
        disk.fill()?;
        std::fs::remove_file(free)?;

        node.arguments.clear();
        for (archive_min, log_max) in [(1.0, f64::MAX), (200.0, f64::MAX), (450.0, 256.0)] {
            if node.pid().is_some() {
                node.kill()?;
            }
            node.start(&Start::Up)?;
            wait_archived(node, archive_min, log_max)?;
        }
        node.wait_ready(PATIENCE)?;
        (0..PARTITIONS).try_for_each(|at| ensure_exactly(&node.kcat().consume_partition("old", at)?, &records))?;
        node.kcat().produce("old", borrowed(&records[..1]), &[], &[])
    });
}

fn wait_archived(node: &Node, archive_min_mib: f64, log_max_mib: f64) -> anyhow::Result<()> {
    wait_until(FREED, "the log moves to the archive", || {
        let metrics = scrape(node)?;
        let mib = |name: &str| metrics.value(name, &[]).map(|bytes| bytes / MIB as f64);
        let (log, archive) = (mib("muster_journal_log_bytes")?, mib("muster_archive_bytes")?);
        ensure!(log <= log_max_mib && archive >= archive_min_mib, "log {log:.0} MiB, archive {archive:.0} MiB");
        Ok(())
    })
}

/// Bytes that the journal takes on the disk.
pub fn log_bytes(node: &Node) -> anyhow::Result<u64> {
    let folder = node.data_dir.join("journal");
    let entries = std::fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))?;
    // A file may go while this looks.
    Ok(entries.flatten().filter_map(|entry| entry.metadata().ok()).map(|file| file.blocks() * 512).sum())
}

pub fn wait_idle(node: &Node) -> anyhow::Result<()> {
    wait_until(FREED, "the log gives its space back", || {
        let entries = std::fs::read_dir(node.data_dir.join("journal"))?.flatten();
        let duplicates = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("duplicate-"));
        let bytes =
            log_bytes(node)?.saturating_sub(duplicates.flat_map(|entry| entry.metadata()).map(|file| file.len()).sum());
        ensure!(bytes <= IDLE_MAX, "{} MiB on disk", bytes / MIB);
        Ok(())
    })
}
