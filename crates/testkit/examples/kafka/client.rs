//! The clients: one process that runs `Client.java`, and the program `flow` for each trial with franz-go.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::Context;
use tempfile::NamedTempFile;
use testkit::Java;

const SOURCE: &str = include_str!("Client.java");

/// What came of one line.
pub struct Answer {
    pub result: f64,
    pub records: usize,
    /// The size of the record batches that were sent.
    pub batch_bytes: usize,
}

impl Answer {
    fn parse(line: &str) -> Option<Answer> {
        let [result, records, batch_bytes] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        Some(Answer {
            result: result.parse().ok()?,
            records: records.parse().ok()?,
            batch_bytes: batch_bytes.parse().ok()?,
        })
    }
}

/// It ends when its input is closed.
pub struct Client {
    process: Child,
    flow: PathBuf,
    answers: RefCell<BufReader<ChildStdout>>,
    _source: NamedTempFile,
}

impl Client {
    pub fn start(java: &Java) -> anyhow::Result<Client> {
        let mut source = NamedTempFile::with_suffix(".java")?;
        source.write_all(SOURCE.as_bytes())?;
        let mut command = java.command(&source.path().to_string_lossy());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("cannot start java")?;
        let answers = BufReader::new(process.stdout.take().context("its output is piped")?).into();
        Ok(Client { process, flow: java.jars.with_file_name("flow"), answers, _source: source })
    }

    pub fn flow(&self, flags: &str) -> anyhow::Result<Answer> {
        let output = Command::new(&self.flow).args(flags.split(' ')).stderr(Stdio::inherit()).output();
        let output = output
            .with_context(|| format!("cannot start {}, which `make bench WHAT=kafka` builds", self.flow.display()))?;
        Answer::parse(&String::from_utf8_lossy(&output.stdout)).with_context(|| format!("`flow {flags}` failed"))
    }

    /// Has it carry out one line, and returns its answer.
    pub fn ask(
        &self,
        broker: SocketAddr,
        topic: &str,
        verb: &str,
        numbers: &[usize],
        settings: &[&str],
    ) -> anyhow::Result<Answer> {
        let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
        let words: Vec<&str> = numbers.iter().map(String::as_str).chain(settings.iter().copied()).collect();
        let line = format!("{broker} {topic} {verb} {}", words.join(" "));
        writeln!(self.process.stdin.as_ref().context("its input is piped")?, "{line}")?;
        let mut answer = String::new();
        self.answers.borrow_mut().read_line(&mut answer)?;
        Answer::parse(&answer).with_context(|| format!("the client answered `{line}` with {answer:?}"))
    }
}
