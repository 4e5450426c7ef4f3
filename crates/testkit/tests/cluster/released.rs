//! What a release stored is read and written by this muster, and nodes of both run in one cluster.
//!
//! `fixtures/` has a small data directory of each release. Larger ones, and the released binaries themselves, are too big for
//! the repository: tests that need them look into `../shared/released` beside the checkout, and are skipped without it.

mod stored_0_2;
mod stored_0_3;
mod stored_0_4;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Load, LoadPlan, Node, Process, Record, Start, muster_binary, run, wait_until};

use crate::replication_paths::wait_paths;
use crate::support::{PATIENCE, borrowed, ensure_exactly, numbered, wait_tolerant, wait_voters};
use crate::transactions::COPIER;

const CODECS: [&str; 4] = ["gzip", "snappy", "lz4", "zstd"];
/// Opening every data directory that is kept elsewhere.
const CHECK_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn data_of_the_first_release_is_whole_and_writable() {
    Folder::scenario("released", |folder| {
        unpack_fixture("release-57b4f19", folder)?;
        let mut node = Node::new("node1", folder.path())?;
        node.data_dir = folder.path().join("data");
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        ensure_keys(&node, &[])?;
        ensure_records(&node, &[])?;
        ensure_vm(&node)?;

        // It is written to again, and a crash later all of it is there.
        node.cli_json(&["kv", "put", "app/21", "written by another muster"])?;
        node.kcat().produce("plain", [(&b"key"[..], &b"after"[..])], &[], &["-p", "0"])?;
        node.kcat().produce("in-gzip", [(&b"key"[..], &b"after"[..])], &[], &["-z", "zstd"])?;
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        ensure_keys(&node, &["written by another muster"])?;
        ensure_records(&node, &["after"])?;
        ensure_vm(&node)
    });
}

fn unpack_fixture(name: &str, folder: &Folder) -> anyhow::Result<()> {
    unpack_archive(name, "data", folder)
}

fn unpack_archive(fixture: &str, name: &str, folder: &Folder) -> anyhow::Result<()> {
    let archive = format!("{}/fixtures/{fixture}/{name}.tar.xz", env!("CARGO_MANIFEST_DIR"));
    let unpacked =
        run("tar", &["-xJf", &archive, "-C", &folder.path().display().to_string()], Stdio::null(), PATIENCE)?;
    ensure!(unpacked.status.success(), "tar: {}", unpacked.text());
    Ok(())
}

/// The keys of the release, and in `app/21` what came later.
fn ensure_keys(node: &Node, later: &[&str]) -> anyhow::Result<()> {
    let body = node.cli_json(&["kv", "list"])?;
    let field = |key: &Value, name: &str| key[name].as_str().unwrap_or_default().to_owned();
    let mut found: Vec<(String, String)> = body["keys"]
        .as_array()
        .context("no keys")?
        .iter()
        .map(|key| (field(key, "key"), field(key, "value")))
        .collect();
    let mut expected: Vec<(String, String)> =
        (1..20).map(|number| (format!("app/{number}"), format!("value {number}"))).collect();
    expected[0].1 = "another value".into();
    expected.extend(later.iter().map(|value| ("app/21".to_owned(), (*value).to_owned())));
    expected.push(("binary".into(), "/wAB".into()));
    expected.push(("leased".into(), "as long as lease 1".into()));
    found.sort();
    expected.sort();
    ensure!(found == expected, "the keys are {found:?}");
    let one = node.cli_json(&["kv", "get", "app/1"])?;
    ensure!((&one["revision"], &one["version"]) == (&json!(38), &json!(2)), "{one}");
    let leased = node.cli_json(&["kv", "get", "leased"])?;
    ensure!(leased["lease"] == 1, "{leased}");
    Ok(())
}

/// The records of the release, and behind them, in the first partition, what came later.
fn ensure_records(node: &Node, later: &[&str]) -> anyhow::Result<()> {
    let texts = |records: Vec<Record>| records.iter().map(Record::text).collect::<Vec<_>>();
    let later = || later.iter().map(|value| (*value).to_owned());
    for partition in 0..2 {
        let records = node.kcat().consume_partition("plain", partition)?;
        let header = format!("partition={partition}");
        let old = records.iter().take(50).enumerate();
        for (at, record) in old {
            let same = record.key == format!("key-{}", at + 1).into_bytes() && record.headers == header;
            ensure!(same && record.offset == i64::try_from(at)?, "record {at} is {record:?}");
        }
        let mut expected: Vec<_> = (1..=50).map(|number| format!("record {number} of {partition}")).collect();
        expected.extend(later().filter(|_| partition == 0));
        let found = texts(records);
        ensure!(found == expected, "partition {partition} of plain holds {found:?}");
    }
    for codec in CODECS {
        let found = texts(node.kcat().consume(&format!("in-{codec}"))?);
        let mut expected: Vec<_> = (1..=200).map(|number| format!("record {number} in {codec}")).collect();
        expected.extend(later().filter(|_| codec == "gzip"));
        ensure!(found == expected, "in-{codec} holds {found:?}");
    }
    let topics = node.api().get("/v1/topics")?.ok()?;
    let names: Vec<_> = topics["topics"].as_array().context("no topics")?.iter().map(|it| &it["name"]).collect();
    let expected =
        ["in-gzip", "in-lz4", "in-snappy", "in-zstd", "muster.events", "plain", "vm.guest.console"].map(Value::from);
    ensure!(names == expected.iter().collect::<Vec<_>>(), "the topics are {names:?}");
    let console = texts(node.kcat().consume("vm.guest.console")?);
    ensure!(!console.is_empty(), "the console is empty");
    Ok(())
}

fn ensure_vm(node: &Node) -> anyhow::Result<()> {
    let vm = node.api().get("/v1/vms/guest")?.ok()?;
    let expected = json!({ "name": "guest", "id": 1, "cpus": 1, "memory_mib": 128, "image": "minimal", "epoch": 1,
        "incarnation": 1, "phase": "Stopped", "desired": "stopped", "node": "node1" });
    for (field, value) in expected.as_object().into_iter().flatten() {
        ensure!(vm[field] == *value, "{field} of the VM is {}: {vm}", vm[field]);
    }
    Ok(())
}

/// A released binary.
#[derive(Clone, Copy)]
pub struct Release {
    commit: &'static str,
    cluster_version: u64,
    /// How newer nodes send bulk data to it.
    bulk_path: &'static str,
}

pub const RELEASE_0_1: Release = Release { commit: "57b4f19", cluster_version: 2, bulk_path: "quic" };
pub const RELEASE_0_2: Release = Release { commit: "106c85a", cluster_version: 3, bulk_path: "tcp" };
pub const RELEASE_0_3: Release = Release { commit: "214c41d", cluster_version: 4, bulk_path: "tcp" };
pub const RELEASE_0_4: Release = Release { commit: "17623e2", cluster_version: 5, bulk_path: "tcp" };
/// The cluster version of the binary under test.
pub const NEWEST: u64 = 6;

impl Release {
    /// Unpacks its binary into `folder`.
    pub fn unpack(self, folder: &Folder) -> anyhow::Result<PathBuf> {
        let program = folder.path().join("muster-released");
        let packed = releases()?.join(self.commit).join("muster.zst").display().to_string();
        let unpacked = run("zstd", &["-dq", &packed, "-o", &program.display().to_string()], Stdio::null(), PATIENCE)?;
        ensure!(unpacked.status.success(), "zstd: {}", unpacked.text());
        run("chmod", &["+x", &program.display().to_string()], Stdio::null(), PATIENCE)?;
        Ok(program)
    }
}

/// The folder with the binaries and data of releases.
fn releases() -> anyhow::Result<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/released");
    ensure!(folder.is_dir(), "this test needs {}", folder.display());
    Ok(folder)
}

/// Runs a script of that folder, which checks the binary under test.
fn check(script: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let script = releases()?.join(script);
    // The scripts have fixed ports. Only `cluster` may run beside another one.
    let turn = std::fs::File::open(if script.ends_with("cluster") { script.clone() } else { releases()? })?;
    turn.lock()?;
    let checked = run(script, arguments, Stdio::null(), CHECK_LIMIT)?;
    ensure!(checked.status.success() && checked.text().contains("ok "), "{}", checked.text());
    Ok(())
}

fn check_release(script: &str, release: Release) -> anyhow::Result<()> {
    check(script, &["check", &muster_binary()?.display().to_string(), release.commit])
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn released_data_kept_beside_the_checkout_is_whole() -> anyhow::Result<()> {
    check("check", &[&muster_binary()?.display().to_string()])
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn data_and_backups_of_0_2_beside_the_checkout_are_whole() -> anyhow::Result<()> {
    check_release("stored", RELEASE_0_2)
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn data_and_backups_of_0_3_beside_the_checkout_are_whole() -> anyhow::Result<()> {
    check_release("stored", RELEASE_0_3)
}

#[test]
#[ignore = "needs ../shared/released"]
fn data_and_backups_of_0_4_beside_the_checkout_are_whole() -> anyhow::Result<()> {
    check_release("stored", RELEASE_0_4)
}

#[test]
#[ignore = "needs ../shared/released"]
fn the_cluster_of_0_4_beside_the_checkout_is_whole() -> anyhow::Result<()> {
    check_release("cluster", RELEASE_0_4)
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_rolling_upgrade_from_the_release_can_be_taken_back_and_repeated() {
    upgrade_and_go_back(RELEASE_0_1);
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_rolling_upgrade_from_0_2_can_be_taken_back_and_repeated() {
    upgrade_and_go_back(RELEASE_0_2);
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_rolling_upgrade_from_0_3_can_be_taken_back_and_repeated() {
    upgrade_and_go_back(RELEASE_0_3);
}

#[test]
#[ignore = "needs ../shared/released"]
fn a_rolling_upgrade_from_0_4_can_be_taken_back_and_repeated() {
    upgrade_and_go_back(RELEASE_0_4);
}

fn upgrade_and_go_back(release: Release) {
    Folder::scenario("mixed", |folder| {
        let program = release.unpack(folder)?;
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().for_each(|node| node.program = Some(program.clone()));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        // The release can be started again as long as the version stays. One that has the newest version needs no hold.
        let held_at = json!((release.cluster_version < NEWEST).then_some(release.cluster_version));
        if !held_at.is_null() {
            let held = cluster.nodes[0].cli_json(&["cluster", "hold"])?;
            ensure!(held["held_at"] == held_at, "{held}");
        }
        let load = Load::start(&cluster, LoadPlan { deadline: Duration::from_secs(30), ..LoadPlan::moderate() })?;
        wait_voters(&cluster.nodes[0], "load", 3)?;
        for program in [None, Some(program), None] {
            for at in 0..3 {
                replace(&mut cluster, at, program.clone())?;
                wait_version(&cluster, (release.cluster_version, held_at.clone()))?;
                if at == 1 && program.is_none() {
                    let nodes = &cluster.nodes;
                    wait_paths(&nodes[0], &[(&nodes[1], "tcp"), (&nodes[2], release.bulk_path)])?;
                }
            }
        }
        cluster.nodes[0].cli_json(&["cluster", "release"])?;
        wait_version(&cluster, (NEWEST, Value::Null))?;
        let outcome = load.stop()?;
        ensure!(outcome.failures().is_empty(), "{:?}", outcome.failures());
        outcome.verify(&cluster)
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_project_of_0_3_gets_folders_and_sleep_once_the_upgrade_is_complete() {
    Folder::scenario("old-project", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].program = Some(RELEASE_0_3.unpack(folder)?);
        cluster.form()?;
        let shell = testkit::Shell::new(folder, &cluster.nodes[0]).with(
            r#"mount() { echo "{name: shop, volumes: {data: }, services: {a: {image: box, init: true, stop_grace_period: 1s,
                command: [sh, -c, 'echo start >>/data/starts; cat /data/starts /conf/* | xargs; exec sleep 9999'],
                volumes: ['data:/data', $1]}}}" >compose.yaml; }"#,
        );
        let _ = testkit::guest_image::busybox(folder);
        shell.run("mkdir conf; echo configured >conf/a; mount; muster image import box:latest busybox-root; muster apply --yes --wait; muster cluster hold")?;
        cluster.nodes[0].stop()?;
        cluster.nodes[0].program = None;
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.fails("muster app deploy shop-a --sleep-after 1s", "version 5")?;
        shell.says("mount ./conf:/conf:ro; ! muster apply --yes", "version 5")?;
        shell.run("muster cluster release")?;
        wait_version(&cluster, (NEWEST, Value::Null))?;
        shell.says("mount; muster apply", "nothing to change")?;
        shell.run("mount ./conf:/conf:ro; muster apply --yes --wait")?;
        shell.soon_says("muster app logs shop-a", "start start configured")?;
        shell.run("muster app deploy shop-a --sleep-after 1s --wait")?;
        shell.soon_says("muster app list", "sleeping")
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_volume_of_0_3_is_replicated_once_the_upgrade_is_complete() {
    Folder::scenario("old-volume", |folder| {
        let program = RELEASE_0_3.unpack(folder)?;
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().for_each(|node| node.program = Some(program.clone()));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = testkit::Shell::new(folder, &cluster.nodes[0]);
        let _ = testkit::guest_image::busybox(folder);
        shell.run("muster image import box:latest busybox-root")?;
        shell.run("muster cluster hold; muster volume create data --size 64M --node node3")?;
        shell.run("muster run --volume data:/data box:latest -- sh -c 'seq 100000 >/data/numbers'")?;
        for at in 0..3 {
            replace(&mut cluster, at, None)?;
            shell.fails("muster volume update data --replicas 3", "version 5")?;
        }
        shell.run("muster cluster release")?;
        wait_version(&cluster, (NEWEST, Value::Null))?;
        shell.run("muster volume update data --replicas 3; muster volume wait data")?;
        testkit::volumes::await_whole(&cluster, "data")?;
        cluster.nodes[2].kill()?;
        shell.soon_says("muster kv put probe 1 && echo led", "led")?;
        let sum = shell.run("seq 100000 | md5sum | cut -c1-32")?;
        shell
            .says("muster run --node node1 --volume data:/data box:latest -- md5sum /data/numbers", sum.trim())
            .map(drop)
    });
}

/// Release 0.1.0 lets clients create topics with the names of Kafka's internal ones. They stay ordinary topics.
#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn topics_with_kafkas_internal_names_keep_their_records() {
    const TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
    Folder::scenario("internal-names", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].program = Some(RELEASE_0_1.unpack(folder)?);
        cluster.form()?;
        let (node, records) = (&mut cluster.nodes[0], numbered("released", 0..10));
        for topic in TOPICS {
            node.cli_json(&["topic", "create", topic])?;
            node.kcat().produce(topic, borrowed(&records), &[], &[])?;
        }
        node.stop()?;
        node.program = None;
        node.start(&Start::Up)?;
        wait_version(&cluster, (NEWEST, Value::Null))?;

        // A group reads one of them, and commits its offsets in transactions.
        let node = &cluster.nodes[0];
        node.cli_json(&["topic", "create", "copy"])?;
        let mut copier = Command::new("/usr/bin/python3");
        copier.args(["-c", COPIER, &node.kafka.to_string(), TOPICS[0], "copy"]);
        let _copier = Process::start(&mut copier, "copier", folder.path())?;
        let ensure_copied = || {
            let group = node.cli_json(&["group", "describe", "copiers"])?;
            let copied = node.kcat().consume("copy")?.len();
            ensure!(group["partitions"][0]["offset"] == 10 && copied == 10, "{copied} are copied by {group}");
            Ok(())
        };
        wait_until(PATIENCE, "the records are copied", ensure_copied)?;
        for topic in TOPICS {
            ensure_exactly(&node.kcat().consume(topic)?, &records)?;
        }
        Ok(())
    });
}

/// One node is stopped and started with another binary; then it does its part again.
pub fn replace(cluster: &mut Cluster, at: usize, program: Option<PathBuf>) -> anyhow::Result<()> {
    cluster.nodes[at].stop()?;
    cluster.nodes[at].program = program;
    cluster.nodes[at].start(&Start::Up)?;
    cluster.wait_ready(PATIENCE)?;
    wait_tolerant(&cluster.nodes[(at + 1) % 3])
}

fn wait_version(cluster: &Cluster, (active, held_at): (u64, Value)) -> anyhow::Result<()> {
    wait_until(PATIENCE, &format!("every node sees the cluster at version {active}"), || {
        for node in &cluster.nodes {
            let version = node.api().get("/v1/status")?.ok()?["version"].clone();
            ensure!(version["active"] == active && version["held_at"] == held_at, "{}: {version}", node.name);
        }
        Ok(())
    })
}
