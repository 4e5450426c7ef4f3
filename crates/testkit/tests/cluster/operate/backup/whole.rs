//! Three nodes are backed up under load, wiped, and restored.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Folder, Load, LoadPlan, Node, Shell, raw_kafka, wait_until};

use super::{PASSPHRASE, file_of, is_long, json, scribble, shell};
use crate::support::{PATIENCE, wait_tolerant};

const STORE: &str = "--store $PWD/store --node node2 --passphrase-file passphrase";
/// Topics that nobody writes to during the backup.
const QUIET: [&str; 4] = ["orders", "table", "ledger", "bulk"];
/// What has to read the same afterwards.
const LISTS: &str = "muster kv get app/color; muster acl list; muster schema list; muster schema show orders-value
    muster group lag --topic orders; muster tls export";

fn fill(shell: &Shell, cluster: &Cluster) -> anyhow::Result<()> {
    let node = &cluster.nodes[0];
    let mib = if is_long() { 200 } else { 6 };
    shell.run(&format!(
        r#"muster topic create orders --partitions 2 --replication-factor 3 --config retention.ms=-1
        muster topic create table --config cleanup.policy=compact --config max.compaction.lag.ms=1
        muster topic create ledger; muster topic create bulk --partitions 3
        for round in 1 2 3; do seq $round 3 90 | sed 's/.*/k&:v&/' | sed "s/^k.\(.\):/k\1:/" | kcat -b $KAFKA -P -K: -t table; done
        echo k7: | kcat -b $KAFKA -P -Z -K: -t table
        for codec in none gzip snappy lz4 zstd; do for p in 0 1; do
            seq 20 | sed "s/.*/key&:$codec &/" | kcat -b $KAFKA -P -K: -t orders -p $p -z $codec -H codec=$codec -X enable.idempotence=true
        done; done
        random bulk {mib}
        muster group reset billing --topic orders --to 42
        muster kv put app/color blue; muster kv put app/ticket yes --ttl-s 3600
        echo hunter2 | muster secret put password -
        muster webhook create hook http://127.0.0.1:{}/hook --event backup --bearer-secret password
        muster volume create data --size 64M --node node3
        mkdir app; head -c 3M /dev/urandom > app/program; muster image import app app
        muster vm create web --image app --volume data:/data --secret password --memory-mib 9000000
        curl -sf -H 'content-type: application/json' -d '{{"schema": "\"string\""}}' $MUSTER_API/schema-registry/subjects/orders-value/versions
        muster access enable --trial; muster user create ann --role viewer; muster acl add ann --operation read --topic orders
        muster api-token create ci --role viewer > token"#,
        node.api.port()
    ))?;
    scribble(shell, "data", "5 40 63")?;
    shell.run(&format!("/usr/bin/python3 - $KAFKA ledger <<'END'\n{}END", include_str!("transactions.py")))?;
    // In the middle of a batch.
    delete_head(cluster, 25)?;
    shell.soon_says("[ $(records table | wc -l) -le 10 ] && echo compacted", "compacted")
}

/// Deletes the records of `orders/0` below `offset`. Only its leader does.
fn delete_head(cluster: &Cluster, offset: i64) -> anyhow::Result<()> {
    const DELETE_RECORDS: i16 = 21;
    let one = 1_i32.to_be_bytes();
    let body = [&one[..], b"\0\x06orders", &one, &[0; 4], &offset.to_be_bytes(), &30_000_i32.to_be_bytes()].concat();
    wait_until(PATIENCE, "the head of orders/0 is deleted", || {
        for node in &cluster.nodes {
            raw_kafka::ask(&TcpStream::connect(node.kafka)?, &raw_kafka::frame(DELETE_RECORDS, 0, &body))?;
        }
        let first = cluster.kcat().consume_partition("orders", 0)?.first().map(|record| record.offset);
        ensure!(first == Some(offset), "it begins at {first:?}");
        Ok(())
    })
}

fn by_partition(records: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    records.lines().for_each(|line| all.entry(line.split(' ').next().unwrap_or_default()).or_default().push(line));
    all
}

/// What the old cluster had.
struct Before {
    quiet: Vec<String>,
    /// The ends of the partitions under load when the last backup began.
    load_ends: String,
    /// Their records when the load had ended.
    load: String,
    lists: String,
    revision: u64,
    key: Value,
    image: Value,
}

fn back_up_under_load(folder: &Folder) -> anyhow::Result<Before> {
    let mut cluster = Cluster::start(folder, 3)?;
    let shell = shell(folder, &cluster.nodes[0]);
    wait_tolerant(&cluster.nodes[0])?;
    fill(&shell, &cluster)?;
    let began = Instant::now();
    let first = json(&shell, &format!("muster backup create {STORE}"))?;
    eprintln!("first backup in {:?}: {first}", began.elapsed());
    ensure!(first["notes"][0].as_str().is_some_and(|note| note.contains("open transaction")), "{first}");

    let (writer_pause, producer_pause) = (Duration::from_millis(20), Duration::from_millis(200));
    let plan = LoadPlan { writers: 1, writer_pause, producer_pause, deadline: 3 * PATIENCE, ..LoadPlan::moderate() };
    let load = Load::start(&cluster, plan)?;
    shell.soon_says("for p in 0 1 2; do kcat -b $KAFKA -C -t load -p $p -q -c 1; done | wc -l", "3")?;
    shell.run("echo late:record | kcat -b $KAFKA -P -K: -t orders -p 1")?;
    scribble(&shell, "data", "41")?;
    // What was acknowledged before the backup began. The end of the topic moves all the time.
    let early = shell
        .run("kcat -b $KAFKA -Q -t load:0:-1 -t load:1:-1 -t load:2:-1 | tr -d '[]' | cut -d ' ' -f 2,4 | sort")?;
    let second = json(&shell, &format!("muster backup create {STORE}"))?;
    eprintln!("second backup: {second}");
    let added = |step: &Value| step["backup"]["added_bytes"].as_u64().unwrap_or(u64::MAX);
    ensure!(added(&second) < added(&first) / 2, "not incremental: {first} {second}");
    let outcome = load.stop()?;
    ensure!(outcome.failures().is_empty(), "{:?}", outcome.failures());

    shell.run(&format!("cp --sparse=always {} data.before", file_of(&shell, "data")?))?;
    shell.says("muster volume inspect data -o json | tr -d ' \n'", "\"snapshots\":[]")?;
    let before = Before {
        quiet: QUIET.iter().map(|topic| shell.run(&format!("records {topic}"))).collect::<anyhow::Result<_>>()?,
        load_ends: early,
        load: shell.run("records load")?,
        lists: shell.run(LISTS)?,
        revision: json(&shell, "muster kv put after backup")?["revision"].as_u64().context("no revision")?,
        key: json(&shell, "muster kv get app/color")?,
        image: shell.image("app")?["digest"].clone(),
    };
    let audit = shell.run("muster audit; muster backup status -o json")?;
    ensure!(audit.contains("backup.create") && !audit.contains(PASSPHRASE), "{audit}");
    for node in &mut cluster.nodes {
        node.kill()?;
        ensure!(!node.log().contains(PASSPHRASE), "{} has logged the passphrase", node.name);
        std::fs::remove_dir_all(&node.data_dir)?;
    }
    shell.run("! grep -r -e hunter2 -e app/color -e orders store")?;
    Ok(before)
}

fn compare(shell: &Shell, before: &Before) -> anyhow::Result<()> {
    for (topic, records) in QUIET.iter().zip(&before.quiet) {
        ensure!(!records.is_empty() && shell.run(&format!("records {topic}"))? == *records, "{topic} differs");
    }
    ensure!(before.quiet[0].starts_with("0 25 ") && !before.quiet[2].contains("aborted"));
    let restored = shell.run("records load")?;
    let (restored, all) = (by_partition(&restored), by_partition(&before.load));
    ensure!(before.load_ends.lines().count() == 3, "{}", before.load_ends);
    for (partition, end) in before.load_ends.lines().filter_map(|line| line.split_once(' ')) {
        let restored = restored.get(partition).context("a partition is empty")?;
        let (has, had) = (restored.len(), all[partition].len());
        eprintln!("load/{partition}: {end} records when the backup began, {has} restored, {had} in the end");
        ensure!(has >= end.parse()? && all[partition].starts_with(restored), "load/{partition} differs");
    }
    let lists = shell.run(LISTS)?;
    ensure!(lists == before.lists, "{lists} is not {}", before.lists);
    ensure!(json(shell, "muster kv get app/color")? == before.key && shell.image("app")?["digest"] == before.image);
    shell.run(&format!("cmp data.before {}", file_of(shell, "data")?))?;
    let vm = json(shell, "muster vm inspect web")?;
    ensure!(vm["phase"] == "Stopped" && json(shell, "muster volume inspect data")?["node"] == "node3", "{vm}");
    shell.says("MUSTER_TOKEN=$(head -n 1 token) muster whoami", "ci")?;
    shell.says("muster lease list", "1h")?;
    shell.fails("muster kv get after", "after")
}

#[test]
#[ignore = "part of the long suite"]
fn three_nodes_come_back_from_a_backup_under_load() {
    Folder::scenario("backup-whole", |folder| {
        let before = back_up_under_load(folder)?;
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster.nodes[0]);
        wait_tolerant(&cluster.nodes[0])?;
        let began = Instant::now();
        shell.says(&format!("muster backup restore latest {STORE}"), "the cluster is restored")?;
        eprintln!("restored in {:?}", began.elapsed());
        compare(&shell, &before)?;
        shell.fails(&format!("muster backup restore latest {STORE}"), "this cluster is in use (topics: 5")?;

        // It goes on where the old one was: groups, offsets, and fencing tokens.
        let next = shell.run("kcat -b $KAFKA -G billing -q -e -f '%p %o\n' orders | sort -s -n -k1,1 -u")?;
        ensure!(next == "0 42\n1 42\n", "{next}");
        shell.says("echo new:record | kcat -b $KAFKA -P -K: -t orders -p 1; records orders", "\n1 101 ")?;
        let revision = json(&shell, "muster kv put app/color green")?["revision"].as_u64().context("no revision")?;
        ensure!(revision > before.revision, "revision {revision} follows {}", before.revision);
        let mut watch =
            shell.start("watch", &format!("exec \"$MUSTER_BIN\" kv watch app/ --from-revision {revision}"))?;
        shell.says("muster kv cas app/color red --expect green; muster lock acquire job --ttl-s 60", "job")?;
        wait_until(PATIENCE, "a watcher sees both changes", || {
            watch.ensure_running()?;
            ensure!(watch.output().contains("green") && watch.output().contains("red"), "{}", watch.output());
            Ok(())
        })?;
        // That needs every secret opened under the new cluster's key.
        shell.says(&format!("muster backup create {STORE} --keep 1; muster backup verify {STORE}"), "is intact")?;
        ensure!(json(&shell, &format!("muster backup list {STORE}"))?["backups"].as_array().map(Vec::len) == Some(3));

        // All of it is on disk, on more than one node.
        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        cluster.nodes[..2].iter_mut().try_for_each(|node| node.start(&testkit::Start::Up))?;
        cluster.wait_ready(PATIENCE)?;
        wait_until(PATIENCE, "two nodes have the records", || {
            ensure!(shell.run("records ledger")? == before.quiet[2]);
            shell.says("muster kv get app/color", "red")
        })
    });
}
