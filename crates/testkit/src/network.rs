//! A network that can be cut, between nodes that run on it.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::node::Node;
use crate::ports::source_ports;
use crate::process::run;

/// Set in the environment of a process that has a network of its own.
const INSIDE: &str = "MUSTER_OWN_NETWORK";
const TABLE: &[&str] = &["inet", "muster_cuts"];
/// Only root has this folder in its `PATH`.
const NFT: &str = "/usr/sbin/nft";
const NFT_LIMIT: Duration = Duration::from_secs(20);

/// Whether this process has a network of its own, by [`enter_own_network`].
#[must_use]
pub fn in_own_network() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this program once more with `arguments` in a network namespace of its own, a loopback and nothing else, on a host
/// called `node1`, to its end. Whether that was done: `false` means that this *is* the process inside, which goes on with
/// what is to be done.
///
/// # Errors
/// If the namespace is refused (it needs root, or user namespaces), or the program inside fails.
pub fn enter_own_network(arguments: &[&str]) -> anyhow::Result<bool> {
    if in_own_network() {
        return Ok(false);
    }
    let program = std::env::current_exe().context("where does this program run from?")?;
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    // Whatever is left inside ends with the first process.
    command.args(["--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "--", "sh", "-c"]);
    let set_up = "busybox ip link set lo up && busybox hostname node1 && exec \"$0\" \"$@\"";
    command.arg(set_up).arg(program).args(arguments);
    let status = command.env(INSIDE, "1").stdin(Stdio::null()).status().context("cannot run unshare")?;
    ensure!(status.success(), "in a network of its own it failed ({status}), see above");
    Ok(true)
}

/// [`enter_own_network`] for a test: runs the current test, and no other, in a network of its own.
///
/// # Errors
/// As [`enter_own_network`], or if this is not the thread of a test.
pub fn rerun_in_own_network() -> anyhow::Result<bool> {
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().filter(|name| name.contains("::")).context("this is not the thread of a test")?;
    enter_own_network(&["--exact", test, "--include-ignored", "--nocapture"])
}

/// Who cannot reach whom, by rules of the packet filter. Only inside [`enter_own_network`].
#[derive(Debug)]
pub struct Cuts(());

impl Cuts {
    /// A network without cuts.
    ///
    /// # Errors
    /// Outside of a network of its own, or without nft.
    pub fn none() -> anyhow::Result<Self> {
        ensure!(in_own_network(), "the host's network is not to be cut");
        nft(&["add", "table"], TABLE, &[])?;
        nft(&["add", "chain"], TABLE, &["input", "{ type filter hook input priority 0 ; }"])?;
        Ok(Cuts(()))
    }

    /// What `from` sends does not reach `to` any more.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn one_way(&self, from: &Node, to: &Node) -> anyhow::Result<()> {
        // All rules at once, so that both protocols are cut at the same moment.
        let udp = format!("udp sport {} udp dport {}", from.peer.port(), to.peer.port());
        drop_all([udp].into_iter().chain(tcp_packets(from, to)?))
    }

    /// The same for TCP alone; QUIC goes on.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn tcp_one_way(&self, from: &Node, to: &Node) -> anyhow::Result<()> {
        drop_all(tcp_packets(from, to)?)
    }

    /// Neither reaches the other.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn between(&self, one: &Node, other: &Node) -> anyhow::Result<()> {
        self.one_way(one, other)?;
        self.one_way(other, one)
    }

    /// What Kafka's clients send does not reach `node` any more; what its peers and callers of its API send does.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn clients_of(&self, node: &Node) -> anyhow::Result<()> {
        let port = node.kafka.port().to_string();
        let rule = ["input", "tcp", "dport", &port, "counter", "drop"];
        nft(&["add", "rule"], TABLE, &rule)
    }

    /// Everybody reaches everybody again.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn heal(&self) -> anyhow::Result<()> {
        nft(&["flush", "chain"], TABLE, &["input"])
    }
}

/// Matches for the TCP packets between the peers `from` and `to`, on connections that either has dialled.
///
/// All nodes have one address, so only its source port tells whose a connection is. New ones cannot be told apart: from now
/// on nobody gets one to either node. Other nodes keep those that they have, and otherwise use QUIC.
fn tcp_packets(from: &Node, to: &Node) -> anyhow::Result<Vec<String>> {
    let (from_port, to_port) = (from.peer.port(), to.peer.port());
    drop_all([format!("tcp dport {{ {from_port}, {to_port} }} tcp flags syn")])?;
    let dialled = |node: &Node, port| node.pid().map(|pid| source_ports(pid, port)).transpose();
    let sent = dialled(from, to_port)?.into_iter().flatten().map(|port| (port, to_port));
    let answered = dialled(to, from_port)?.into_iter().flatten().map(|port| (from_port, port));
    Ok(sent
        .chain(answered)
        .map(|(source, destination)| format!("tcp sport {source} tcp dport {destination}"))
        .collect())
}

/// Drops the packets that fit one of `matches`.
fn drop_all(matches: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
    let rule = |fits| format!("add rule {} input {fits} counter drop;", TABLE.join(" "));
    let rules: String = matches.into_iter().map(rule).collect();
    if rules.is_empty() { Ok(()) } else { nft(&[&rules], &[], &[]) }
}

fn nft(verb: &[&str], table: &[&str], rest: &[&str]) -> anyhow::Result<()> {
    let arguments = [verb, table, rest].concat();
    let finished =
        run(NFT, &arguments, Stdio::null(), NFT_LIMIT).context("is nftables installed? `scripts/setup --tests`")?;
    ensure!(finished.status.success(), "`nft {}`: {}", arguments.join(" "), finished.text());
    Ok(())
}
