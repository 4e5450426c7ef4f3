//! Which of our processes has opened a connection. With TLS, the proxy cannot read the caller's name.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use rustix::process::Pid;

use crate::process::descendants;

/// The kernel lists sockets page by page, and may skip one if others close in between.
const ATTEMPTS: usize = 3;

/// The ports on which the process listens that has a connection with these local and remote ports.
pub(super) fn listening_ports(connection: (u16, u16)) -> Vec<u16> {
    let attempt = |_| {
        let sockets: Vec<_> = fs::read_to_string("/proc/net/tcp").ok()?.lines().filter_map(socket).collect();
        let owns = |files: &BTreeSet<PathBuf>| {
            sockets.iter().any(|(ports, file)| *ports == connection && files.contains(file))
        };
        let files = descendants().into_iter().map(open_files).find(owns)?;
        let listening = sockets.iter().filter(|((_, remote), file)| *remote == 0 && files.contains(file));
        Some(listening.map(|((local, _), _)| *local).collect())
    };
    (0..ATTEMPTS).find_map(attempt).unwrap_or_default()
}

/// The ports in a line of `/proc/net/tcp`, and the socket's name in `/proc/PID/fd`.
fn socket(line: &str) -> Option<((u16, u16), PathBuf)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let port = |index: usize| u16::from_str_radix(fields.get(index)?.split_once(':')?.1, 16).ok();
    Some(((port(1)?, port(2)?), format!("socket:[{}]", fields.get(9)?).into()))
}

fn open_files(process: Pid) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(format!("/proc/{}/fd", process.as_raw_nonzero())).into_iter().flatten().flatten();
    entries.filter_map(|entry| fs::read_link(entry.path()).ok()).collect()
}
