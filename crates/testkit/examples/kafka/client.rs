//! The process that runs `Client.java`.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Stdio};

use anyhow::Context;
use testkit::Java;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/kafka/Client.java");

/// What came of one line.
pub struct Answer {
    pub result: f64,
    pub records: usize,
}

/// It ends when its input is closed.
pub struct Client {
    process: Child,
    answers: RefCell<BufReader<ChildStdout>>,
}

impl Client {
    pub fn start(java: &Java) -> anyhow::Result<Client> {
        let mut process =
            java.command(SOURCE).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("cannot start java")?;
        let answers = BufReader::new(process.stdout.take().context("its output is piped")?).into();
        Ok(Client { process, answers })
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
        let parse = |(result, records): (&str, &str)| {
            Some(Answer { result: result.parse().ok()?, records: records.parse().ok()? })
        };
        answer
            .trim()
            .split_once(' ')
            .and_then(parse)
            .with_context(|| format!("the client answered `{line}` with {answer:?}"))
    }
}
