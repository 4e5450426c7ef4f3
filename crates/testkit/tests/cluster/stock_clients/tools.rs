//! Kafka's command-line tools.

use anyhow::{Context, ensure};
use testkit::{Folder, Record, wait_until};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::{Clients, Library, java, wait_for};

const TOPIC: &str = "stuck";

/// The rows of the table that `kafka-transactions.sh` prints.
fn transactions(brokers: &Brokers, arguments: &str) -> anyhow::Result<Vec<Vec<String>>> {
    let arguments: Vec<&str> = arguments.split(' ').collect();
    let table = java()?.tool("TransactionsCommand", brokers.addresses()[0], &arguments)?;
    Ok(table.lines().skip(1).map(|row| row.split_whitespace().map(str::to_owned).collect()).collect())
}

/// What consumers of committed records get.
fn ensure_committed(brokers: &Brokers, expected: &[&str]) -> anyhow::Result<()> {
    let read: Vec<String> = brokers.kcat().consume(TOPIC)?.iter().map(Record::text).collect();
    ensure!(read == expected, "kcat reads {read:?}");
    let Some(node) = brokers.muster() else { return Ok(()) };
    let read = node.cli(&["topic", "consume", TOPIC, "--format", "{value}"])?.text();
    ensure!(read.lines().eq(expected.iter().copied()), "muster reads {read:?}");
    let all = ["topic", "consume", TOPIC, "--format", "{offset} {value}", "--isolation", "read_uncommitted"];
    let read = node.cli(&all)?.text();
    ensure!(read == "0 before\n1 undecided\n2 after\n", "muster reads {read:?}");
    Ok(())
}

#[test]
#[ignore = "part of the interop suite"]
fn an_open_transaction_is_found_and_aborted() {
    Folder::scenario("transactions-tool", |folder| {
        let brokers = Brokers::start(folder, &[TOPIC])?;
        let produce = |value: &str| brokers.kcat().produce(TOPIC, [(&b"key"[..], value.as_bytes())], &[], &["-p", "0"]);
        produce("before")?;
        Clients::new(Library::Java, &brokers, folder).start("hang", TOPIC, "forgotten", "")?.stop()?;
        produce("after")?;
        ensure_committed(&brokers, &["before"])?;

        let only_row = |arguments: &str, cells: &[&str]| {
            let rows = transactions(&brokers, arguments)?;
            let matches = rows.len() == 1 && cells.iter().all(|cell| rows[0].iter().any(|found| found == cell));
            ensure!(matches, "{arguments}: expected {cells:?} in {rows:?}");
            Ok(rows.concat())
        };
        let listed = only_row("list", &["forgotten", "Ongoing"])?;
        let producer_id = listed.get(2).context("no producer id")?;
        only_row("describe --transactional-id forgotten", &[producer_id, "Ongoing", "900000", "stuck-0"])?;
        only_row("describe-producers --topic stuck --partition 0", &[producer_id, "1"])?;
        // Its coordinator knows of it, and would end it in time.
        let hanging = transactions(&brokers, "find-hanging --topic stuck --max-transaction-timeout 0")?;
        ensure!(hanging.is_empty(), "{hanging:?}");

        transactions(&brokers, "abort --topic stuck --partition 0 --start-offset 1")?;
        wait_until(LIMIT, "consumers read on", || ensure_committed(&brokers, &["before", "after"]))
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn a_topic_gets_a_partition_and_its_group_reads_it() {
    Folder::scenario("topics-tool", |folder| {
        let brokers = Brokers::start(folder, &["growing"])?;
        let tool = |name, arguments: &[&str]| java()?.tool(name, brokers.addresses()[0], arguments);
        let mut member =
            [Clients::new(Library::Java, &brokers, folder).start("consume", "growing", "readers", "consumer")?];
        let mut pass_through = |partition: &str| {
            let record = [(&b"key"[..], partition.as_bytes())];
            wait_until(LIMIT, "a record is written", || {
                brokers.kcat().produce("growing", record, &[], &["-p", partition])
            })?;
            wait_for("the member reads it", &mut member, |member| {
                ensure!(member[0].lines().iter().any(|line| line == partition), "{:?}", member[0].lines());
                Ok(())
            })
        };
        pass_through("0")?;
        tool("TopicCommand", &["--alter", "--topic", "growing", "--partitions", "4"])?;
        pass_through("3")?;
        let topic = tool("TopicCommand", &["--describe", "--topic", "growing"])?;
        ensure!(topic.contains("PartitionCount: 4") && topic.contains("Partition: 3"), "{topic}");
        let group = tool("consumer.group.ConsumerGroupCommand", &["--describe", "--group", "readers"])?;
        ensure!(group.lines().filter(|row| row.contains("growing")).count() == 4, "{group}");
        Ok(())
    });
}
