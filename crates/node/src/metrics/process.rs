//! What the operating system knows of the process. What it does not tell is left out.

use std::collections::BTreeMap;
use std::path::Path;

use runtime::{Clock, Exposition, Kind};
use rustix::time::{ClockId, clock_gettime};

/// What the names of threads that keep a cluster together begin with: the core, peers' QUIC and control channel, the journal's
/// disk.
const THREADS: &[&str] = &["core", "network", "disk-", "reads-", "rounds-", "io-"];

/// Of threads by their names, the seconds that they ran, and those that they waited for a CPU.
pub(super) type Threads = BTreeMap<String, (f64, f64)>;

pub(super) fn write(out: &mut Exposition, data_dir: &Path, threads: &Threads) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    out.counter("process_cpu_seconds_total", "CPU time of the process, without hypervisors.", cpu);
    for (field, name, help) in [
        ("VmRSS", "process_resident_memory_bytes", "Resident memory of the process."),
        ("VmSize", "process_virtual_memory_bytes", "Virtual memory of the process."),
    ] {
        if let Some(bytes) = crate::host::proc_bytes("self/status", field) {
            out.gauge(name, help, bytes as f64);
        }
    }
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        // One of them is the listing's own.
        out.gauge("process_open_fds", "Open file descriptors.", open.count().saturating_sub(1) as f64);
    }
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    if let Some(limit) = limit {
        out.gauge("process_max_fds", "Limit of open file descriptors.", limit as f64);
    }
    if let Some(started) = started() {
        out.gauge("process_start_time_seconds", "Start time of the process, in seconds since 1970.", started);
    }
    write_threads(out, threads);
    if let Ok(space) = rustix::fs::statvfs(data_dir) {
        let bytes = |blocks: u64| blocks as f64 * space.f_frsize as f64;
        let help = "Free space in the file system of the data directory.";
        out.gauge("muster_data_dir_free_bytes", help, bytes(space.f_bavail));
        let help = "Space in use in the file system of the data directory.";
        out.gauge("muster_data_dir_used_bytes", help, bytes(space.f_blocks.saturating_sub(space.f_bfree)));
        let help = "Size of the file system of the data directory.";
        out.gauge("muster_data_dir_size_bytes", help, bytes(space.f_blocks));
    }
}

/// From the time since boot at which it did, in hundredths of a second (the kernel's USER_HZ, which is the same everywhere).
fn started() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The name in parentheses may hold anything.
    let ticks: f64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    let now = Clock.system();
    Some(now.wall.0 as f64 / 1e3 - (now.mono.0 as f64 / 1e9 - ticks / 100.0))
}

/// Time that threads ran, and time that they could have run and no core was free, which delays heartbeats. Only of threads
/// that live as long as the process: of others the sums would fall when one ends.
pub(super) fn threads() -> Threads {
    let mut by_name = Threads::new();
    for task in std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let read = |file: &str| std::fs::read_to_string(task.path().join(file)).ok();
        let Some(name) = read("comm").filter(|name| THREADS.iter().any(|known| name.starts_with(known))) else {
            continue;
        };
        let stat = read("schedstat").unwrap_or_default();
        let mut ns = stat.split_whitespace().filter_map(|number| number.parse::<f64>().ok());
        if let (Some(ran), Some(waited)) = (ns.next(), ns.next()) {
            let sum = by_name.entry(name.trim().to_owned()).or_default();
            *sum = (sum.0 + ran / 1e9, sum.1 + waited / 1e9);
        }
    }
    by_name
}

fn write_threads(out: &mut Exposition, by_name: &Threads) {
    let help = "CPU time of a thread that consensus depends on.";
    out.family("muster_thread_cpu_seconds_total", Kind::Counter, help)
        .samples_by("thread", by_name.iter().map(|(thread, (ran, _))| (thread, *ran)));
    let help = "Time that a thread that consensus depends on was ready to run and waited for a CPU.";
    out.family("muster_thread_wait_seconds_total", Kind::Counter, help)
        .samples_by("thread", by_name.iter().map(|(thread, (_, waited))| (thread, *waited)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_knows_itself() {
        let mut out = Exposition::new();
        write(&mut out, Path::new("/"), &threads());
        let text = out.finish();
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|number| number.parse::<f64>().ok()).unwrap_or_else(|| panic!("no {name} in {text}"))
        };
        assert!(value("process_resident_memory_bytes") > 1e5 && value("process_open_fds") >= 3.0);
        let age = Clock.system().wall.0 as f64 / 1e3 - value("process_start_time_seconds");
        assert!((-1.0..3_600.0).contains(&age), "started {age} s ago");
        assert!(value("muster_data_dir_free_bytes") <= value("muster_data_dir_size_bytes"));
    }
}
