//! Apache Kafka, started from its jars: what muster is compared with.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;

use crate::{Finished, Folder, Process, free_port, wait_until};

/// Of starts and of single commands.
const LIMIT: Duration = Duration::from_secs(120);
/// By default, these waits take 2, 9 and 3 s.
const QUICK_SETTINGS: [(&str, &str); 3] = [
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "4000"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// Makes the command that starts a class.
type Launch = fn(&Java, &str) -> Command;

/// Kafka's programs.
#[derive(Clone, Debug)]
pub struct Java {
    /// The folder with all jars and classes.
    pub jars: PathBuf,
}

impl Java {
    /// The command that starts one of them.
    #[must_use]
    pub fn command(&self, class: &str) -> Command {
        let mut command = Command::new("java");
        command.arg("-cp").arg(format!("{0}:{0}/*", self.jars.display())).arg(class);
        command
    }

    /// The same for a program that has little to do: it takes less CPU time to start.
    #[must_use]
    pub fn light_command(&self, class: &str) -> Command {
        let mut command = Command::new("java");
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]).args(self.command(class).get_args());
        command
    }

    /// Runs one of them to its end.
    ///
    /// # Errors
    /// If it fails, with its output.
    pub fn run(&self, class: &str, arguments: &[&str]) -> anyhow::Result<Finished> {
        finish(self.command(class).args(arguments))
    }

    /// Runs one of Kafka's command-line tools, such as `TopicCommand`, and returns its standard output.
    ///
    /// # Errors
    /// If it fails, with its output.
    pub fn tool(&self, name: &str, broker: SocketAddr, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = self.light_command(&format!("org.apache.kafka.tools.{name}"));
        command.args(["--bootstrap-server", &broker.to_string()]).args(arguments);
        Ok(String::from_utf8(finish(&mut command)?.stdout)?)
    }
}

fn finish(command: &mut Command) -> anyhow::Result<Finished> {
    let folder = tempfile::tempdir()?;
    let finished = Process::start(command, "java", folder.path())?.wait(LIMIT)?;
    ensure!(finished.status.success(), "{command:?} failed:\n{}", finished.text());
    Ok(finished)
}

/// Apache Kafka in KRaft mode; each node is broker and controller.
#[derive(Debug)]
pub struct Kafka {
    java: Java,
    launch: Launch,
    folder: PathBuf,
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
}

impl Kafka {
    /// Starts `nodes` brokers for a benchmark, and waits until a topic can be created. `more` overrides the usual settings, and
    /// `more.KEY` in it extends a list.
    ///
    /// # Errors
    /// If the nodes do not take topics.
    pub fn start(java: &Java, folder: &Folder, nodes: usize, more: &[(&str, String)]) -> anyhow::Result<Kafka> {
        Kafka::start_as(Java::command, java, folder, nodes, more)
    }

    /// As [`Kafka::start`], for tests. The nodes take less CPU time to start, and notice sooner that one has died.
    ///
    /// # Errors
    /// If the nodes do not take topics.
    pub fn start_light(java: &Java, folder: &Folder, nodes: usize, more: &[(&str, String)]) -> anyhow::Result<Kafka> {
        let quick = QUICK_SETTINGS.map(|(key, value)| (key, value.to_owned()));
        Kafka::start_as(Java::light_command, java, folder, nodes, &[&quick, more].concat())
    }

    fn start_as(
        launch: Launch,
        java: &Java,
        folder: &Folder,
        nodes: usize,
        more: &[(&str, String)],
    ) -> anyhow::Result<Kafka> {
        let ports: Vec<(u16, u16)> =
            (0..nodes).map(|_| Ok((free_port()?, free_port()?))).collect::<anyhow::Result<_>>()?;
        let voters: Vec<String> =
            ports.iter().zip(1..).map(|((_, port), id)| format!("{id}@127.0.0.1:{port}")).collect();
        let addresses = ports.iter().map(|(port, _)| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
        let mut kafka =
            Kafka { java: java.clone(), launch, folder: folder.path().to_owned(), processes: Vec::new(), addresses };
        for (at, (port, controller)) in ports.iter().enumerate() {
            let settings = [
                ("process.roles", "broker,controller".to_owned()),
                ("node.id", format!("{}", at + 1)),
                ("controller.quorum.voters", voters.join(",")),
                ("listeners", format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}")),
                ("advertised.listeners", format!("PLAINTEXT://127.0.0.1:{port}")),
                ("controller.listener.names", "CONTROLLER".to_owned()),
                ("log.dirs", kafka.data_dir(at).display().to_string()),
                // With acks=all a majority has each record, as in muster.
                ("min.insync.replicas", format!("{}", nodes / 2 + 1)),
                ("log.segment.delete.delay.ms", "1000".to_owned()),
                ("offsets.topic.num.partitions", "3".to_owned()),
                ("transaction.state.log.num.partitions", "3".to_owned()),
            ];
            let file = kafka.settings_file(at);
            let extended = |(key, value): &(&'static str, String)| {
                let further = more.iter().filter(|(other, _)| other.strip_prefix("more.") == Some(key));
                (*key, further.fold(value.clone(), |list, (_, item)| format!("{list},{item}")))
            };
            let settings = settings.each_ref().map(extended);
            let lines: Vec<_> = settings.iter().chain(more).map(|(key, value)| format!("{key}={value}\n")).collect();
            std::fs::write(&file, lines.concat())?;
            let mut format = java.light_command("kafka.tools.StorageTool");
            finish(format.args(["format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"]).arg(file))?;
        }
        kafka.processes = (0..nodes).map(|at| kafka.start_node(at)).collect::<anyhow::Result<_>>()?;
        wait_until(LIMIT, "Kafka takes topics", || kafka.create_topic("first", 1, &["--if-not-exists"]))?;
        Ok(kafka)
    }

    /// Starts the process of one node.
    ///
    /// # Errors
    /// If there is no Java.
    pub fn start_node(&self, at: usize) -> anyhow::Result<Process> {
        let mut command = (self.launch)(&self.java, "kafka.Kafka");
        Process::start(command.arg(self.settings_file(at)), &self.name(at), &self.folder)
    }

    /// Creates a topic with replicas on all nodes. `more`: further arguments of `kafka-topics.sh`.
    ///
    /// # Errors
    /// If Kafka refuses.
    pub fn create_topic(&self, topic: &str, partitions: usize, more: &[&str]) -> anyhow::Result<()> {
        let (partitions, nodes) = (partitions.to_string(), self.addresses.len().to_string());
        let arguments = ["--create", "--topic", topic, "--partitions", &partitions, "--replication-factor", &nodes];
        self.java.tool("TopicCommand", self.addresses[0], &[&arguments, more].concat()).map(drop)
    }

    /// Where one node keeps its partitions.
    #[must_use]
    pub fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.join(self.name(at))
    }

    fn name(&self, at: usize) -> String {
        format!("kafka{}-{}", self.addresses.len(), at + 1)
    }

    fn settings_file(&self, at: usize) -> PathBuf {
        self.folder.join(format!("{}.properties", self.name(at)))
    }
}
