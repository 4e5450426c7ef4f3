//! The process that decodes. One thread works, and the other ends the process at the limits.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use rustix::time::{ClockId, clock_gettime};

use super::{Job, Outcome, read_frame, write_frame};
use crate::formats::{Reader, digest, shortened};
use crate::limits::{DECODE_TIME_MAX, DECODED_TOTAL_BYTES_MAX, SCHEMA_CHECK_MEMORY_BYTES_MAX};
use crate::worker::{STACK_BYTES, WATCH_INTERVAL, resident_bytes};

const READERS_KEPT_MAX: usize = 64;

/// The processor time at which the current job must have ended; 0 between jobs.
static DEADLINE_MS: AtomicU64 = AtomicU64::new(0);

/// Answers jobs from standard input, until that ends.
pub fn main() -> ExitCode {
    let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    let _ = rustix::process::nice(10);
    apache_avro::util::max_allocation_bytes(SCHEMA_CHECK_MEMORY_BYTES_MAX as usize);
    let watcher = std::thread::current();
    let work = move || {
        let _ = serve(&watcher);
        std::process::exit(0)
    };
    let Ok(worker) = std::thread::Builder::new().stack_size(STACK_BYTES).spawn::<_, ()>(work) else {
        return ExitCode::FAILURE;
    };
    while !worker.is_finished() && resident_bytes().is_ok_and(|bytes| bytes <= SCHEMA_CHECK_MEMORY_BYTES_MAX) {
        match DEADLINE_MS.load(Ordering::SeqCst) {
            0 => std::thread::park(),
            deadline if cpu_ms() < deadline => std::thread::park_timeout(WATCH_INTERVAL),
            _ => break,
        }
    }
    ExitCode::FAILURE
}

fn cpu_ms() -> u64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec.unsigned_abs() * 1_000 + time.tv_nsec.unsigned_abs() / 1_000_000
}

fn serve(watcher: &std::thread::Thread) -> io::Result<()> {
    let mut readers = BTreeMap::new();
    loop {
        let job: Job = read_frame(&mut io::stdin())?;
        DEADLINE_MS.store(cpu_ms() + DECODE_TIME_MAX.0, Ordering::SeqCst);
        watcher.unpark();
        if readers.len() > READERS_KEPT_MAX {
            readers.clear();
        }
        let digests: BTreeMap<_, _> =
            job.schemas.iter().map(|(id, source)| (id, digest(wire::encode(source)))).collect();
        let mut total_bytes = 0;
        for (id, data) in &job.items {
            let outcome: Outcome = match digests.get(id).filter(|_| total_bytes < DECODED_TOTAL_BYTES_MAX) {
                Some(digest) => match readers.entry(*digest).or_insert_with(|| Reader::new(&job.schemas[id])) {
                    Ok(reader) => reader.json(data).map_err(|error| shortened(&error.to_string())),
                    Err(error) => Err(shortened(&error.to_string())),
                },
                None => Err("the records before it were too large; read it alone".to_owned()),
            };
            total_bytes += outcome.as_ref().map_or(0, String::len);
            write_frame(&mut io::stdout(), &outcome)?;
        }
        DEADLINE_MS.store(0, Ordering::SeqCst);
    }
}
