//! Starts a process with the environment, user and working directory of the VM's program, unless it has its own.

use std::io::{self, PipeReader};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use guest_protocol::{AGENT_COMMAND, Exit, Process};

use crate::children::Child;
use crate::error::Error;
use crate::namespaces::Namespaces;
use crate::users::User;
use crate::{root, setup, sys};

const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Exit codes as shells and Docker use them.
pub const SETUP_FAILED: i32 = 125;
const CANNOT_RUN: i32 = 126;
const NOT_FOUND: i32 = 127;

/// The exit of a program that failed because of the guest, not because of its own code.
pub fn setup_failed(error: Error) -> Exit {
    Exit { code: SETUP_FAILED, reason: error.to_string() }
}

/// The image's shell, or muster's if it has none.
pub fn shell() -> String {
    if Path::new("/bin/sh").exists() { "/bin/sh".to_owned() } else { format!("{}/bin/sh", root::INITRD) }
}

/// If the first of `stdio` is a terminal, it becomes the controlling one.
pub fn spawn(process: &Process, stdio: [OwnedFd; 3], namespaces: Namespaces) -> Result<Arc<Child>, Exit> {
    let defaults = setup::current().map(|setup| setup.program.clone()).unwrap_or_default();
    let refused = |reason| Exit { code: CANNOT_RUN, reason };
    let user = User::find(if process.user.is_empty() { &defaults.user } else { &process.user })
        .map_err(|error| refused(error.to_string()))?;
    let workdir = Path::new("/").join(&defaults.workdir).join(&process.workdir);
    if !workdir.is_dir() {
        return Err(refused(format!("the working directory {} does not exist", workdir.display())));
    }
    let name = process.arguments.first().cloned().unwrap_or_else(shell);
    let terminal = rustix::termios::isatty(&stdio[0]);
    let mut command = Command::new(if name == AGENT_COMMAND { "/proc/self/exe" } else { &name });
    command.args(process.arguments.iter().skip(1)).current_dir(workdir);
    command.env_clear().env("PATH", PATH_DEFAULT).env("HOME", &user.home).envs(terminal.then_some(("TERM", "xterm")));
    command.envs(defaults.env.iter().chain(&process.env).filter_map(|entry| entry.split_once('=')));
    for stream in &stdio {
        // Otherwise only root could open /dev/stdout.
        let _ = std::os::unix::fs::fchown(stream, Some(user.uid), None);
    }
    let [stdin, stdout, stderr] = stdio;
    command.stdin(stdin).stdout(stdout).stderr(stderr);
    namespaces.spawn(command, |command| sys::in_own_session_as(command, user, terminal)).map_err(|error| Exit {
        code: if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN },
        reason: format!("cannot run {name}: {error}"),
    })
}

/// With empty input, and one pipe for all output.
pub fn spawn_unattended(process: &Process, namespaces: Namespaces) -> Result<(Arc<Child>, PipeReader), Exit> {
    let pipes = || {
        let (output, writer) = io::pipe()?;
        io::Result::Ok((output, [io::pipe()?.0.into(), writer.try_clone()?.into(), writer.into()]))
    };
    let (output, stdio) =
        pipes().map_err(|error| Exit { code: CANNOT_RUN, reason: format!("cannot open a pipe: {error}") })?;
    Ok((spawn(process, stdio, namespaces)?, output))
}
