//! A command in a terminal, as a reader has one: output in the order in which it comes, and Ctrl-C.

use std::io::{PipeWriter, Write};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use testkit::{Process, wait_until};

/// What Ctrl-C is to a terminal.
const CTRL_C: &[u8] = b"\x03";

/// A shell that runs one command line.
pub struct Terminal {
    process: Process,
    keyboard: PipeWriter,
}

impl Terminal {
    /// Types `command` in `folder`. `PATH` is `path`; what it prints is kept in `log/NAME.out`.
    pub fn run(command: &str, folder: &Path, path: &str, log: &Path, name: &str) -> anyhow::Result<Self> {
        let (screen, keyboard) = std::io::pipe().context("no pipe")?;
        // script(1) gives the command a terminal of its own. If the tests run in the background of a script, SIGINT is ignored,
        // and children inherit that.
        let mut script = Command::new("env");
        script.args(["--default-signal=INT", "script"]);
        script.args(["--quiet", "--flush", "--return", "--command", command, "/dev/null"]).current_dir(folder);
        script.env("PATH", path).env("SHELL", "/bin/bash").env("TERM", "dumb").env("NO_COLOR", "1");
        // Stored logins stay in the folder.
        script.env("XDG_CONFIG_HOME", log.join("config"));
        let process = Process::start_with_input(&mut script, Stdio::from(screen), name, log)?;
        Ok(Terminal { process, keyboard })
    }

    /// What stands on the screen.
    pub fn printed(&self) -> String {
        self.process.output().replace('\r', "")
    }

    pub fn press_ctrl_c(&mut self) -> anyhow::Result<()> {
        self.keyboard.write_all(CTRL_C).context("the terminal is gone")
    }

    pub fn has_ended(&mut self) -> anyhow::Result<bool> {
        Ok(self.process.try_wait()?.is_some())
    }

    /// Waits for the end, and gives its status.
    pub fn wait(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        wait_until(limit, "the command has ended", || {
            self.process.try_wait()?.with_context(|| format!("it runs, and has printed:\n{}", self.printed()))
        })
    }
}
