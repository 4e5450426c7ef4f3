//! Runs each check in a short-lived process of the same binary.
//!
//! Limits on the input would not protect the node. A small schema can make a parser recurse through nested options, copy a
//! type for each of its aliases, or compare exponentially many cases. A thread cannot be stopped, and its stack overflow ends
//! the whole process. A worker that exceeds a limit ends alone, and the client is told why.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode, Output, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use base::limits::SCHEMA_ENTRY_BYTES;
use bytes::Bytes;
use metadata::schemas::Digest;
use parking_lot::Mutex;
use rustix::process::{DumpableBehavior, Signal, set_dumpable_behavior};
use rustix::time::{ClockId, clock_gettime};

use crate::formats::digest;
use crate::limits::{SCHEMA_CHECK_MEMORY_BYTES_MAX, SCHEMA_CHECK_TIME_MAX, SCHEMA_CHECKS_CACHED_BYTES_MAX};
use crate::{Check, Checked, Code, Error};

/// A program that serves a [`crate::Registry`] must call [`main`] when this is its first argument.
pub const ARGUMENT: &str = "--schema-worker";
pub(crate) const STACK_BYTES: usize = 16 << 20;
/// How often a worker compares its usage with the limits.
pub(crate) const WATCH_INTERVAL: Duration = Duration::from_millis(10);

type Verdict = Result<Checked, String>;

/// Reads one check from standard input, and writes the verdict to standard output.
pub fn main() -> ExitCode {
    // A stack overflow is bad input, and not worth a core dump.
    let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    let answered = watch().and_then(|verdict| io::stdout().write_all(&wire::encode(&verdict)));
    if answered.and_then(|()| io::stdout().flush()).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn watch() -> io::Result<Verdict> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let check: Check = wire::decode(&input).map_err(io::Error::other)?;
    let (done, verdict) = sync_channel(1);
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || drop(done.send(check.run())))?;
    loop {
        match verdict.recv_timeout(WATCH_INTERVAL) {
            Ok(verdict) => return Ok(verdict),
            Err(RecvTimeoutError::Disconnected) => return Ok(Err("the parser cannot handle it".into())),
            Err(RecvTimeoutError::Timeout) => {}
        }
        // Processor time, so that a busy machine does not make a schema invalid.
        if clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() * 1_000 >= SCHEMA_CHECK_TIME_MAX.0 {
            return Ok(Err(format!("too complex: checking it takes more than {SCHEMA_CHECK_TIME_MAX}")));
        }
        if resident_bytes()? > SCHEMA_CHECK_MEMORY_BYTES_MAX {
            return Ok(Err(format!(
                "too complex: checking it takes more than {} MiB",
                SCHEMA_CHECK_MEMORY_BYTES_MAX >> 20
            )));
        }
    }
}

pub(crate) fn resident_bytes() -> io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or_else(|| io::Error::other("no VmRSS"))
}

/// Starts workers, and remembers their verdicts: every instance of an application sends the same schemas.
#[derive(Default)]
pub(crate) struct Workers {
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    verdicts: BTreeMap<Digest, Bytes>,
    bytes: usize,
}

impl Cache {
    fn insert(&mut self, key: Digest, verdict: Bytes) {
        self.bytes += SCHEMA_ENTRY_BYTES as usize + verdict.len();
        self.verdicts.insert(key, verdict);
        if self.bytes > SCHEMA_CHECKS_CACHED_BYTES_MAX {
            *self = Cache::default();
        }
    }
}

impl Workers {
    /// Blocks until the verdict is there.
    pub fn check(&self, check: &Check) -> Result<Checked, Error> {
        let failed = |error: &dyn std::fmt::Display| {
            tracing::warn!(%error, "cannot run the process that checks schemas");
            Code::Store.because(format!("This node cannot run the process that checks schemas: {error}"))
        };
        let cache = || self.cache.lock();
        let input = wire::encode(check);
        let key = digest(&input);
        let known = cache().verdicts.get(&key).cloned();
        let verdict = match known {
            Some(verdict) => verdict,
            None => {
                run(&input).inspect(|verdict| cache().insert(key, verdict.clone())).map_err(|error| failed(&error))?
            }
        };
        let verdict: Verdict = wire::decode(&verdict).map_err(|error| failed(&error))?;
        verdict.map_err(|reason| {
            Code::InvalidSchema.because(format!("Invalid schema ({}): {reason}", check.new.format.name()))
        })
    }
}

fn run(input: &[u8]) -> io::Result<Bytes> {
    // This path is the running binary even after an upgrade has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("muster").arg(ARGUMENT).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn()?;
    let sent = child.stdin.take().expect("it is piped").write_all(input);
    let Output { status, stdout, .. } = child.wait_with_output()?;
    sent?;
    match status.signal() {
        // How Rust ends a process whose stack overflows.
        Some(signal) if signal == Signal::ABORT.as_raw() => {
            Ok(wire::encode(&Verdict::Err("too complex: it is nested too deeply".into())))
        }
        _ if status.success() => Ok(stdout.into()),
        _ => Err(io::Error::other(status.to_string())),
    }
}
