//! A node for one `muster run`.
//!
//! A keeper process owns the node and its directory, and removes both when its standard input ends. That also happens if
//! `muster run` is killed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};

use anyhow::Context;
use frontends::render::Format;
use serde_json::Value;

use crate::terminal;

/// As the first argument, it makes this process the keeper.
pub(crate) const ARGUMENT: &str = "--private-node";
/// Unless TMPDIR is set. /tmp is often in memory, and images are large.
const PARENT_DEFAULT: &str = "/var/tmp";

pub(super) struct PrivateNode {
    pub api: String,
    keeper: Child,
}

impl PrivateNode {
    pub fn start() -> anyhow::Result<PrivateNode> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(ARGUMENT).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut node = PrivateNode { api: String::new(), keeper: command.spawn()? };
        let ready = first_line(&mut node.keeper).and_then(|line| serde_json::from_str::<Value>(&line).ok());
        node.api = ready.unwrap_or_default()["api"].as_str().context("cannot start a temporary node")?.to_owned();
        Ok(node)
    }
}

impl Drop for PrivateNode {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.keeper.wait();
    }
}

pub(crate) fn main() -> ExitCode {
    let kept = super::random_id().and_then(|id| {
        let parent = std::env::var_os("TMPDIR").map_or_else(|| PARENT_DEFAULT.into(), PathBuf::from);
        let directory = parent.join(format!("muster-run-{id}"));
        DirBuilder::new()
            .mode(0o700)
            .create(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let outcome = keep(&directory);
        fs::remove_dir_all(&directory)?;
        outcome
    });
    kept.map_or_else(|error| terminal::fail(&error, Format::Human), |()| ExitCode::SUCCESS)
}

fn keep(directory: &Path) -> anyhow::Result<()> {
    let (data, log) = (directory.join("data"), directory.join("log"));
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["up", "--output", "json", "--parent", &std::process::id().to_string(), "--data-dir"]).arg(&data);
    command.args(["api", "kafka", "peer"].map(|listener| format!("--{listener}-listen=127.0.0.1:0")));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&log)?).spawn()?;
    let ready = first_line(&mut child);
    if ready.as_ref().is_some_and(|line| io::stdout().write_all(format!("{line}\n").as_bytes()).is_ok()) {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
    }
    child.kill()?;
    child.wait()?;
    node::end_abandoned_vms(&data)?;
    ready.map(drop).with_context(|| fs::read_to_string(&log).unwrap_or_default())
}

fn first_line(child: &mut Child) -> Option<String> {
    BufReader::new(child.stdout.as_mut()?).lines().next()?.ok()
}
