//! One node process of a development cluster.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};

use super::layout::NodePlace;

/// Bytes of a log that are shown when its node ends.
const LOG_TAIL_BYTES: u64 = 2_000;

/// A node process and its log.
pub(crate) struct NodeProcess {
    pub place: NodePlace,
    data_dir: PathBuf,
    log: PathBuf,
    /// Where this start's part of the log begins.
    log_from: u64,
    restart: String,
    child: Child,
}

impl NodeProcess {
    /// Starts it. With a token it joins; otherwise it continues with (or forms) the cluster in its data directory. `peers` is
    /// where the others are now, if they have moved.
    pub(crate) fn start(
        dir: &Path,
        place: &NodePlace,
        kernel: Option<&Path>,
        token: Option<&str>,
        peers: &[SocketAddr],
    ) -> anyhow::Result<NodeProcess> {
        let program = std::env::current_exe().context("cannot find the muster binary itself")?;
        let log = dir.join(format!("{}.log", place.name));
        let file = OpenOptions::new().create(true).append(true).open(&log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        let log_from = file.metadata().map(|metadata| metadata.len()).unwrap_or(0);
        let data_dir = dir.join(&place.name);
        let mut args: Vec<std::ffi::OsString> = vec!["--data-dir".into(), data_dir.clone().into()];
        args.extend(["--name".into(), place.name.clone().into()]);
        for (listener, address) in [("kafka", place.kafka), ("api", place.api), ("peer", place.peer)] {
            args.extend([format!("--{listener}-listen").into(), address.to_string().into()]);
        }
        if let Some(kernel) = kernel {
            args.extend(["--kernel".into(), kernel.into()]);
        }
        let shown: Vec<_> = args.iter().map(|arg| arg.to_string_lossy()).collect();
        let restart = format!("muster up {}", shown.join(" "));
        let mut command = Command::new(program);
        // A process group of its own: Ctrl-C in the terminal reaches this process alone, which then stops its nodes.
        command.process_group(0).stdout(file.try_clone()?).stderr(file);
        match token {
            // Over stdin, so that the secret stands in no process list.
            Some(_) => command.args(["join", "-"]).stdin(Stdio::piped()),
            None => command.arg("up").stdin(Stdio::null()),
        };
        command.args(peers.iter().flat_map(|peer| ["--peer".to_owned(), peer.to_string()]));
        command.args(args).arg("--parent").arg(std::process::id().to_string());
        let mut child = command.spawn().with_context(|| format!("cannot start {}", place.name))?;
        if let (Some(token), Some(mut stdin)) = (token, child.stdin.take()) {
            writeln!(stdin, "{token}").with_context(|| format!("{} ended at once", place.name))?;
        }
        Ok(NodeProcess { place: place.clone(), data_dir, log, log_from, restart, child })
    }

    /// How it ended, if it has.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Asks it to stop, with its VMs.
    pub(crate) fn ask_to_stop(&self) {
        // The child is ours and not reaped yet, so that its pid cannot be somebody else's.
        let _ = kill_process(Pid::from_child(&self.child), Signal::INT);
    }

    pub(crate) fn has_guests(&self) -> bool {
        node::has_running_vms(&self.data_dir)
    }

    /// Ends it at once.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Says how it has ended, with the last lines of its log.
    pub(crate) fn obituary(&self, status: ExitStatus) -> String {
        let how = match (status.code(), status.signal()) {
            (Some(code), _) => format!("with exit code {code}"),
            (None, Some(signal)) => format!("by signal {signal}"),
            (None, None) => "for an unknown reason".into(),
        };
        let tail: String = self.log_tail().unwrap_or_default().lines().map(|line| format!("\n  | {line}")).collect();
        format!("{} ended {how}; the end of {}:{tail}", self.place.name, self.log.display())
    }

    /// The command that starts it again, while the other nodes still run.
    pub(crate) fn restart_command(&self) -> &str {
        &self.restart
    }

    fn log_tail(&self) -> std::io::Result<String> {
        let mut file = File::open(&self.log)?;
        let end = file.metadata()?.len();
        file.seek(SeekFrom::Start(end.saturating_sub(LOG_TAIL_BYTES).max(self.log_from)))?;
        let mut bytes = Vec::new();
        file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if self.ended().is_none() {
            self.kill();
        }
    }
}
