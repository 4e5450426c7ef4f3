//! Finds the hypervisor, starts it and controls it. Supervising the process is the job of [`crate::supervisor`].

pub(crate) mod qemu;
pub(crate) mod qemu_disks;
pub(crate) mod qmp;

use std::io;
use std::path::Path;
use std::time::Duration;

use compute::VmOptions;
use rustix::fs::{Mode, OFlags};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

use crate::disks::Disk;
use crate::image::BootFiles;

/// Files that a hypervisor creates in its working directory.
pub(crate) const CONTROL_SOCKET: &str = "control.sock";
pub(crate) const CONSOLE_SOCKET: &str = "console.sock";
pub(crate) const AGENT_SOCKET: &str = "agent.sock";
pub(crate) const PID_FILE: &str = "hypervisor.pid";

/// Events of one control connection that wait; the supervisor takes them at once.
const CONTROL_QUEUE: usize = 64;
/// How long a hypervisor may take to answer a command.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// What a hypervisor should run.
pub(crate) struct Guest<'a> {
    /// The hypervisor's working directory, where it creates its sockets.
    pub(crate) directory: &'a Path,
    /// An argument that identifies this VM's hypervisor among all processes of the host.
    pub(crate) token: &'a str,
    /// None for a whole system, which has its own kernel.
    pub(crate) boot: Option<&'a BootFiles>,
    /// If present, a shim runs the hypervisor and gives it console and network as descriptors.
    pub(crate) options: Option<&'a VmOptions>,
    /// The file of the template of which it is a clone.
    pub(crate) template: Option<&'a Path>,
    /// Whether a `microvm` has a real-time clock. Without one, the kernel waits over a second for it at every boot.
    pub(crate) rtc: bool,
    pub(crate) disks: &'a [Disk],
    /// The user and group id to change to before the guest begins.
    pub(crate) user: Option<u32>,
    pub(crate) cpus: u32,
    pub(crate) memory_mib: u64,
    /// Bytes of memory beyond `memory_mib`.
    pub(crate) memory_padding: u64,
    /// The processor model under KVM, in place of the host's.
    pub(crate) cpu_model: Option<&'a str>,
    /// For a guest that moves here: the [hardware](qemu::hardware) that its first host gave it.
    pub(crate) replayed: Option<&'a [String]>,
    /// What the guest's agent reads on the kernel command line.
    pub(crate) name: &'a str,
    pub(crate) node: &'a str,
    pub(crate) tsc_khz: u64,
}

/// An event reported by the hypervisor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ControlEvent {
    /// The machine is going down; the process will end.
    ShuttingDown {
        /// In the hypervisor's words, such as `guest-shutdown`.
        reason: String,
    },
    /// The guest's kernel panicked.
    Panicked,
    /// A write found no space on the host, and the machine has halted.
    DiskFull,
    /// KVM could not continue the guest, and the machine has halted for good.
    InternalError,
    /// The connection ended: the hypervisor closed it or sent something invalid.
    Closed { reason: String },
}

/// A command for the hypervisor, with its name in QMP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::AsRefStr)]
pub(crate) enum ControlCommand {
    /// Run the machine, which starts paused.
    #[strum(serialize = "cont")]
    Resume,
    /// Press the power button.
    #[strum(serialize = "system_powerdown")]
    PowerDown,
    /// Exit.
    #[strum(serialize = "quit")]
    Quit,
    /// Query the machine's status.
    #[strum(serialize = "query-status")]
    Status,
    /// Query how many writes, discards and flushes its disks have completed.
    #[strum(serialize = "query-blockstats")]
    CountWrites,
}

/// The answer to a [`ControlCommand`]: the result of a query, otherwise empty.
pub(crate) type ControlAnswer = Result<String, ControlError>;

/// Why a [`ControlCommand`] has no result.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ControlError {
    #[error("the control connection is closed")]
    Closed,
    #[error("the control connection was closed before the answer")]
    Unanswered,
    #[error("it did not answer within {ANSWER_WITHIN:?}")]
    Timeout,
    #[error("too many commands without an answer")]
    TooManyPending,
    /// The hypervisor's own description of the error.
    #[error("{0}")]
    Refused(String),
}

/// A connection to a hypervisor's control interface, served by a task of its own, so that nothing else can block it.
pub(crate) struct Control {
    pub(crate) commands: mpsc::Sender<(ControlCommand, oneshot::Sender<ControlAnswer>)>,
    pub(crate) events: mpsc::Receiver<ControlEvent>,
}

impl Control {
    /// Opens the control interface of the hypervisor that runs in `directory`.
    pub(crate) async fn connect(directory: &Path) -> io::Result<Control> {
        qmp::connect(connect_socket(directory, CONTROL_SOCKET).await?).await
    }

    /// Sends `command` and waits for the hypervisor's answer.
    pub(crate) async fn call(&self, command: ControlCommand) -> ControlAnswer {
        let (answer, answers) = oneshot::channel();
        self.commands.send((command, answer)).await.map_err(|_| ControlError::Closed)?;
        let answer = tokio::time::timeout(ANSWER_WITHIN, answers).await.map_err(|_| ControlError::Timeout)?;
        answer.unwrap_or(Err(ControlError::Unanswered))
    }

    /// Stands in for a connection that is still to be made. Commands wait for it.
    pub(crate) fn deferred(connecting: impl Future<Output = Control> + Send + 'static) -> Control {
        let (commands, mut command_queue) = mpsc::channel(CONTROL_QUEUE);
        let (event_queue, events) = mpsc::channel(CONTROL_QUEUE);
        tokio::spawn(async move {
            let mut control = tokio::select! {
                control = connecting => control,
                () = event_queue.closed() => return None::<()>,
            };
            loop {
                tokio::select! {
                    command = command_queue.recv() => drop(control.commands.try_send(command?)),
                    event = control.events.recv() => event_queue.send(event?).await.ok()?,
                }
            }
        });
        Control { commands, events }
    }

    /// Sends `command` without waiting for an answer.
    pub(crate) fn request(&self, command: ControlCommand) {
        drop(self.send(command));
    }

    /// Sends `command`, and returns the channel on which its answer arrives.
    pub(crate) fn send(&self, command: ControlCommand) -> oneshot::Receiver<ControlAnswer> {
        let (answer, answers) = oneshot::channel();
        if let Err(error) = self.commands.try_send((command, answer)) {
            tracing::debug!(?command, %error, "the hypervisor does not accept commands");
        }
        answers
    }
}

/// Connects to the socket `name` in `directory`, however long the directory's path is: a socket address holds 108
/// bytes, so it is reached through the directory's descriptor.
pub(crate) async fn connect_socket(directory: &Path, name: &str) -> io::Result<UnixStream> {
    let held = rustix::fs::open(directory, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let path = format!("/proc/self/fd/{}/{name}", std::os::fd::AsRawFd::as_raw_fd(&held));
    UnixStream::connect(path).await
}
