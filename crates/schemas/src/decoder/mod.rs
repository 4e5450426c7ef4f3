//! Decodes the keys and values of records in a process of the same binary, for the reasons that [`crate::worker`] gives.
//!
//! The process stays while it is used, because a search asks it for each piece of each partition. It answers each item at
//! once, so that if it dies, the node knows which item was too much for it.

mod process;

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::schemas::Store;
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};
use tokio::sync::Mutex;

pub use self::process::main;
use crate::Source;
use crate::limits::SCHEMA_CHECK_BYTES_MAX;

/// A program that uses a [`Decoder`] must call [`main`] when this is its first argument.
pub const ARGUMENT: &str = "--schema-decoder";

/// A process is ended after this time, which frees its memory. The next call starts another.
const LIFETIME: Duration = Duration::from_secs(60);
/// After so many deaths in one call, the remaining items are not tried.
const DEATHS_MAX: usize = 2;

/// The JSON of one item, or the reason why there is none.
pub type Outcome = Result<String, String>;

#[derive(Encode, Decode)]
struct Job {
    #[n(0)]
    schemas: BTreeMap<u32, Source>,
    #[n(1)]
    items: Vec<(u32, ByteVec)>,
}

/// Calls take turns, so decoding occupies one core at most.
#[derive(Default)]
pub struct Decoder {
    process: Arc<Mutex<Option<Process>>>,
}

impl Decoder {
    /// Returns one outcome for each item, which is the id of a schema and data.
    pub async fn decode(&self, store: Store, items: Vec<(u32, Bytes)>) -> Vec<Outcome> {
        let count = items.len();
        let shared = self.process.clone();
        // A task waits for the turn. The caller's stream may be paused by its reader, and would hold up all others.
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move {
            let mut process = shared.clone().lock_owned().await;
            if process.is_none() {
                tokio::spawn(async move {
                    tokio::time::sleep(LIFETIME).await;
                    *shared.lock().await = None;
                });
            }
            tokio::task::spawn_blocking(move || Job::new(&store, items).run(&mut process)).await
        });
        let outcomes = task.join_next().await.expect("it was just spawned").flatten();
        outcomes.unwrap_or_else(|error| vec![Err(error.to_string()); count])
    }
}

impl Job {
    fn new(store: &Store, items: Vec<(u32, Bytes)>) -> Job {
        let mut schemas = BTreeMap::new();
        let mut bytes = 0;
        for (id, _) in &items {
            if !schemas.contains_key(id)
                && bytes < SCHEMA_CHECK_BYTES_MAX
                && let Some(source) = Source::of(store, *id)
            {
                bytes += source.bytes();
                schemas.insert(*id, source);
            }
        }
        Job { schemas, items: items.into_iter().map(|(id, data)| (id, data.to_vec().into())).collect() }
    }

    fn run(mut self, slot: &mut Option<Process>) -> Vec<Outcome> {
        let count = self.items.len();
        let mut outcomes = Vec::new();
        let mut reason = "too many records before it were too complex".to_owned();
        for _ in 0..DEATHS_MAX {
            let before = outcomes.len();
            let process = slot.take().map_or_else(Process::start, Ok);
            match process.and_then(|process| process.exchange(&self, &mut outcomes)) {
                Ok(process) => {
                    *slot = Some(process);
                    break;
                }
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    outcomes.push(Err("it is nested too deeply, or takes too much time or memory".to_owned()));
                    self.items.drain(..outcomes.len() - before);
                }
                Err(error) => reason = format!("the node cannot run the process that decodes: {error}"),
            }
        }
        outcomes.resize(count, Err(reason));
        outcomes
    }
}

struct Process {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Process {
    fn start() -> io::Result<Process> {
        let mut command = Command::new("/proc/self/exe");
        let mut child = command
            .arg0("muster")
            .arg(ARGUMENT)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Process { answers: BufReader::new(child.stdout.take().expect("it is piped")), child })
    }

    fn exchange(mut self, job: &Job, outcomes: &mut Vec<Outcome>) -> io::Result<Process> {
        write_frame(self.child.stdin.as_mut().expect("it is piped"), job)?;
        for _ in &job.items {
            outcomes.push(read_frame(&mut self.answers)?);
        }
        Ok(self)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn write_frame(to: &mut impl Write, message: &impl Encode<()>) -> io::Result<()> {
    let bytes = wire::encode(message);
    to.write_all(&[&(bytes.len() as u32).to_be_bytes(), &bytes[..]].concat())?;
    to.flush()
}

fn read_frame<T: for<'b> Decode<'b, ()>>(from: &mut impl Read) -> io::Result<T> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    from.read_exact(&mut bytes)?;
    wire::decode(&bytes).map_err(io::Error::other)
}
