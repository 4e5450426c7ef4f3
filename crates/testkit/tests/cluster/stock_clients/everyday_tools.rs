//! A topic and a group from creation to deletion, with nothing but Kafka's command-line tools.

use std::fs::{self, File};

use anyhow::ensure;
use testkit::{Folder, Process};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::java;

const CONSUMER: &str = "consumer.ConsoleConsumer";
const GROUPS: &str = "consumer.group.ConsumerGroupCommand";

#[test]
#[ignore = "part of the interop suite"]
fn a_topic_and_a_group_from_creation_to_deletion() {
    Folder::scenario("everyday-tools", |folder| {
        let brokers = Brokers::start(folder, &[])?;
        brokers.tool("TopicCommand", "--create --topic notes --replication-factor 3 --config retention.ms=3600000")?;
        write_and_read(&brokers, folder)?;
        shows(&brokers, GROUPS, "--describe --group readers", "readers notes 0 2 3 1 ")?;
        shows(&brokers, "ConfigCommand", "--describe --topic notes", "retention.ms=3600000")?;

        let file = folder.path().join("delete.json");
        fs::write(&file, r#"{"version": 1, "partitions": [{"topic": "notes", "partition": 0, "offset": 1}]}"#)?;
        shows(&brokers, "DeleteRecordsCommand", &format!("--offset-json-file {}", file.display()), "low_watermark: 1")?;
        shows(&brokers, "GetOffsetShell", "--topic notes --time earliest", "notes:0:1")?;
        look_at_the_cluster(&brokers)?;
        change_settings(&brokers)?;
        manage_the_group(&brokers)?;
        run_test_tools(&brokers)?;
        brokers.tool("TopicCommand", "--delete --topic notes")?;
        brokers.wait_printed("TopicCommand", "--list", |topics| !topics.contains("notes"))
    });
}

fn shows(brokers: &Brokers, tool: &str, arguments: &str, expected: &str) -> anyhow::Result<()> {
    brokers.wait_printed(tool, arguments, |printed| printed.contains(expected))
}

fn write_and_read(brokers: &Brokers, folder: &Folder) -> anyhow::Result<()> {
    let input = folder.path().join("input");
    fs::write(&input, "by:ada\ta\tone\nby:bob\tb\ttwo\nby:eve\tc\tthree\n")?;
    let mut command = java()?.light_command("org.apache.kafka.tools.ConsoleProducer");
    command.args(["--bootstrap-server", &brokers.bootstrap(), "--topic", "notes", "--message-send-max-retries", "100"]);
    command.args(["--reader-property", "parse.key=true", "--reader-property", "parse.headers=true", "--sync"]);
    let mut producer = Process::start_with_input(&mut command, File::open(input)?.into(), "producer", folder.path())?;
    ensure!(producer.wait(LIMIT)?.status.success(), "{}", producer.last_words());

    let arguments = "--topic notes --group readers --from-beginning --max-messages 2 \
                     --formatter-property print.key=true --formatter-property print.headers=true";
    let read = brokers.tool(CONSUMER, arguments)?;
    ensure!(read.ends_with("by:ada a one by:bob b two"), "{read}");
    Ok(())
}

fn look_at_the_cluster(brokers: &Brokers) -> anyhow::Result<()> {
    let cluster =
        |verb| java()?.run("org.apache.kafka.tools.ClusterTool", &[verb, "--bootstrap-server", &brokers.bootstrap()]);
    let id = cluster("cluster-id")?.text();
    ensure!(id.contains("Cluster ID: "), "{id}");
    let (endpoints, versions) = (cluster("list-endpoints")?.text(), brokers.tool("BrokerApiVersionsCommand", "")?);
    for address in brokers.addresses() {
        ensure!(endpoints.contains(&address.port().to_string()), "{endpoints}");
        ensure!(versions.contains(&format!("{address} (id: ")), "{versions}");
    }
    ensure!(versions.matches("Metadata(3): 0 to").count() == brokers.addresses().len(), "{versions}");
    for (time, offset) in [("latest", 3), ("earliest-local", 1), ("0", 1)] {
        shows(brokers, "GetOffsetShell", &format!("--topic notes --time {time}"), &format!("notes:0:{offset}"))?;
    }
    brokers.wait_printed("TopicCommand", "--describe --under-replicated-partitions", str::is_empty)
}

fn change_settings(brokers: &Brokers) -> anyhow::Result<()> {
    let change = "--alter --topic notes --add-config cleanup.policy=[compact,delete] --delete-config retention.ms";
    brokers.tool("ConfigCommand", change)?;
    brokers.wait_printed("TopicCommand", "--describe --topic notes", |topic| {
        topic.contains("cleanup.policy=compact,delete") && !topic.contains("retention.ms")
    })?;
    let refused = brokers.tool("ConfigCommand", "--alter --topic notes --add-config retention.ms=soon");
    ensure!(format!("{refused:?}").contains("InvalidConfigurationException"), "{refused:?}");
    Ok(())
}

fn manage_the_group(brokers: &Brokers) -> anyhow::Result<()> {
    shows(brokers, "GroupsCommand", "--list", "readers Classic consumer")?;
    shows(brokers, GROUPS, "--list --state Empty", "readers Empty")?;
    shows(
        brokers,
        GROUPS,
        "--reset-offsets --group readers --all-topics --to-earliest --execute",
        "readers notes 0 1",
    )?;
    let read = brokers.tool(CONSUMER, "--topic notes --group readers --max-messages 2")?;
    ensure!(read.ends_with("two three"), "{read}");
    shows(brokers, GROUPS, "--delete-offsets --group readers --topic notes", "notes 0 Successful")?;
    brokers.tool(GROUPS, "--delete --group readers")?;
    brokers.wait_printed(GROUPS, "--list", str::is_empty)
}

fn run_test_tools(brokers: &Brokers) -> anyhow::Result<()> {
    shows(brokers, "VerifiableProducer", "--topic load --max-messages 1000", r#""acked":1000"#)?;
    shows(brokers, "ConsumerPerformance", "--topic load --num-records 1000", ", 1000, ")
}
