//! A server outside muster to which guests send their epoch and a counter, and the rule that such records must keep.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::{Folder, Node, rerun_in_own_network, run, wait_until};

pub const PATIENCE: Duration = Duration::from_secs(120);
/// Given to the loopback device of the test's own network, because guests cannot reach 127.0.0.1.
const ADDRESS: &str = "198.51.100.1";

/// Runs the current test in a network of its own, with a witness.
pub fn scenario(name: &str, body: impl FnOnce(&Folder, &Witness) -> anyhow::Result<()>) -> anyhow::Result<()> {
    isolated(name, |folder| body(folder, &Witness::start()?))
}

/// Runs the current test in a network of its own.
pub fn isolated(name: &str, body: impl FnOnce(&Folder) -> anyhow::Result<()>) -> anyhow::Result<()> {
    testkit::guest_image::fetch_kernel();
    if !rerun_in_own_network()? {
        Folder::scenario(name, body);
    }
    Ok(())
}

/// What a command prints, which must succeed.
pub fn succeed(node: &Node, words: &[&str]) -> anyhow::Result<String> {
    let api = node.api.to_string();
    let words = [&words[..2], &["--api", &api], &words[2..]].concat();
    let finished = run(testkit::muster_binary()?, &words, Stdio::null(), PATIENCE)?;
    ensure!(finished.status.success(), "muster {}: {}", words.join(" "), finished.text());
    Ok(String::from_utf8(finished.stdout)?)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tick {
    pub epoch: u64,
    /// From 1 at every boot.
    pub counter: u64,
}

fn parse(line: &str) -> Option<(&str, Tick)> {
    let ["tick", vm, epoch, counter, "."] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    Some((vm, Tick { epoch: epoch.parse().ok()?, counter: counter.parse().ok()? }))
}

/// The ticks in a VM's console topic.
pub fn console_ticks(node: &Node, vm: &str) -> anyhow::Result<Vec<Tick>> {
    Ok(succeed(node, &["vm", "logs", vm])?.lines().filter_map(parse).map(|(_, tick)| tick).collect())
}

pub fn ensure_none_is_stale(ticks: &[Tick]) -> anyhow::Result<()> {
    let stale = ticks.windows(2).find(|pair| pair[1].epoch < pair[0].epoch);
    ensure!(stale.is_none(), "a record under a stale epoch: {stale:?}");
    Ok(())
}

pub struct Witness {
    port: u16,
    /// By VM, in the order of arrival.
    ticks: Arc<Mutex<BTreeMap<String, Vec<Tick>>>>,
}

impl Witness {
    fn start() -> anyhow::Result<Witness> {
        let added = run("busybox", &["ip", "addr", "add", ADDRESS, "dev", "lo"], Stdio::null(), PATIENCE)?;
        ensure!(added.status.success(), "{}", added.text());
        let listener = TcpListener::bind((ADDRESS, 0))?;
        let witness = Witness { port: listener.local_addr()?.port(), ticks: Arc::default() };
        let ticks = witness.ticks.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let ticks = ticks.clone();
                std::thread::spawn(move || {
                    for line in BufReader::new(stream).lines().map_while(Result::ok) {
                        let Some((vm, tick)) = parse(&line) else { continue };
                        ticks.lock().expect("nobody panics with it").entry(vm.to_owned()).or_default().push(tick);
                    }
                });
            }
        });
        Ok(witness)
    }

    /// Creates a VM that ticks three times a second, over one connection and on its console, and echoes on port 7.
    /// Once `/serial` exists it writes to the serial port too, past the agent.
    pub fn create_vm(&self, node: &Node, vm: &str, flags: &[&str]) -> anyhow::Result<()> {
        let script = format!(
            "nc -ll -p 7 -e cat & \
             while :; do n=$((n+1)); t=\"tick {vm} $MUSTER_EPOCH $n .\"; echo $t; echo $t >&2; \
             [ ! -e /serial ] || echo $t >/dev/console; usleep 300000; done \
             | nc {ADDRESS} {}",
            self.port
        );
        succeed(node, &[&["vm", "create", vm, "--restart", "always"], flags, &["--", "sh", "-c", &script]].concat())?;
        self.wait_for_ticks(vm, 1).map(drop)
    }

    pub fn ticks(&self, vm: &str) -> Vec<Tick> {
        self.ticks.lock().expect("nobody panics with it").get(vm).cloned().unwrap_or_default()
    }

    /// Waits for `count` more ticks, and returns the last of them.
    pub fn wait_for_ticks(&self, vm: &str, count: usize) -> anyhow::Result<Tick> {
        let index = self.ticks(vm).len() + count - 1;
        wait_until(PATIENCE, &format!("{vm} ticks"), || self.ticks(vm).get(index).copied().context("it is silent"))
    }

    /// Waits for a tick under a higher epoch than `epoch`.
    pub fn wait_for_successor(&self, vm: &str, epoch: u64) -> anyhow::Result<Tick> {
        wait_until(PATIENCE, &format!("{vm} runs under an epoch above {epoch}"), || {
            let last = self.ticks(vm).pop();
            last.filter(|tick| tick.epoch > epoch).with_context(|| format!("{last:?}"))
        })
    }
}
