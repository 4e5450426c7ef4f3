//! Commands as a user types them.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;

use crate::{Folder, Node, Process, muster_binary, wait_until};

const PATIENCE: Duration = Duration::from_secs(180);

/// A user's shell in the test's folder, in which `muster` asks one node. Methods fail if a script does, or if its output
/// lacks what is expected.
#[derive(Clone)]
pub struct Shell {
    folder: PathBuf,
    prelude: String,
    patience: Duration,
}

impl Shell {
    #[must_use]
    pub fn new(folder: &Folder, node: &Node) -> Shell {
        let prelude = format!("muster() {{ \"$MUSTER_BIN\" \"$@\"; }}; exec 2>&1; export MUSTER_API={}", node.api);
        Shell { folder: folder.path().to_owned(), prelude, patience: PATIENCE }
    }

    /// A shell that also runs `prelude` before each script.
    #[must_use]
    pub fn with(&self, prelude: &str) -> Shell {
        Shell { prelude: format!("{}\n{prelude}", self.prelude), ..self.clone() }
    }

    /// A shell whose scripts may take this long.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Shell {
        Shell { patience, ..self }
    }

    /// Starts commands in the background.
    pub fn start(&self, name: &str, script: &str) -> anyhow::Result<Process> {
        Process::start(&mut self.command(script)?, name, &self.folder)
    }

    /// Runs commands, and returns both of their outputs.
    pub fn run(&self, script: &str) -> anyhow::Result<String> {
        let logs = tempfile::tempdir()?;
        let ended = Process::start(&mut self.command(script)?, "sh", logs.path())?.wait(self.patience)?;
        ensure!(ended.status.success(), "`{script}` failed: {}", ended.text());
        Ok(String::from_utf8(ended.stdout)?)
    }

    pub fn says(&self, script: &str, expect: &str) -> anyhow::Result<()> {
        let said = self.run(script)?;
        ensure!(said.contains(expect), "`{script}` does not say {expect:?}: {said}");
        Ok(())
    }

    /// Repeats the script until it says so.
    pub fn soon_says(&self, script: &str, expect: &str) -> anyhow::Result<()> {
        wait_until(self.patience / 3, script, || self.says(script, expect))
    }

    pub fn fails(&self, command: &str, expect: &str) -> anyhow::Result<()> {
        self.says(&format!("! {command}"), expect)
    }

    /// What `muster image inspect` says.
    pub fn image(&self, name: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("muster image inspect {name} -o json"))?)?)
    }

    fn command(&self, script: &str) -> anyhow::Result<Command> {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("{}\n{script}", self.prelude)]).current_dir(&self.folder);
        command.env("MUSTER_BIN", muster_binary()?).env("DOCKER_CONFIG", &self.folder).env("no_proxy", "*");
        command.env("XDG_CONFIG_HOME", self.folder.join("config"));
        Ok(command)
    }
}
