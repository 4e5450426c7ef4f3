//! Keeps a job from harming its host: it yields the processor to everything else, and ends at its memory limit.

use std::sync::OnceLock;
use std::time::Duration;

use query_protocol::Output;
use rustix::process::{DumpableBehavior, set_dumpable_behavior, setpriority_process};

use crate::{error, node, report};

const MEMORY_INTERVAL: Duration = Duration::from_millis(10);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const LOWEST_PRIORITY: i32 = 19;

static MEMORY_BYTES_MAX: OnceLock<usize> = OnceLock::new();

pub fn memory_bytes_max() -> usize {
    MEMORY_BYTES_MAX.get().copied().unwrap_or(usize::MAX)
}

/// Threads that are started later inherit the low priority.
pub fn start(memory_bytes: usize) {
    MEMORY_BYTES_MAX.get_or_init(|| memory_bytes);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    // A core dump would keep records beyond their erasure.
    let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    // DataFusion's own limit would count only its larger operators.
    every(MEMORY_INTERVAL, move || {
        if allocated_bytes() > Some(memory_bytes) {
            node::fail_at_once(error::out_of_memory())
        }
    });
    every(PROGRESS_INTERVAL, || node::emit(&Output::Progress(report::progress())));
    let _ = setpriority_process(None, LOWEST_PRIORITY);
}

fn every(interval: Duration, act: impl Fn() + Send + 'static) {
    std::thread::spawn(move || {
        loop {
            std::thread::park_timeout(interval);
            act();
        }
    });
}

/// Mapped files do not count, because the kernel can drop their pages.
fn allocated_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = |name| {
        status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<usize>().ok())
    };
    Some((kib("RssAnon:")? + kib("VmSwap:").unwrap_or(0)) << 10)
}
