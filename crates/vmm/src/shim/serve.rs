//! The shim's process: starts the hypervisor, gives up its privileges, and serves daemons until the hypervisor ends.
//! If the guest has moved away, the shim stays as the relay of its connections.
//!
//! The hypervisor is killed by the kernel when the shim exits, so exiting is the safe answer to every error.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream as StdStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::process::Pid;
use tokio::net::{UnixListener, UnixStream};
use tokio::process::Child;
use tokio::task::JoinHandle;

use super::fence::{Fence, State};
use super::network::{Ended, NetworkThread};
use super::protocol::{Connection, Plan, Spawned};
use super::{CONSOLE_FD, EXIT_BY_SIGNAL, LIFELINE_FD, NETWORK_FD, SOCKET, UNREAD_CONSOLE_FILE, console};
use super::{MOVE_DIRECTORY, MOVE_DIRECTORY_FD};
use crate::backend::CONSOLE_SOCKET;
use crate::confinement::user;
use crate::sys;

/// A hypervisor that exits closes its network first. If it is still there after this long, the network has failed.
const EXIT_WITHIN: Duration = Duration::from_secs(10);
/// After a failure to accept, such as for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Runs a shim in the current directory. Standard input is a connection to the daemon that started it.
pub fn main() -> ExitCode {
    // It would be called `exe`, after the link through which it was started.
    let _ = rustix::thread::set_name(c"muster-shim");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(run())) {
        Ok(status) => ExitCode::from(status.code().unwrap_or(EXIT_BY_SIGNAL + status.signal().unwrap_or(0)) as u8),
        Err(error) => {
            eprintln!("muster-shim: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> io::Result<ExitStatus> {
    let first = io::stdin().as_fd().try_clone_to_owned()?;
    rustix::net::sockopt::socket_type(&first).map_err(|_| io::Error::other("only a node starts this command"))?;
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    let mut daemon = Connection::new(register(first.into())?);
    let started = Server::start(daemon.receive().await?);
    let answer: Spawned = started.as_ref().map(|server| server.pid).map_err(ToString::to_string);
    daemon.send(&answer).await?;
    started?.serve(daemon).await
}

struct Server {
    /// Closing it kills the hypervisor.
    _lifeline: OwnedFd,
    hypervisor: Child,
    pid: u32,
    fence: Fence,
    listener: UnixListener,
    network_ended: Ended,
    console: JoinHandle<Vec<u8>>,
    unread: File,
}

impl Server {
    fn start(plan: Plan) -> io::Result<Server> {
        let network = guestnet::Network::bind(plan.network)?;
        let (listener, console_listener) = (UnixListener::bind(SOCKET)?, UnixListener::bind(CONSOLE_SOCKET)?);
        let unread = File::create(UNREAD_CONSOLE_FILE)?;
        let ((console, far_console), (frames, far_frames)) = (StdStream::pair()?, StdStream::pair()?);

        let mut command = Command::new(&plan.program);
        command.args(plan.arguments).stdin(Stdio::null());
        sys::allow_huge_pages(&mut command, plan.huge_pages);
        sys::inherit(&mut command, far_console, CONSOLE_FD)?;
        sys::inherit(&mut command, far_frames, NETWORK_FD)?;
        super::exports::listen(plan.exports, &mut command)?;
        sys::inherit(&mut command, open_move_directory()?, MOVE_DIRECTORY_FD)?;
        let lifeline = sys::lifeline(&mut command, LIFELINE_FD)?;
        user::restrict_children()?;
        let hypervisor = tokio::process::Command::from(command)
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run {}: {error}", plan.program.display())))?;
        let pid = hypervisor.id().expect("nobody has waited for the child yet");
        user::drop_privileges(plan.user)
            .map_err(|error| io::Error::other(format!("the shim cannot give up its privileges: {error}")))?;

        let (network, network_ended) = NetworkThread::start(network, frames)?;
        let fence = Fence::new(Pid::from_raw(pid.cast_signed()).expect("a child's id is positive"), network)?;
        let console = tokio::spawn(console::relay(register(console)?, console_listener));
        Ok(Server { _lifeline: lifeline, hypervisor, pid, fence, listener, network_ended, console, unread })
    }

    /// While the hypervisor lives, nothing here waits for a daemon or touches a disk.
    async fn serve(mut self, daemon: Connection) -> io::Result<ExitStatus> {
        let (mut daemon, mut told) = (Some(daemon), None);
        let mut network_failed = std::pin::pin!(network_failure(self.network_ended));
        let exit = loop {
            let status = self.fence.status();
            if told.replace(status) != Some(status) {
                daemon = daemon.filter(|daemon| daemon.send_now(&status).is_ok());
            }
            if daemon.is_none() && self.fence.state() == State::Waiting {
                return Err(io::Error::other("the node ended before the guest was started"));
            }
            tokio::select! {
                biased;
                due = self.fence.due() => due.and_then(|()| self.fence.enforce())?,
                exit = self.hypervisor.wait() => break exit?,
                lease = if_present(daemon.as_mut().map(Connection::receive)) => match lease {
                    Ok(lease) => self.fence.renew(lease)?,
                    Err(_) => daemon = None,
                },
                stream = accept(&self.listener) => (daemon, told) = (Some(Connection::new(stream)), None),
                error = &mut network_failed => return Err(error),
            }
        };
        // On a full disk the output is lost, but the exit status still counts.
        let _ = self.unread.write_all(&self.console.await?);
        self.fence.outlive_hypervisor().await.map(|()| exit)
    }
}

fn open_move_directory() -> io::Result<OwnedFd> {
    std::fs::create_dir_all(MOVE_DIRECTORY)?;
    // The VM's directory keeps everybody else out.
    std::fs::set_permissions(MOVE_DIRECTORY, Permissions::from_mode(0o711))?;
    Ok(rustix::fs::open(MOVE_DIRECTORY, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

async fn network_failure(ended: Ended) -> io::Error {
    let reason = match ended.await {
        Ok(Ok(())) => "the hypervisor closed it".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it panicked".to_owned(),
    };
    tokio::time::sleep(EXIT_WITHIN).await;
    io::Error::other(format!("the guest's network failed: {reason}"))
}

/// Hands a socket to the current runtime.
pub(super) fn register(stream: StdStream) -> io::Result<UnixStream> {
    stream.set_nonblocking(true)?;
    UnixStream::from_std(stream)
}

pub(crate) async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Waits for `future`, or forever if there is none.
pub(crate) async fn if_present<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}
