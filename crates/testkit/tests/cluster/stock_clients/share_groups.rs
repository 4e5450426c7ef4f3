//! Share groups: verdicts, delivery counts, dead letters, killed nodes and `kafka-share-groups.sh`.

use std::collections::BTreeSet;

use anyhow::ensure;
use testkit::{Folder, Record, Shell, wait_until};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::{Client, Clients, Library, wait_for};

const TOOL: &str = "consumer.group.ShareGroupCommand";
const LIBRARIES: [Library; 3] = [Library::Java, Library::ConfluentKafka, Library::FranzGo];

fn configure(brokers: &Brokers, group: &str, more: &str) -> anyhow::Result<()> {
    let settings = format!("share.auto.offset.reset=earliest,share.record.lock.duration.ms=15000{more}");
    brokers.tool("ConfigCommand", &format!("--alter --group {group} --add-config {settings}")).map(drop)
}

/// kcat complains about a node that is down, and delivers all the same. The partition -1 is chosen by the key.
fn produce(kcat: &testkit::Kcat, partition: &str, values: &[String]) -> anyhow::Result<()> {
    let records = values.iter().map(|value| (value.as_bytes(), value.as_bytes()));
    let finished = kcat.try_produce("tasks", records, &[], &["-p", partition, "-X", "enable.idempotence=true"])?;
    ensure!(finished.delivered(), "{}", finished.text());
    Ok(())
}

fn sorted(lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    lines
}

#[test]
#[ignore = "part of the interop suite"]
fn each_verdict_has_its_effect() {
    Folder::scenario("share-verdicts", |folder| {
        let brokers = Brokers::start(folder, &["tasks", "dlq.tasks"])?;
        brokers
            .tool("ConfigCommand", "--alter --topic dlq.tasks --add-config errors.deadletterqueue.group.enable=true")?;
        // Java 4.4 stalls, with Apache Kafka too, if this client renews a record while it holds others of another partition.
        produce(&brokers.kcat(), "0", &["accept", "reject", "release", "renew"].map(str::to_owned))?;
        let expected = ["accept 1", "reject 1", "release 1", "release 2", "release 3", "renew 1"]
            .map(|it| format!("{it} confirmed"));
        let mut clients = Clients::new(Library::Java, &brokers, folder);
        for (group, library) in ["java", "python", "go"].into_iter().zip(LIBRARIES) {
            let more = ",share.delivery.count.limit=3,errors.deadletterqueue.topic.name=dlq.tasks,errors.deadletterqueue.copy.record.enable=true";
            configure(&brokers, group, more)?;
            let mut member = [clients.of(library).start("work", "tasks", group, "")?];
            wait_for(&format!("{group} has all deliveries"), &mut member, |member| {
                ensure!(sorted(member[0].lines().into_iter()) == expected, "{:?}", member[0].lines());
                Ok(())
            })?;
            member[0].stop()?;
        }
        wait_until(LIMIT, "each group has written its dead letters", || {
            let letters = sorted(brokers.kcat().consume("dlq.tasks")?.iter().map(Record::text));
            ensure!(letters == [["reject"; 3], ["release"; 3]].concat(), "{letters:?}");
            Ok(())
        })
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn workers_finish_every_record_while_nodes_are_killed() {
    Folder::scenario("share-kills", |folder| {
        let mut brokers = Brokers::start(folder, &["tasks"])?;
        let mut clients = Clients::new(Library::Java, &brokers, folder);
        let mut members = Vec::new();
        for (group, library) in ["java", "python", "go"].into_iter().zip(LIBRARIES) {
            configure(&brokers, group, "")?;
            for _ in 0..2 {
                members.push(clients.of(library).start("work", "tasks", group, "")?);
            }
        }
        let kcat = brokers.kcat();
        let mut written = 0;
        let mut round = || {
            let mut write = || {
                written += 2_000;
                produce(
                    &kcat,
                    "-1",
                    &(written - 2_000..written).map(|number| format!("accept-{number}")).collect::<Vec<_>>(),
                )
                .map(|()| written)
            };
            let expected = write()?;
            wait_for("each group has had every record", &mut members, |members| {
                members.chunks(2).try_for_each(|group| check(group, expected))
            })?;
            write().map(drop)
        };
        round()?;
        brokers.without_each_node(&mut round)?;
        round()?;
        brokers.wait_printed(TOOL, "--describe --all-groups", |printed| {
            printed.split(" tasks ").skip(1).filter(|row| row.split(' ').nth(2) == Some("0")).count() == 9
        })?;
        wait_for("the last verdicts are printed", &mut members, |members| {
            members.chunks(2).try_for_each(|group| check(group, written))
        })
    });
}

/// Every record was delivered, and none was accepted twice.
fn check(group: &[Client], written: usize) -> anyhow::Result<()> {
    let mut delivered = BTreeSet::new();
    let mut accepted = BTreeSet::new();
    for line in group.iter().flat_map(Client::lines) {
        let value = line.split(' ').next().unwrap_or_default().to_owned();
        ensure!(!line.ends_with(" confirmed") || accepted.insert(value.clone()), "accepted again: {line}");
        delivered.insert(value);
    }
    ensure!(delivered.len() == written, "{} of {written}: {}", delivered.len(), group[0].log());
    Ok(())
}

#[test]
#[ignore = "part of the interop suite"]
fn kafkas_tool_shows_resets_and_deletes_a_share_group() {
    Folder::scenario("share-tool", |folder| {
        let brokers = Brokers::start(folder, &["tasks"])?;
        configure(&brokers, "pool", "")?;
        let mut clients = Clients::new(Library::ConfluentKafka, &brokers, folder);
        let mut member = clients.start("work", "tasks", "pool", "")?;
        brokers.kcat().produce("tasks", [(&b"k"[..], &b"accept"[..]); 5], &[], &["-p", "0"])?;
        let prints =
            |arguments: &str, text: &str| brokers.wait_printed(TOOL, arguments, |printed| printed.contains(text));
        // Kafka shows a lag of 0 too, but may still show the old start offset.
        prints(
            "--describe --group pool",
            if brokers.muster().is_some() { "pool tasks 0 5 0" } else { " 0 pool tasks 1" },
        )?;
        prints("--list --state", "pool Stable")?;
        prints("--describe --group pool --members", "tasks:0,1,2")?;
        member.stop()?;
        prints("--describe --group pool --state", "Empty")?;
        brokers.tool(TOOL, "--reset-offsets --group pool --topic tasks --to-earliest --execute")?;
        wait_for("the records come again", &mut [clients.start("work", "tasks", "pool", "")?], |member| {
            ensure!(member[0].lines() == ["accept 1 confirmed"; 5], "{:?}", member[0].lines());
            Ok(())
        })?;
        // That member was killed, so its session has to expire.
        prints("--describe --group pool --state", "Empty")?;
        prints("--delete-offsets --group pool --topic tasks", "Successful")?;
        brokers.tool(TOOL, "--delete --group pool")?;
        brokers.wait_printed(TOOL, "--list", str::is_empty)
    });
}

/// Writes the values `accept-0` to `accept-5` in a transaction each, and aborts the odd ones.
const TRANSACTIONS: &str = r#"
import sys, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "t"})
producer.init_transactions()
for number in range(6):
    producer.begin_transaction()
    producer.produce("tasks", f"accept-{number}")
    producer.flush()
    producer.abort_transaction() if number % 2 else producer.commit_transaction()
"#;

#[test]
#[ignore = "part of the interop suite"]
fn a_declared_group_skips_aborted_records_and_continues_after_a_restore() {
    let start = |folder: &Folder| {
        let cluster = testkit::Cluster::start(folder, 1)?;
        anyhow::Ok((Shell::new(folder, &cluster.nodes[0]), Brokers::Muster(cluster)))
    };
    let expect = |folder: &Folder, brokers: &Brokers, numbers: &[u32]| {
        let mut member = [Clients::new(Library::ConfluentKafka, brokers, folder).start("work", "tasks", "pool", "")?];
        wait_for("the committed records are accepted", &mut member, |member| {
            ensure!(
                member[0].lines().into_iter().eq(numbers.iter().map(|it| format!("accept-{it} 1 confirmed"))),
                "{:?}",
                member[0].lines()
            );
            Ok(())
        })?;
        member[0].stop().map(drop)
    };
    Folder::scenario("share-declared", |folder| {
        let (shell, brokers) = start(folder)?;
        let config = "{share.auto.offset.reset: earliest, share.isolation.level: read_committed}";
        shell.run(&format!("echo '{{topics: [{{name: tasks}}], groups: [{{name: pool, config: {config}}}]}}' >m.yaml; muster apply -f m.yaml --yes"))?;
        shell.run(&format!(
            "{}/bin/python -c '{TRANSACTIONS}' {}",
            super::client::installed("python")?.display(),
            brokers.bootstrap()
        ))?;
        expect(folder, &brokers, &[0, 2, 4])?;
        shell.soon_says("muster group lag | tr -s ' '", "pool Empty 0 tasks")?;
        let store = folder.path().join("store").display().to_string();
        shell.run(&format!("muster group reset pool --topic tasks --to 2; muster backup create --store {store}"))?;
        Folder::scenario("share-restored", |folder| {
            let (shell, brokers) = start(folder)?;
            shell.says(
                &format!("muster backup restore latest --store {store}; muster group describe pool"),
                "protocol     share",
            )?;
            expect(folder, &brokers, &[2, 4])
        });
        Ok(())
    });
}

/// Runs a member of each library until it has accepted exactly these values, and nothing is left for its group.
fn each_library_gets(brokers: &Brokers, folder: &Folder, expected: &[String]) -> anyhow::Result<()> {
    let mut clients = Clients::new(Library::Java, brokers, folder);
    for (group, library) in ["java", "python", "go"].into_iter().zip(LIBRARIES) {
        configure(brokers, group, "")?;
        let mut member = [clients.of(library).start("work", "tasks", group, "")?];
        wait_for(&format!("{group} has the records"), &mut member, |member| {
            let lines = member[0].lines();
            ensure!(
                lines.iter().map(|line| line.replace(" 1 confirmed", "")).eq(expected.iter().cloned()),
                "{lines:?}"
            );
            Ok(())
        })?;
        // Kafka counts the gaps of a compacted topic as lag until it next writes the group's state.
        if let Some(node) = brokers.muster() {
            wait_until(LIMIT, "nothing is left", || {
                let group = node.cli_json(&["group", "describe", group])?;
                ensure!(group["lag"] == 0, "{group}");
                Ok(())
            })?;
        }
        member[0].stop()?;
    }
    Ok(())
}

fn accepts(numbers: impl IntoIterator<Item = usize>) -> Vec<String> {
    numbers.into_iter().map(|number| format!("accept-{number}")).collect()
}

#[test]
#[ignore = "part of the interop suite"]
fn gaps_inside_of_compacted_batches_are_finished() {
    Folder::scenario("share-compacted", |folder| {
        let brokers = Brokers::start(folder, &["tasks"])?;
        produce(&brokers.kcat(), "0", &accepts([7].into_iter().chain((0..300).map(|number| number % 3))))?;
        brokers.compact_soon("tasks")?;
        // Kafka compacts only the segments that a later record has closed.
        wait_until(LIMIT, "the topic is compacted", || {
            produce(&brokers.kcat(), "0", &accepts([9]))?;
            let records = brokers.kcat().consume("tasks")?;
            ensure!(records.len() < 100, "{} records", records.len());
            Ok(())
        })?;
        brokers.tool("ConfigCommand", "--alter --topic tasks --add-config cleanup.policy=delete")?;
        let left: Vec<_> = brokers.kcat().consume("tasks")?.iter().map(Record::text).collect();
        each_library_gets(&brokers, folder, &left)
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn a_trimmed_partition_is_read_from_its_first_record() {
    Folder::scenario("share-trimmed", |folder| {
        let brokers = Brokers::start(folder, &["tasks"])?;
        produce(&brokers.kcat(), "0", &accepts(0..10))?;
        let offsets = folder.path().join("offsets.json");
        std::fs::write(&offsets, r#"{"version": 1, "partitions": [{"topic": "tasks", "partition": 0, "offset": 4}]}"#)?;
        brokers.tool("DeleteRecordsCommand", &format!("--offset-json-file {}", offsets.display()))?;
        each_library_gets(&brokers, folder, &accepts(4..10))
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn added_partitions_are_read_from_their_start() {
    Folder::scenario("share-grown", |folder| {
        let brokers = Brokers::start(folder, &["tasks"])?;
        let mut clients = Clients::new(Library::ConfluentKafka, &brokers, folder);
        let mut member = [clients.start("work", "tasks", "pool", "")?];
        wait_for("the member gets records", &mut member, |member| {
            produce(&brokers.kcat(), "0", &accepts([0]))?;
            ensure!(!member[0].lines().is_empty(), "{}", member[0].log());
            Ok(())
        })?;
        // The member must not hear of the partition before that has records.
        member[0].stop()?;
        brokers.tool("TopicCommand", "--alter --topic tasks --partitions 4")?;
        wait_until(LIMIT, "the partition takes records", || produce(&brokers.kcat(), "3", &accepts([1])))?;
        let mut member = [clients.start("work", "tasks", "pool", "")?];
        wait_for("the first record of the new partition arrives", &mut member, |member| {
            ensure!(member[0].lines().contains(&"accept-1 1 confirmed".to_owned()), "{:?}", member[0].lines());
            Ok(())
        })
    });
}

/// The app's program does nothing, and a stock client beside it reads in its place.
#[test]
#[ignore = "part of the interop suite"]
fn a_record_for_its_share_group_wakes_an_app() {
    Folder::scenario("share-sleep", |folder| {
        let cluster = testkit::Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let brokers = Brokers::Muster(cluster);
        shell.run(
            "muster topic create tasks; muster group configure pool --config share.auto.offset.reset=earliest
             muster app deploy worker --sleep-after 1s --consumer-group pool --consumer-topic tasks --wait -- sleep 9999",
        )?;
        let mut clients = Clients::new(Library::ConfluentKafka, &brokers, folder);
        for number in 0..2 {
            produce(&brokers.kcat(), "0", &accepts([number]))?;
            shell.soon_says("muster vm list", "Running")?;
            let mut member = [clients.start("work", "tasks", "pool", "")?];
            wait_for("the record is accepted", &mut member, |member| {
                ensure!(member[0].lines() == [format!("accept-{number} 1 confirmed")], "{:?}", member[0].lines());
                Ok(())
            })?;
            member[0].stop()?;
            shell.soon_says("muster vm list", "no VMs")?;
        }
        shell.says("muster events", "a record in topic tasks woke it")
    });
}
