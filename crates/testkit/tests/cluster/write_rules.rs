//! Settings that applications bring from Apache Kafka, and that decide which writes are accepted.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Kcat, Signal, Start, wait_until};

use crate::support::{PATIENCE, wait_caught_up, wait_tolerant, wait_voters};

const TOPIC: &str = "orders";
const MIB: usize = 1 << 20;

fn cluster_with(folder: &Folder, setting: &str) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(folder, 3)?;
    wait_tolerant(&cluster.nodes[0])?;
    cluster.nodes[0].cli_json(&["topic", "create", TOPIC, "--config", setting])?;
    cluster.nodes.iter().try_for_each(|node| wait_voters(node, TOPIC, 3))?;
    Ok(cluster)
}

fn follower(cluster: &Cluster) -> anyhow::Result<usize> {
    cluster.nodes.iter().rposition(|node| node.leads(TOPIC).is_err()).context("every node leads")
}

fn write(kcat: &Kcat, value: &[u8], setting: &str) -> anyhow::Result<()> {
    // kcat is slow to read a large record from its standard input.
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, value)?;
    let settings = ["-X", "message.max.bytes=50000000", "-X", setting, &file.path().to_string_lossy()];
    let said = kcat.try_produce(TOPIC, [], &[], &settings)?;
    ensure!(said.delivered(), "{}", said.text());
    Ok(())
}

fn ensure_refused(outcome: anyhow::Result<()>, reason: &str) -> anyhow::Result<()> {
    ensure!(format!("{outcome:?}").contains(reason), "expected '{reason}': {outcome:?}");
    Ok(())
}

#[test]
fn min_insync_replicas_can_ask_for_every_replica() {
    Folder::scenario("in-sync", |folder| {
        let mut cluster = cluster_with(folder, "min.insync.replicas=3")?;
        let frozen = follower(&cluster)?;
        let kcat = cluster.nodes[(frozen + 1) % 3].kcat();
        write(&kcat, b"on three", "acks=all")?;

        // The leader does not know yet, and commits the record with the other follower.
        cluster.nodes[frozen].signal(Signal::Stop)?;
        ensure_refused(write(&kcat, b"on two", "message.timeout.ms=2000"), "Delivery failed")?;
        cluster.nodes[frozen].kill()?;
        wait_until(PATIENCE, "writes are refused at once", || {
            ensure_refused(write(&kcat, b"nowhere", "retries=0"), "Not enough in-sync replicas")
        })?;
        write(&kcat, b"on one", "acks=1")?;

        cluster.nodes[frozen].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        write(&kcat, b"on three again", "acks=all")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn large_batches_are_replicated_and_recovered() {
    Folder::scenario("large-batches", |folder| {
        let mut cluster = cluster_with(folder, "max.message.bytes=104857600")?;
        let (kcat, behind) = (cluster.kcat(), follower(&cluster)?);
        ensure_refused(write(&kcat, &vec![b'x'; 16 * MIB], "acks=all"), "Broker: Message size too large")?;
        cluster.nodes[behind].kill()?;
        let values = [vec![b'a'; 16 * MIB - 100], b"small".to_vec(), vec![b'b'; 5 * MIB]];
        values.iter().try_for_each(|value| write(&kcat, value, "enable.idempotence=true"))?;

        for (_, node) in cluster.nodes.iter_mut().enumerate().filter(|(at, _)| *at != behind) {
            node.kill()?;
        }
        cluster.nodes.iter_mut().try_for_each(|node| node.start(&Start::Up))?;
        cluster.wait_ready(PATIENCE)?;
        wait_caught_up(&cluster, &cluster.nodes[behind].name)?;
        let read = kcat.consume(TOPIC)?;
        ensure!(read.iter().map(|it| &it.value).eq(&values), "{} records, or other bytes", read.len());
        Ok(())
    });
}

#[test]
fn creating_topics_on_first_use_can_be_turned_off() {
    Folder::scenario("no-auto-create", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].arguments = ["--kafka-auto-create-topics", "false"].map(str::to_owned).into();
        cluster.form()?;
        ensure_refused(write(&cluster.kcat(), b"early", "topic.metadata.propagation.max.ms=0"), "Unknown topic")?;
        cluster.nodes[0].cli_json(&["topic", "create", TOPIC])?;
        write(&cluster.kcat(), b"in time", "acks=all")
    });
}

#[test]
fn new_topics_have_the_default_number_of_partitions() {
    Folder::scenario("default-partitions", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].arguments = ["--kafka-default-partitions", "4"].map(str::to_owned).into();
        cluster.form()?;
        write(&cluster.kcat(), b"first", "acks=all")?;
        let partitions = cluster.kcat().partitions(TOPIC)?;
        ensure!(partitions.len() == 4, "{partitions:?}");
        Ok(())
    });
}
