//! Kafka Connect copies a file to a topic, and the topic to another file, while each node is killed and the worker is
//! restarted.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::{Api, Folder, Java, Process, Signal, free_port, wait_until};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::java;

const SETTINGS: &str = "\
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
plugin.discovery=service_load
offset.flush.interval.ms=500
producer.enable.idempotence=true
consumer.isolation.level=read_committed
";
/// The worker creates the three topics, and checks that they are compacted.
const DISTRIBUTED: &str = "\
group.id=workers
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
exactly.once.source.support=enabled
";

#[test]
#[ignore = "part of the interop suite"]
fn a_standalone_worker_copies_a_file() {
    Folder::scenario("connect-standalone", |folder| {
        let mut brokers = Brokers::start(folder, &[])?;
        let (mut command, _) = prepare(&brokers, folder, "ConnectStandalone", "offset.storage.file.filename=offsets")?;
        for (name, connector) in connectors() {
            let file = folder.path().join(format!("{name}.json"));
            fs::write(&file, connector.to_string())?;
            command.arg(file);
        }
        Worker::start(command, folder)?.check(&mut brokers)
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn a_distributed_worker_copies_a_file_exactly_once() {
    Folder::scenario("connect-distributed", |folder| {
        let mut brokers = Brokers::start(folder, &[])?;
        let (command, api) = prepare(&brokers, folder, "ConnectDistributed", DISTRIBUTED)?;
        let mut worker = Worker::start(command, folder)?;
        for (name, connector) in connectors() {
            worker.wait("it takes the connector", || {
                api.put(&format!("/connectors/{name}/config"), &connector)?.ok().map(drop)
            })?;
        }
        worker.check(&mut brokers)
    });
}

fn connectors() -> [(&'static str, Value); 2] {
    let source = json!({
        "name": "source", "connector.class": "FileStreamSource", "file": "input", "topic": "lines",
        "topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "3",
    });
    let sink = json!({
        "name": "sink", "connector.class": "FileStreamSink", "file": "output", "topics": "lines",
        "consumer.override.allow.auto.create.topics": "false",
    });
    [("source", source), ("sink", sink)]
}

/// The command that starts a worker, and its REST interface.
fn prepare(brokers: &Brokers, folder: &Folder, class: &str, more: &str) -> anyhow::Result<(Command, Api)> {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
    let settings = format!("bootstrap.servers={}\nlisteners=http://{address}\n{SETTINGS}{more}", brokers.bootstrap());
    fs::write(folder.path().join("worker.properties"), settings)?;
    let connect = Java { jars: java()?.jars.join("connect") };
    let mut command = connect.light_command(&format!("org.apache.kafka.connect.cli.{class}"));
    command.arg("worker.properties").current_dir(folder.path());
    Ok((command, Api::with_limit(address, LIMIT)))
}

struct Worker<'a> {
    command: Command,
    process: Process,
    folder: &'a Path,
    input: File,
    lines: usize,
}

impl<'a> Worker<'a> {
    fn start(mut command: Command, folder: &'a Folder) -> anyhow::Result<Worker<'a>> {
        let folder = folder.path();
        let input = File::create(folder.join("input"))?;
        let process = Process::start(&mut command, "worker", folder)?;
        Ok(Worker { command, process, folder, input, lines: 0 })
    }

    fn check(&mut self, brokers: &mut Brokers) -> anyhow::Result<()> {
        self.copy_more()?;
        brokers.without_each_node(|| self.copy_more())?;
        // Both connectors go on from the offsets that they have stored.
        self.process.signal(Signal::Terminate)?;
        self.process.wait(LIMIT)?;
        self.process = Process::start(&mut self.command, "worker", self.folder)?;
        self.copy_more()
    }

    /// Appends to the input, and waits until the output equals it.
    fn copy_more(&mut self) -> anyhow::Result<()> {
        for _ in 0..100 {
            self.lines += 1;
            writeln!(self.input, "line {}", self.lines)?;
        }
        let (folder, lines) = (self.folder, self.lines);
        self.wait("the file is copied", || {
            let output = fs::read_to_string(folder.join("output"))?;
            ensure!(output == fs::read_to_string(folder.join("input"))?, "of {lines} lines: {output:?}");
            Ok(())
        })
    }

    /// Fails at once if the worker has ended.
    fn wait(&mut self, what: &str, condition: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
        wait_until(LIMIT, what, || match self.process.ensure_running() {
            Ok(()) => condition().map(Ok),
            ended => Ok(ended),
        })?
    }
}
