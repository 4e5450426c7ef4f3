//! The programs in `crates/testkit/clients`, as processes.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use testkit::{Folder, Java, Process, wait_until};

use super::LIMIT;
use super::brokers::Brokers;

#[derive(Clone, Copy, Debug)]
pub enum Library {
    Java,
    /// kafka-clients 3.9.
    Java3,
    Streams,
    ConfluentKafka,
    KafkaPython,
    FranzGo,
    Sarama,
    KafkaJs,
}

/// Where `scripts/stock-clients` has installed those of a language.
pub fn installed(language: &str) -> anyhow::Result<PathBuf> {
    let folder = testkit::target_directory()?.join("stock-clients").join(language);
    ensure!(folder.join("installed").exists(), "{} is missing: `make test` installs it", folder.display());
    Ok(folder)
}

pub fn java() -> anyhow::Result<Java> {
    Ok(Java { jars: installed("java")? })
}

pub fn python(program: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(installed("python")?.join("bin/python"));
    command.arg("-uB").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/python").join(program));
    Ok(command)
}

fn program(path: impl AsRef<OsStr>, argument: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(path);
    command.arg(argument);
    command
}

/// Starts the clients of one test.
pub struct Clients<'a> {
    library: Library,
    brokers: String,
    folder: &'a Path,
    started: usize,
    login: Option<PathBuf>,
}

impl<'a> Clients<'a> {
    pub fn new(library: Library, brokers: &Brokers, folder: &'a Folder) -> Clients<'a> {
        Clients::at(library, brokers.bootstrap(), folder.path())
    }

    pub fn at(library: Library, brokers: String, folder: &'a Path) -> Clients<'a> {
        Clients { library, brokers, folder, started: 0, login: None }
    }

    /// Further clients log in with the settings in this file.
    pub fn with_login(&mut self, settings: PathBuf) -> &mut Self {
        self.login = Some(settings);
        self
    }

    /// Further clients are of this library.
    pub fn of(&mut self, library: Library) -> &mut Self {
        self.library = library;
        self
    }

    /// Runs a role that ends by itself, and returns the lines that it has printed.
    pub fn run(&mut self, role: &str, topic: &str) -> anyhow::Result<Vec<String>> {
        let mut client = self.start(role, topic, &format!("{role}-{}", self.started), "classic")?;
        client.stop()?;
        Ok(client.lines())
    }

    pub fn start(&mut self, role: &str, topic: &str, group: &str, protocol: &str) -> anyhow::Result<Client> {
        let mut command = match self.library {
            Library::Java if role == "work" => java()?.light_command("ShareClient"),
            Library::ConfluentKafka if role == "work" => python("with_share_consumer.py")?,
            Library::Java => java()?.light_command("Client"),
            Library::Java3 => Java { jars: installed("java")?.join("3.9") }.light_command("Client"),
            Library::Streams => java()?.light_command("WordCount"),
            Library::ConfluentKafka => python("with_confluent_kafka.py")?,
            Library::KafkaPython => python("with_kafka_python.py")?,
            Library::FranzGo => program(installed("go")?.join("client"), "franz-go"),
            Library::Sarama => program(installed("go")?.join("client"), "sarama"),
            Library::KafkaJs => program("node", installed("node")?.join("client.js")),
        };
        self.started += 1;
        let name = format!("{}-{role}", self.started);
        let stop = self.folder.join(format!("{name}.stop"));
        command.envs(self.login.iter().map(|path| ("KAFKA_LOGIN", path)));
        command.args([&self.brokers, role, topic, group, protocol]).arg(&stop);
        Ok(Client { process: Process::start(&mut command, &name, self.folder)?, stop })
    }
}

pub struct Client {
    process: Process,
    stop: PathBuf,
}

impl Client {
    /// The complete lines that it has printed.
    pub fn lines(&self) -> Vec<String> {
        let output = self.process.output();
        output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(str::to_owned).collect()
    }

    /// What its library has logged.
    pub fn log(&self) -> String {
        self.process.log()
    }

    pub fn numbers(&self) -> Vec<usize> {
        self.lines().iter().filter_map(|line| line.parse().ok()).collect()
    }

    /// Of a producer: how many records are acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.numbers().pop().unwrap_or(0)
    }

    /// Lets it finish what it is doing, and close.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        std::fs::write(&self.stop, "")?;
        ensure!(self.process.wait(LIMIT)?.status.success(), "a client failed:\n{}", self.process.last_words());
        Ok(())
    }
}

/// Waits for a condition, and fails at once if one of the clients has ended.
pub fn wait_for(
    what: &str,
    clients: &mut [Client],
    condition: impl Fn(&[Client]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    wait_until(LIMIT, what, || match clients.iter_mut().try_for_each(|client| client.process.ensure_running()) {
        Ok(()) => condition(clients).map(Ok),
        ended => Ok(ended),
    })?
}
