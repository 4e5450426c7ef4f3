//! The ways in which the start of a guest can fail.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use crate::backend::ControlError;
use crate::detect::DetectError;
use crate::disks::DiskError;
use crate::error::SourceError;
use crate::event::Hypervisor;
use crate::image::ImageError;

const SAVE_AGAIN: &str = "create a template again on such a node. A suspended VM keeps its memory until `vm stop`";

/// Why a guest was not started. Show it with [`chain`](crate::error::chain): an [`ImageError`] may have a source.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LaunchError {
    #[error("it was saved under {saved}, and this node has {here}; {SAVE_AGAIN}")]
    OtherPlatform { saved: String, here: String },
    #[error(transparent)]
    NoHypervisor(#[from] DetectError),
    #[error("{hypervisor} runs at most {max} CPUs, not {requested}")]
    TooManyCpus { hypervisor: Hypervisor, max: u32, requested: u32 },
    #[error("cannot {action} of the VM: {error}")]
    Io { action: &'static str, error: io::Error },
    #[error("there is no signal {0:?}: choose another with --stop-signal")]
    UnknownSignal(String),
    #[error("this host has no secrets")]
    NoSecretSource,
    /// The answer of the node's [`SecretSource`](crate::SecretSource).
    #[error("{0}")]
    Secret(SourceError),
    #[error("this host has no imported images")]
    NoImageSource,
    /// The answer of the node's [`ImageSource`](crate::ImageSource).
    #[error("{0}")]
    ImportedImage(SourceError),
    #[error(transparent)]
    BuiltInImage(#[from] ImageError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("cannot run {program}: {error}")]
    Spawn { program: PathBuf, error: io::Error },
    #[error("the VM's shim ended while it started: {0}")]
    ShimEnded(io::Error),
    #[error("the VM's shim did not start within {0:?}")]
    ShimTimeout(Duration),
    /// The shim's own report of why it could not start the hypervisor.
    #[error("{0}")]
    ShimFailed(String),
    /// The connection with the source of a move has failed.
    #[error("the copy broke off: {0}")]
    Source(io::Error),
    #[error("this host {0}")]
    Incompatible(String),
    #[error("cannot store the guest's files: {}", crate::disks::explain(.0))]
    Copy(io::Error),
    #[error("cannot load the guest: {0}")]
    Load(io::Error),
    #[error("{hypervisor} {failure}{log_quote}")]
    Hypervisor { hypervisor: String, failure: HypervisorFailure, log_quote: String },
}

impl LaunchError {
    pub(crate) fn io(action: &'static str) -> impl Fn(io::Error) -> LaunchError {
        move |error| LaunchError::Io { action, error }
    }
}

/// How a hypervisor failed after it was spawned. The text follows the hypervisor's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HypervisorFailure {
    #[error("could not load the template: {0}")]
    NotLoaded(std::io::Error),
    #[error("cannot continue the saved guest: this host's processor lacks {}, as after an update of its microcode or kernel; {SAVE_AGAIN}", .0.join(", "))]
    LacksCpuFeatures(Vec<String>),
    #[error("exited while it received the guest")]
    ExitedWhileReceiving,
    #[error("exited immediately{}", .0.map(|status| format!(" ({status})")).unwrap_or_default())]
    Exited(Option<ExitStatus>),
    #[error("did not open its control socket within {limit:?}: {error}")]
    NoControlSocket { limit: Duration, error: io::Error },
    #[error("did not start the machine: it exited")]
    ExitedWhilePaused,
    #[error("did not start the machine: {0}")]
    NotResumed(ControlError),
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn each_cause_is_shown_once() {
        let denied = || io::Error::other("denied");
        let exited = |status| LaunchError::Hypervisor {
            hypervisor: "qemu".into(),
            failure: HypervisorFailure::Exited(status),
            log_quote: "; it says: no".into(),
        };
        for (error, text) in [
            (LaunchError::io("open the log")(denied()), "cannot open the log of the VM: denied"),
            (ImageError::Io { path: "/k".into(), source: denied() }.into(), "cannot read or write /k: denied"),
            (DiskError::Root(denied()).into(), "cannot prepare the root disk: denied"),
            (exited(None), "qemu exited immediately; it says: no"),
            (exited(Some(ExitStatus::from_raw(1 << 8))), "qemu exited immediately (exit status: 1); it says: no"),
        ] {
            assert_eq!(runtime::error_chain(&error), text);
        }
    }
}
