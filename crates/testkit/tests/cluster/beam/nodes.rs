//! Erlang and Elixir nodes by `muster beam cluster`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Finished, Process, Signal, muster_binary, wait_until};

/// For a few nodes to start, on a machine that does other things.
pub const LIMIT: Duration = Duration::from_secs(180);

/// A command of a user who has never run Erlang, in their home directory.
pub fn at_home(program: impl AsRef<Path>, home: &Path) -> Command {
    let mut command = Command::new(program.as_ref());
    command.current_dir(home).env("HOME", home).env_remove("XDG_CONFIG_HOME").env("LC_ALL", "C.UTF-8");
    // Idle schedulers would spin, at the expense of other tests.
    command.env("ERL_AFLAGS", "+S 1 +SDcpu 1 +SDio 1 +sbwt none +sbwtdcpu none +sbwtdio none");
    command
}

/// `muster beam ARGUMENTS`.
pub fn beam(home: &Path, arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = at_home(muster_binary()?.canonicalize()?, home);
    command.arg("beam").args(arguments);
    Ok(command)
}

pub fn finish(command: &mut Command) -> anyhow::Result<Finished> {
    let logs = tempfile::tempdir()?;
    Process::start(command, "command", logs.path())?.wait(LIMIT)
}

/// The standard output of a command that must succeed.
pub fn succeed(command: &mut Command) -> anyhow::Result<String> {
    let finished = finish(command)?;
    ensure!(finished.status.success(), "{command:?} ended with {}:\n{}", finished.status, finished.text());
    Ok(String::from_utf8(finished.stdout)?)
}

/// Nodes `a@127.0.0.1`, `b@127.0.0.1` and so on, which all see each other. They end when this is dropped.
pub struct Nodes {
    pub epmd_port: u16,
    pub cookie_file: String,
    pub process: Process,
    home: PathBuf,
}

impl Nodes {
    /// `arguments` are those of `muster beam cluster start`. Each cluster needs a `home` of its own.
    pub fn start(home: &Path, arguments: &[&str]) -> anyhow::Result<Nodes> {
        std::fs::create_dir_all(home)?;
        let mut command = beam(home, &["cluster", "start", "--foreground", "-o", "json"])?;
        let mut process = Process::start(command.args(arguments), "beam-cluster", home)?;
        wait_until(LIMIT, "the nodes are ready", || {
            ensure!(process.output().ends_with('\n') || process.try_wait()?.is_some(), "{}", process.log());
            Ok(())
        })?;
        process.ensure_running()?;
        let ready: Value = serde_json::from_str(&process.output())?;
        let epmd_port = serde_json::from_value(ready["epmd_port"].clone())?;
        let cookie_file = serde_json::from_value(ready["cookie_file"].clone())?;
        Ok(Nodes { epmd_port, cookie_file, process, home: home.to_owned() })
    }

    /// Runs such as `partition a,b c`, `heal` or `cluster restart a`. Gives the status afterwards.
    pub fn control(&self, line: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&succeed(beam(&self.home, &["-o", "json"])?.args(line.split(' ')))?)?)
    }

    /// The operating system's process of a node such as `a`.
    pub fn pid(&self, name: &str) -> anyhow::Result<u32> {
        let status = self.control("cluster status")?;
        let node = status["nodes"].as_array().into_iter().flatten().find(|node| node["name"] == name);
        Ok(serde_json::from_value(node.with_context(|| format!("no {name} in {status}"))?["pid"].clone())?)
    }

    /// Evaluates Erlang expressions (without the full stop) on a node such as `a`, and gives the result as text.
    pub fn eval(&self, name: &str, expressions: &str) -> anyhow::Result<String> {
        let code = format!("io:format(\"~0p\", [erpc:call('{name}@127.0.0.1', fun() -> {expressions} end)]), halt()");
        let erl = ["cluster", "exec", "--", "erl", "-noshell", "-hidden", "-name", "eval@127.0.0.1", "-eval", &code];
        succeed(&mut beam(&self.home, &erl)?)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if self.process.ensure_running().is_ok() && self.process.signal(Signal::Terminate).is_ok() {
            let _ = self.process.wait(LIMIT);
        }
    }
}
