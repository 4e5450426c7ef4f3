//! A producer, an exactly-once copy and consumer groups, all of one library, lose and repeat nothing while each node is killed.

use anyhow::ensure;
use testkit::Folder;

use super::PARTITIONS;
use super::brokers::Brokers;
use super::client::{Client, Clients, Library, wait_for};

const SOURCE: &str = "numbers";
const COPY: &str = "numbers-copy";
/// Places among the clients of a test: the copier follows the producer, and the consumers follow the copier.
const PRODUCER: usize = 0;
const CONSUMERS: usize = 2;

#[test]
#[ignore = "part of the interop suite"]
fn kafka_clients_for_java() {
    check("java", Library::Java, &["consumer", "classic"]);
}

#[test]
#[ignore = "part of the interop suite"]
fn confluent_kafka() {
    check("confluent-kafka", Library::ConfluentKafka, &["classic", "consumer"]);
}

#[test]
#[ignore = "part of the interop suite"]
fn kafka_python() {
    check("kafka-python", Library::KafkaPython, &["classic"]);
}

#[test]
fn franz_go() {
    check("franz-go", Library::FranzGo, &["classic", "consumer"]);
}

#[test]
#[ignore = "part of the interop suite"]
fn kafka_clients_3_for_java() {
    check("java-3", Library::Java3, &["classic"]);
}

#[test]
#[ignore = "part of the interop suite"]
fn sarama() {
    check("sarama", Library::Sarama, &["classic"]);
}

#[test]
#[ignore = "part of the interop suite"]
fn kafkajs() {
    check("kafkajs", Library::KafkaJs, &["classic"]);
}

/// The copier uses the first of the `protocols`. Each also has a group of its name that reads the copy.
fn check(name: &str, library: Library, protocols: &[&str]) {
    Folder::scenario(name, |folder| {
        let mut brokers = Brokers::start(folder, &[SOURCE, COPY])?;
        let mut clients = Clients::new(library, &brokers, folder);
        let mut all =
            vec![clients.start("produce", SOURCE, "", "")?, clients.start("copy", SOURCE, "copier", protocols[0])?];
        for protocol in protocols {
            all.push(clients.start("consume", COPY, protocol, protocol)?);
        }
        wait_for_new_records(&mut all)?;
        brokers.without_each_node(|| wait_for_new_records(&mut all))?;

        all[PRODUCER].stop()?;
        let count = all[PRODUCER].acknowledged();
        wait_for("all records are read", &mut all[PRODUCER + 1..], |rest| have_read(&rest[1..], count))?;
        let mut observers = Clients::new(Library::ConfluentKafka, &brokers, folder);
        for (group, topic) in protocols.iter().map(|group| (*group, COPY)).chain([("copier", SOURCE)]) {
            observers.start("await-commits", topic, group, "")?.stop()?;
        }
        for (consumer, protocol) in all[CONSUMERS..].iter().zip(protocols) {
            ensure_once_in_order(protocol, consumer.numbers(), count)?;
        }
        // A second opinion, of another client.
        let stored = brokers.kcat().consume(COPY)?;
        ensure_once_in_order("kcat", stored.iter().map(|it| it.text().parse()).collect::<Result<_, _>>()?, count)?;
        let everything = ["-o", "beginning", "-e", "-X", "isolation.level=read_uncommitted"];
        ensure!(brokers.kcat().consume_with(COPY, &everything)?.len() > count, "nothing was aborted");
        Ok(())
    });
}

/// Until records that are not sent yet have passed through every partition.
fn wait_for_new_records(all: &mut [Client]) -> anyhow::Result<()> {
    let count = all[PRODUCER].acknowledged() + 2 * PARTITIONS;
    wait_for("new records are read", all, |all| have_read(&all[CONSUMERS..], count))
}

fn have_read(consumers: &[Client], count: usize) -> anyhow::Result<()> {
    for (at, read) in consumers.iter().map(Client::numbers).enumerate() {
        let has_last = (count - PARTITIONS..count).all(|number| read.contains(&number));
        ensure!(has_last, "consumer {at} has read {} of {count} records", read.len());
    }
    Ok(())
}

fn ensure_once_in_order(reader: &str, read: Vec<usize>, count: usize) -> anyhow::Result<()> {
    for partition in 0..PARTITIONS {
        let found = read.iter().copied().filter(|number| number % PARTITIONS == partition);
        ensure!(found.eq((partition..count).step_by(PARTITIONS)), "of {count} records, {reader} has read {read:?}");
    }
    Ok(())
}
