//! Whether a node could take its ports, and who has them otherwise.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use ports::Finding;

use crate::addresses::bindable;
use crate::config::Config;

const CHECK: &str = "ports";

/// `node` is the process that runs on the data directory already: its ports are as good as free.
pub(super) fn check(config: &Config, node: Option<u32>) -> Vec<Finding> {
    let wanted = [
        ("peer_listen", "udp", Some(config.peer_listen)),
        ("peer_listen", "tcp", config.peer_tcp.then_some(config.peer_listen)),
        ("kafka_listen", "tcp", Some(config.kafka_listen)),
        ("api_listen", "tcp", Some(config.api_listen)),
        ("schema_registry_listen", "tcp", config.schema_registry_listen),
        ("postgres_listen", "tcp", config.postgres_listen),
    ];
    let one = |(key, protocol, address): (&str, &str, Option<SocketAddr>)| {
        let (address, setting) = (bindable(address?), config.named(key));
        let what = format!("{} {address} ({setting})", protocol.to_uppercase());
        let bound =
            if protocol == "udp" { UdpSocket::bind(address).map(drop) } else { TcpListener::bind(address).map(drop) };
        Some(match bound {
            Ok(()) => Finding::ok(CHECK, format!("{what} is free")),
            // The check of the address says what to do.
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => return None,
            Err(error) if error.kind() != ErrorKind::AddrInUse => refused(&what, &setting, &error),
            Err(_) => in_use(&what, &setting, listener(protocol, address.port()), node),
        })
    };
    wanted.into_iter().filter_map(one).collect()
}

fn refused(what: &str, setting: &str, error: &io::Error) -> Finding {
    let (reason, remedy) = match error.kind() {
        ErrorKind::PermissionDenied => ("this user may not open it".into(), "a port above 1023"),
        _ => (error.to_string(), "another address"),
    };
    Finding::error(CHECK, format!("{what} cannot be used: {reason}"), format!("set {setting} to {remedy}"))
}

fn in_use(what: &str, setting: &str, user: Option<u32>, node: Option<u32>) -> Finding {
    if user.is_some() && user == node {
        return Finding::ok(CHECK, format!("{what} is used by this host's node"));
    }
    let name = |pid| Some(format!("{} (pid {pid})", std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim()));
    let user = user.and_then(name).unwrap_or_else(|| "a process that `sudo ss -ltunp` shows".to_owned());
    Finding::error(CHECK, format!("{what} is in use by {user}"), format!("stop it, or set {setting} to another port"))
}

/// The process that listens on a port, if this user may know.
fn listener(protocol: &str, port: u16) -> Option<u32> {
    let table = |suffix| std::fs::read_to_string(format!("/proc/self/net/{protocol}{suffix}")).unwrap_or_default();
    let local = format!(":{port:04X}");
    let socket = |line: &str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let listens = columns.get(1)?.ends_with(&local) && columns.get(2)?.ends_with(":0000");
        listens.then_some(PathBuf::from(format!("socket:[{}]", columns.get(9)?)))
    };
    holder(&(table("") + &table("6")).lines().filter_map(socket).collect::<Vec<_>>())
}

/// The process that has a file open, if this user may know. Trying to lock it could keep a node from starting.
pub(super) fn user_of(file: &Path) -> Option<u32> {
    holder(&[file.canonicalize().ok()?])
}

fn holder(targets: &[PathBuf]) -> Option<u32> {
    let holds = |pid: &u32| {
        let mut open = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        open.any(|file| file.path().read_link().is_ok_and(|target| targets.contains(&target)))
    };
    std::fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).find(holds)
}
