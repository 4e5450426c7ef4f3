//! The processes below this one. Not every kernel has `/proc/PID/task/TID/children`.

use std::fs;

use rustix::process::{Pid, getpid};

pub(super) fn children() -> Vec<Pid> {
    let own = getpid();
    processes().filter(|(_, parent)| *parent == own).map(|(pid, _)| pid).collect()
}

pub(crate) fn descendants() -> Vec<Pid> {
    let mut others: Vec<_> = processes().collect();
    let (mut found, mut next) = (vec![getpid()], 0);
    while let Some(&ancestor) = found.get(next) {
        found.extend(others.extract_if(.., |(_, parent)| *parent == ancestor).map(|(pid, _)| pid));
        next += 1;
    }
    found.split_off(1)
}

/// Each process with its parent.
fn processes() -> impl Iterator<Item = (Pid, Pid)> {
    let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(move |entry| {
        let process = pid(entry.file_name().to_str()?)?;
        // PID (NAME) STATE PARENT, where the name may contain any bytes.
        let stat = fs::read(entry.path().join("stat")).ok()?;
        Some((process, pid(String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_whitespace().nth(1)?)?))
    })
}
