//! Takes over a guest that an earlier daemon started, by its record.
//!
//! A guest counts as gone only if that is certain, because it is started again then.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::agent::AgentLink;
use crate::backend::{
    AGENT_SOCKET, CONSOLE_SOCKET, Control, ControlCommand, ControlError, PID_FILE, connect_socket, qemu,
};
use crate::console::LineSplitter;
use crate::disks::Standby;
use crate::launch::{Connections, Host, open, token};
use crate::leftover::end_shim;
use crate::process::{Held, Process};
use crate::record::Record;
use crate::running::Running;
use crate::shim::{Shim, UNREAD_CONSOLE_FILE};

/// How long a hypervisor without a shim may take to answer, and how long errors of the host are retried.
const ADOPTED_WITHIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for a shim to say that its guest runs. Until it does, the guest counts as paused.
const STATUS_WITHIN: Duration = Duration::from_millis(50);

/// What became of a VM that was running when its daemon ended.
pub(crate) enum Found {
    /// It runs or is paused, and we hold it.
    Alive(Box<Running>),
    /// It does not run: it had ended, or it was ended here because it could not be used.
    Gone { detail: String },
}

/// Why a hypervisor that still runs cannot be used.
#[derive(Debug, thiserror::Error)]
enum TakeoverError {
    #[error("this release of muster does not support the hypervisor {0:?}")]
    UnknownHypervisor(String),
    #[error("its shim is gone")]
    ShimGone,
    #[error("cannot connect to it: {0}")]
    Connect(io::Error),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("the machine is {status:?} instead of running")]
    NotRunning { status: String },
}

/// Takes over the VM of `record`.
///
/// # Errors
/// It is unknown whether the VM runs.
pub(crate) async fn adopt(host: &Host, record: &Record) -> io::Result<Found> {
    retry(|| try_adopt(host, record.clone())).await
}

async fn try_adopt(host: &Host, mut record: Record) -> io::Result<Found> {
    let directory = host.directory(record.id());
    let Some(mut process) = find(&record, &directory)? else {
        end_shim(&record, &directory)?;
        return Ok(Found::Gone { detail: "the hypervisor was gone when muster was started again".to_owned() });
    };
    let connected = if record.hypervisor != qemu::KIND {
        Err(TakeoverError::UnknownHypervisor(record.hypervisor.clone()))
    } else if let Some(shim) = &mut process.shim {
        shim.attach(&directory, host.leases.slot(record.id(), record.epoch()));
        Ok(connect_when_running(&directory, shim.pauses()).await?)
    } else if record.shim.is_some() {
        Err(TakeoverError::ShimGone)
    } else {
        connect_now(&directory).await
    };
    match connected {
        Ok(connections) => {
            record.process = Some(process.identity.clone());
            host.volumes.exports.serve(&directory, &record.exports, Standby::default());
            let name = record.hypervisor.clone();
            Ok(Found::Alive(Box::new(Running::new(host, record, name, true, process, connections))))
        }
        Err(error) => {
            let reason = error.to_string();
            tracing::warn!(pid = process.pid(), reason, "killing a hypervisor that cannot be taken over");
            process.kill();
            process.wait().await;
            end_shim(&record, &directory)?;
            let detail = format!("the hypervisor could not be taken over when muster was started again: {reason}");
            Ok(Found::Gone { detail })
        }
    }
}

fn find(record: &Record, directory: &Path) -> io::Result<Option<Process>> {
    let token = token(record.id(), record.epoch(), record.incarnation());
    let found = match &record.process {
        Some(identity) => Held::recorded(identity, directory)?,
        None => Held::in_pid_file(&directory.join(PID_FILE), directory, |argument| argument == token)?,
    };
    let Some(mut process) = found.map(Process::watch).transpose()? else { return Ok(None) };
    if let Some(shim) = &record.shim
        && let Some(held) = Held::recorded(&shim.process, directory)?
    {
        process.shim = Some(Box::new(Shim::new(Process::watch(held)?, shim.cgroup.clone())));
    }
    Ok(Some(process))
}

async fn connect_now(directory: &Path) -> Result<Connections, TakeoverError> {
    let connections = retry(|| open(directory)).await.map_err(TakeoverError::Connect)?;
    match connections.control.call(ControlCommand::Status).await?.as_str() {
        "running" => Ok(connections),
        other => Err(TakeoverError::NotRunning { status: other.to_owned() }),
    }
}

/// A paused hypervisor accepts no connection. So control and agent are connected in the background, once it runs.
async fn connect_when_running(directory: &Path, mut pauses: watch::Receiver<bool>) -> io::Result<Connections> {
    let console = connect_socket(directory, CONSOLE_SOCKET).await?;
    let (near, far) = UnixStream::pair()?;
    let _ = tokio::time::timeout(STATUS_WITHIN, pauses.wait_for(|paused| !paused)).await;
    let control = Control::deferred(reconnect(directory.to_owned(), pauses, far));
    Ok(Connections { control, console, agent: AgentLink::new(near) })
}

async fn reconnect(directory: PathBuf, mut pauses: watch::Receiver<bool>, mut link: UnixStream) -> Control {
    loop {
        let _ = pauses.wait_for(|paused| !paused).await;
        if let Ok(control) = Control::connect(&directory).await
            && let Ok(status) = control.call(ControlCommand::Status).await
            && let Ok(mut agent) = connect_socket(&directory, AGENT_SOCKET).await
        {
            // The previous daemon ended just before the guest began or while it was saved, or a write found the disk full.
            // A guest that it has handed over waits for the cluster's decision.
            let is_stopped = matches!(status.as_str(), "prelaunch" | "paused" | "postmigrate" | "io-error");
            if is_stopped && !crate::migration::is_halted(&directory) {
                control.request(ControlCommand::Resume);
            }
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut link, &mut agent).await });
            return control;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn retry<T, F: Future<Output = io::Result<T>>>(attempt: impl Fn() -> F) -> io::Result<T> {
    let deadline = Instant::now() + ADOPTED_WITHIN;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
}

/// The last console lines of a guest that ended while no daemon ran.
pub(crate) fn unread_console(directory: &Path) -> Vec<String> {
    let mut splitter = LineSplitter::default();
    let mut lines = splitter.push(&std::fs::read(directory.join(UNREAD_CONSOLE_FILE)).unwrap_or_default());
    lines.extend(splitter.finish());
    lines
}
