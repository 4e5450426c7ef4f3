//! Pauses a query's reading most of the time while its host is busy with writes.
//!
//! A low priority is not enough: the node reads for the query at its own priority, and cores share caches and hypervisors.

use std::thread::park_timeout;
use std::time::{Duration, Instant};

use parking_lot::RwLock;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(180);
const TURN: Duration = Duration::from_millis(20);
const BUSY_PERCENT_MIN: u64 = 40;
const WRITTEN_KIB_PER_MS_MIN: u64 = 8;

static GATE: RwLock<()> = RwLock::new(());

pub fn wait() {
    drop(GATE.read());
}

pub fn start() {
    std::thread::spawn(|| -> Option<()> {
        let mut before = Load::now()?;
        let mut is_busy = false;
        loop {
            if is_busy {
                let _closed = GATE.write();
                park_timeout(PAUSE);
            }
            park_timeout(if is_busy { TURN } else { CHECK_INTERVAL });
            let now = Load::now()?;
            is_busy = now.is_busy_since(&before);
            before = now;
        }
    });
}

/// The host's counters.
struct Load {
    at: Instant,
    /// At the usual priority, which queries do not have, or in the kernel.
    busy_ticks: u64,
    all_ticks: u64,
    written_kib: u64,
}

impl Load {
    fn now() -> Option<Load> {
        let numbers = |path, name| -> Option<Vec<u64>> {
            let text = std::fs::read_to_string(path).ok()?;
            text.lines()
                .find_map(|line| line.strip_prefix(name))?
                .split_whitespace()
                .map(|it| it.parse().ok())
                .collect()
        };
        let [user, nice, system, idle, waiting, interrupts, soft_interrupts, ..] = numbers("/proc/stat", "cpu ")?[..]
        else {
            return None;
        };
        let busy_ticks = user + system + interrupts + soft_interrupts;
        Some(Load {
            at: Instant::now(),
            busy_ticks,
            all_ticks: busy_ticks + nice + idle + waiting,
            written_kib: numbers("/proc/vmstat", "pgpgout ")?.pop()?,
        })
    }

    fn is_busy_since(&self, before: &Load) -> bool {
        let since = |count: fn(&Load) -> u64| count(self).saturating_sub(count(before));
        100 * since(|it| it.busy_ticks) >= BUSY_PERCENT_MIN * since(|it| it.all_ticks)
            && since(|it| it.written_kib) >= WRITTEN_KIB_PER_MS_MIN * (self.at - before.at).as_millis() as u64
    }
}
