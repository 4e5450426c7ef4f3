//! How many tests with real processes the machine has room for, beside its other programs.
//!
//! The deadlines of those tests assume half a core for each. If another program takes a core and their number stays the
//! same, they all run at half speed, and the most demanding ones fail. So the runner starts fewer while that lasts.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// These tests often wait, so more of them run than there are cores.
const TESTS_PER_CORE: usize = 2;
/// The shortest time over which the load is averaged.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The unit of the times in proc_pid_stat(5).
const TICK: Duration = Duration::from_millis(10);

/// Watches the processor time of all processes that this one has not started.
pub struct Load {
    cores: usize,
    sampled: Instant,
    /// By process id, at that moment.
    ticks: BTreeMap<u32, u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ProcessStat {
    parent: u32,
    ticks: u64,
}

impl Load {
    pub fn watch(cores: usize) -> Load {
        Load { cores, sampled: Instant::now(), ticks: ticks_of_others(&processes(), std::process::id()) }
    }

    /// How many tests may run at once from now on. `None` if the last answer is too recent for a new one.
    pub fn tests_max(&mut self) -> Option<usize> {
        let elapsed = self.sampled.elapsed();
        if elapsed < SAMPLE_INTERVAL {
            return None;
        }
        let before = std::mem::replace(self, Load::watch(self.cores)).ticks;
        let gained = |(pid, ticks): (&u32, &u64)| ticks.saturating_sub(before.get(pid).copied().unwrap_or(0));
        let used: u64 = self.ticks.iter().map(gained).sum();
        Some(tests_beside(self.cores, used as f64 * TICK.div_duration_f64(elapsed)))
    }
}

/// How many tests run at once while other programs keep `cores_taken` busy. It is never fewer than on a single core.
pub fn tests_beside(cores: usize, cores_taken: f64) -> usize {
    let cores_free = (cores as f64 - cores_taken).max(1.0);
    (cores_free * TESTS_PER_CORE as f64).round() as usize
}

fn ticks_of_others(processes: &BTreeMap<u32, ProcessStat>, me: u32) -> BTreeMap<u32, u64> {
    let is_mine = |pid: u32| {
        let ancestors = std::iter::successors(Some(pid), |pid| Some(processes.get(pid)?.parent));
        // The table is not read atomically, so a reused id can close a cycle.
        ancestors.take(processes.len()).any(|ancestor| ancestor == me)
    };
    processes.iter().filter(|(pid, _)| !is_mine(**pid)).map(|(pid, stat)| (*pid, stat.ticks)).collect()
}

/// All processes that are visible, by id.
fn processes() -> BTreeMap<u32, ProcessStat> {
    let read = |entry: std::fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        Some((pid, parse_stat(&std::fs::read_to_string(entry.path().join("stat")).ok()?)?))
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}

/// Takes `ppid`, `utime` and `stime` from proc_pid_stat(5).
fn parse_stat(stat: &str) -> Option<ProcessStat> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<_> = after_name.split_whitespace().collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(ProcessStat { parent: fields.get(1)?.parse().ok()?, ticks: ticks(11)? + ticks(12)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_core_takes_the_place_of_two_tests() {
        assert_eq!([0.0, 0.2, 0.5, 0.9, 2.0].map(|taken| tests_beside(2, taken)), [4, 4, 3, 2, 2]);
        assert_eq!(tests_beside(8, 3.0), 10);
    }

    #[test]
    fn the_tests_themselves_are_no_other_load() {
        let parents = [(1, 0), (10, 1), (11, 10), (12, 11), (20, 1), (30, 31), (31, 30)];
        let table = parents.map(|(pid, parent)| (pid, ProcessStat { parent, ticks: 7 })).into();
        assert_eq!(ticks_of_others(&table, 10).into_keys().collect::<Vec<_>>(), [1, 20, 30, 31]);
    }

    #[test]
    fn the_table_of_processes_is_read() {
        let stat = "42 (a) b) S 7 42 42 0 -1 4194304 1 2 3 4 500 60 9 9 20 0 1 0";
        assert_eq!(parse_stat(stat), Some(ProcessStat { parent: 7, ticks: 560 }));
        assert_eq!(processes()[&std::process::id()].parent, std::os::unix::process::parent_id());
    }
}
