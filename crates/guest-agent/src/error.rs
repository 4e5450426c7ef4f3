//! What can go wrong in the agent. An error ends up on the console, in an exit's reason, or in a refusal for the host.

use std::fmt::Display;
use std::io;

use base::ErrorCode;
use guest_protocol::limits::COMMANDS_MAX;
use guest_protocol::{LACKS_DRIVER, Refusal};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed. See [`Context::cannot`].
    #[error("cannot {action}: {error}")]
    Io { action: String, error: io::Error },

    #[error("cannot find the disk {serial}: probably {LACKS_DRIVER} virtio_blk")]
    NoDisk { serial: String },
    #[error("cannot mount the disk {serial} on {path}: {LACKS_DRIVER} ext4")]
    NoExt4 { serial: String, path: String },
    /// With the reason why the module could not be loaded.
    #[error("cannot mount the root: {LACKS_DRIVER} overlay ({0})")]
    NoOverlay(Box<Error>),

    #[error("the VM has no disk of kernel modules")]
    NoModulesDisk,
    #[error("the guest's kernel has no module {0}")]
    UnknownModule(String),
    #[error("muster's modprobe only loads modules, and without parameters")]
    ModprobeUsage,

    #[error(
        "the volume on {path} was not unmounted, and its newest files cannot be read without the kernel modules loop and \
         dm_snapshot ({error}); attach it once without `:ro`, or get a kernel with `muster image fetch-kernel DIR`"
    )]
    NeedsReplay { path: String, error: io::Error },
    #[error("the volume is not mounted")]
    NotMounted,
    #[error("the file system is no longer frozen: the time limit has passed")]
    NotFrozen,
    #[error("the guest does not see the disk's new size")]
    NotGrown,

    #[error("there is no user {0:?} in /etc/passwd")]
    UnknownUser(String),
    #[error("there is no group {0:?} in /etc/group")]
    UnknownGroup(String),

    #[error("the guest agent has too many calls to answer")]
    TooManyCalls,
    #[error("the VM already has {COMMANDS_MAX} commands: end one first")]
    TooManyCommands,
    #[error("the VM is shutting down: if it restarts, use `muster vm wait` and try again")]
    ShuttingDown,
    #[error("the command has no terminal")]
    NoTerminal,

    /// The reason of the [`Exit`](guest_protocol::Exit) of a health check that could not be started.
    #[error("{0}")]
    CheckNotStarted(String),
    #[error("the health check took more than {timeout_ms} ms")]
    CheckTimeout { timeout_ms: u64 },
    /// With how it ended, and the end of its output.
    #[error("the health check {0}")]
    CheckFailed(String),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::new(ErrorCode::FailedPrecondition, error.to_string())
    }
}

/// Names the action that a failed system call was part of.
pub trait Context<T> {
    fn cannot(self, action: impl Display) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn cannot(self, action: impl Display) -> Result<T, Error> {
        self.map_err(|error| Error::Io { action: action.to_string(), error: error.into() })
    }
}
