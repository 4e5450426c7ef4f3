//! The process of one node. It is asked through its standard input, which works with any cookie and with TLS.

use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Read, Write};
use std::path::PathBuf;
use std::process::Command;

use rpc::OpError;
use rustix::process::Signal;
use tokio::sync::{Mutex, watch};

use crate::limits::CHUNK_BYTES;
use crate::process::{Child, Children};
use crate::{RunDirectory, cannot};

pub(super) const SCRIPT: &str = include_str!("node.script");
/// Begins an answer of the script.
const MARKER: &str = "muster-round ";
/// How much of a node's output an error quotes.
const QUOTED_BYTES: usize = 600;

pub(super) struct Node {
    pub name: String,
    pub process: Child,
    /// With the number of the last round.
    input: Mutex<(PipeWriter, u64)>,
    output: watch::Receiver<Output>,
    log: PathBuf,
}

#[derive(Default)]
struct Output {
    round: u64,
    missing: String,
    /// The first lines name the cause of a failed start; crash reports follow.
    beginning: String,
}

pub(super) fn full_name(name: &str) -> String {
    format!("{name}@127.0.0.1")
}

impl Node {
    pub fn start(
        name: &str,
        mut command: Command,
        children: &Children,
        directory: &RunDirectory,
    ) -> Result<Node, OpError> {
        let log = directory.log(name)?;
        let (sender, output) = watch::channel(Output::default());
        let connect = || -> io::Result<PipeWriter> {
            let ((stdin, input), (reader, stdout)) = (io::pipe()?, io::pipe()?);
            // A stopped node must not stop the lab.
            rustix::io::ioctl_fionbio(&input, true)?;
            command.stdin(stdin).stderr(stdout.try_clone()?).stdout(stdout);
            std::thread::Builder::new().name(name.into()).spawn(move || follow(reader, log, &sender))?;
            Ok(input)
        };
        let input = Mutex::new((connect().map_err(cannot(format!("start node {name}")))?, 0));
        let process = children.spawn(command, Signal::KILL)?;
        Ok(Node { name: name.to_owned(), process, input, output, log: directory.log_path(name) })
    }

    /// Has the node ping `others` once it has booted. Gives the names of those that did not answer, if any.
    pub async fn ping(&self, others: &[&str]) -> Result<Option<String>, OpError> {
        let (input, round) = &mut *self.input.lock().await;
        *round += 1;
        let atoms: Vec<String> = others.iter().map(|name| format!("'{}'", full_name(name))).collect();
        // If the node has ended, so does its output.
        let _ = input.write_all(format!("{{{round}, [{}]}}.\n", atoms.join(",")).as_bytes());
        if let Ok(output) = self.output.clone().wait_for(|output| output.round == *round).await {
            return Ok(Some(output.missing.clone()).filter(|missing| !missing.is_empty()));
        }
        let status = self.process.ended().await;
        let said = rpc::human::many_lines(self.output.borrow().beginning.trim());
        Err(OpError::failed_precondition(format!("node {} has ended ({status}): {said}", self.name))
            .hint(format!("its log is {:?}", self.log)))
    }
}

/// Separates the script's answers from what belongs in the log.
fn follow(reader: PipeReader, mut log: File, output: &watch::Sender<Output>) {
    let (mut reader, mut line) = (BufReader::new(reader), Vec::new());
    while let Ok(1..) = (&mut reader).take(CHUNK_BYTES as u64).read_until(b'\n', &mut line) {
        let text = String::from_utf8_lossy(&line);
        let answer = answer(&text);
        let _ = log.write_all(answer.map_or(&line, |(before, ..)| before.as_bytes()));
        output.send_modify(|output| match answer {
            Some((_, round, missing)) if round > output.round => {
                (output.round, output.missing) = (round, missing.into())
            }
            Some(_) => {}
            None => output.beginning.extend(text.chars().take(QUOTED_BYTES.saturating_sub(output.beginning.len()))),
        });
        line.clear();
    }
}

/// What an application has printed before it on the same line, the round, and the missing nodes.
fn answer(line: &str) -> Option<(&str, u64, &str)> {
    let (before, answer) = line.split_once(MARKER)?;
    let (round, missing) = answer.split_once(char::is_whitespace)?;
    Some((before, round.parse().ok()?, missing.trim()))
}
