//! The node's end: which callers administer the host.

use rpc::SocketPeer;
use rustix::process::{Pid, geteuid, test_kill_process};
use tokio::net::UnixStream;
use tokio::net::unix::UCred;

/// Members of this group in /etc/group administer the cluster.
const GROUP: &str = "muster";

/// Who is at the other end.
pub(crate) fn peer_of(stream: &UnixStream) -> SocketPeer {
    let Ok(peer) = stream.peer_cred() else { return SocketPeer { uid: u32::MAX, trusted: false } };
    let through_file = stream.local_addr().is_ok_and(|address| address.as_pathname().is_some());
    SocketPeer { uid: peer.uid(), trusted: is_trusted(peer, through_file) }
}

fn is_trusted(peer: UCred, through_file: bool) -> bool {
    let (uid, pid) = (peer.uid().to_string(), peer.pid().and_then(Pid::from_raw));
    let status = pid.and_then(|pid| read(&format!("/proc/{}/status", pid.as_raw_nonzero())));
    // The process may have ended, and its id be another's by now.
    if status.as_ref().is_some_and(|status| values(status, "Uid:").nth(1) != Some(&uid)) {
        return false;
    }
    // Containers with the host's network reach its abstract sockets, and their root is not the host's administrator. A file
    // they reach only if somebody mounts it.
    if !through_file && !pid.is_some_and(|pid| shares_pid_namespace(pid, status.as_deref())) {
        return false;
    }
    let in_group = || {
        let Some(group) = group_id() else { return false };
        group == peer.gid().to_string() || values(&status.unwrap_or_default(), "Groups:").any(|gid| gid == group)
    };
    peer.uid() == 0 || peer.uid() == geteuid().as_raw() || in_group()
}

fn shares_pid_namespace(pid: Pid, status: Option<&str>) -> bool {
    match status {
        // A process has one id for each level of namespaces.
        Some(status) => values(status, "NSpid:").count() <= 1,
        // With `hidepid`, other users' processes exist but cannot be examined. Root must still get in.
        None => read("/proc/1/status").is_none() && test_kill_process(pid) == Err(rustix::io::Errno::PERM),
    }
}

fn read(path: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}

fn values<'a>(status: &'a str, key: &str) -> std::str::SplitWhitespace<'a> {
    status.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default().split_whitespace()
}

/// Looked up each time, so that the group can be created while the node runs.
fn group_id() -> Option<String> {
    let groups = read("/etc/group")?;
    groups.lines().find(|line| line.split(':').next() == Some(GROUP))?.split(':').nth(2).map(str::to_owned)
}
