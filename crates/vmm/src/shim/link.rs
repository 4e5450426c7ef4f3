//! The daemon's side of a shim: starts it, passes leases to it, and learns of pauses.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use compute::VmLease;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::protocol::{Connection, Lease, Plan, Spawned, Status, VERSION};
use super::{ARGUMENT, EXIT_BY_SIGNAL, SOCKET};
use crate::backend::connect_socket;
use crate::confinement::{Restriction, cgroup};
use crate::launch::LaunchError;
use crate::leases::LeaseSlot;
use crate::process::{Process, ProcessIdentity};

/// The running binary, even if its file has been replaced or deleted.
const THIS_PROGRAM: &str = "/proc/self/exe";
/// What shim and hypervisor see of the daemon's environment, which may hold secrets.
const ENVIRONMENT: [&str; 3] = ["PATH", "LD_LIBRARY_PATH", "QEMU_MODULE_DIR"];
const SPAWNED_WITHIN: Duration = Duration::from_secs(20);
/// How long a shim may outlive its hypervisor.
const EXIT_WITHIN: Duration = Duration::from_secs(2);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// What a VM's record says of its shim.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ShimRecord {
    pub(crate) process: ProcessIdentity,
    /// A cgroup that is ours to remove.
    pub(crate) cgroup: Option<PathBuf>,
    pub(crate) confinement: Vec<Restriction>,
}

/// A running shim. Dropping this leaves it running.
pub(crate) struct Shim {
    pub(crate) process: Process,
    pub(crate) cgroup: Option<PathBuf>,
    /// The connection with which it was started, until [`attach`](Self::attach).
    first: Option<Connection>,
    /// True until the shim says otherwise.
    paused: watch::Sender<bool>,
    tasks: JoinSet<()>,
    kill_at: Option<Instant>,
}

impl Shim {
    /// Starts a shim that waits for its plan. `token` shows in process lists which VM it serves.
    pub(crate) fn spawn(directory: &Path, token: &str, log: File) -> io::Result<Shim> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        let first = Some(Connection::new(super::serve::register(ours)?));
        let mut command = Command::new(THIS_PROGRAM);
        command.arg0("muster-shim").args([ARGUMENT, token]).current_dir(directory);
        command.env_clear().envs(ENVIRONMENT.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.stdin(OwnedFd::from(theirs)).stdout(log.try_clone()?).stderr(log);
        // The allocator would take several, which triples the memory of an idle shim.
        crate::sys::allow_huge_pages(&mut command, false);
        Ok(Shim { first, ..Shim::new(Process::spawn(command)?, None) })
    }

    pub(crate) fn new(process: Process, cgroup: Option<PathBuf>) -> Shim {
        Shim { process, cgroup, first: None, paused: watch::Sender::new(true), tasks: JoinSet::new(), kill_at: None }
    }

    /// Has a new shim start the hypervisor, and returns that one's process id.
    pub(crate) async fn run(&mut self, plan: &Plan) -> Result<u32, LaunchError> {
        let connection = self.first.as_mut().expect("only a shim that was just spawned gets a plan");
        let exchange = async {
            connection.send(plan).await?;
            connection.receive::<Spawned>().await
        };
        match tokio::time::timeout(SPAWNED_WITHIN, exchange).await {
            Ok(Ok(spawned)) => spawned.map_err(LaunchError::ShimFailed),
            Ok(Err(error)) => Err(LaunchError::ShimEnded(error)),
            Err(_) => Err(LaunchError::ShimTimeout(SPAWNED_WITHIN)),
        }
    }

    /// Passes leases on from now on, in a task that waits for nothing else.
    pub(crate) fn attach(&mut self, directory: &Path, slot: Arc<LeaseSlot>) {
        slot.unfenced.store(self.first.is_none(), Ordering::SeqCst);
        let (mut first, directory, paused) = (self.first.take(), directory.to_owned(), self.paused.clone());
        self.tasks.spawn(async move {
            loop {
                let connection = match first.take() {
                    Some(connection) => Ok(connection),
                    None => connect_socket(&directory, SOCKET).await.map(Connection::new),
                };
                if let Ok(connection) = connection
                    && let Ok(version) = converse(connection, &slot, &paused).await
                {
                    let directory = directory.display();
                    tracing::error!(%directory, version, "a newer muster started this VM: upgrade, or restart the VM");
                    return;
                }
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
        });
    }

    pub(crate) fn pauses(&self) -> watch::Receiver<bool> {
        self.paused.subscribe()
    }

    /// After the hypervisor's end: waits until the shim has released its ports. Returns the hypervisor's status if the
    /// shim is our child. Dropping the future loses nothing.
    pub(crate) async fn wait(&mut self) -> Option<ExitStatus> {
        let kill_at = *self.kill_at.get_or_insert_with(|| Instant::now() + EXIT_WITHIN);
        if tokio::time::timeout_at(kill_at, self.process.exited()).await.is_err() {
            self.process.kill();
        }
        let status = self.process.exited().await;
        cgroup::remove(self.cgroup.take().as_deref());
        status.map(|status| match status.code() {
            Some(code) if code > EXIT_BY_SIGNAL => ExitStatus::from_raw(code - EXIT_BY_SIGNAL),
            _ => status,
        })
    }

    /// Lets a shim that has become a relay end by itself.
    pub(crate) fn let_go(self) {
        let Shim { mut process, cgroup, .. } = self;
        tokio::spawn(async move {
            process.exited().await;
            cgroup::remove(cgroup.as_deref());
        });
    }

    /// Kills it, and blocks until it is gone.
    pub(crate) fn end(&self) {
        self.process.end();
        cgroup::remove(self.cgroup.as_deref());
    }
}

/// Runs until the connection fails, or returns the shim's version if that is unknown.
async fn converse(mut shim: Connection, slot: &LeaseSlot, paused: &watch::Sender<bool>) -> io::Result<u32> {
    let mut status: Status = shim.receive().await?;
    let mut renewals = slot.lease.subscribe();
    renewals.mark_changed();
    let mut sent = Lease::Until { boottime_ns: 0 };
    while status.version <= VERSION {
        // A status with an earlier deadline may have crossed an unlimited lease.
        if matches!(sent, Lease::Until { boottime_ns } if status.deadline_ns >= Some(boottime_ns)) {
            slot.unfenced.store(false, Ordering::SeqCst);
        }
        slot.paused.store(status.paused, Ordering::SeqCst);
        paused.send_if_modified(|paused| std::mem::replace(paused, status.paused) != status.paused);
        tokio::select! {
            next = shim.receive() => status = next?,
            Ok(()) = renewals.changed() => {
                sent = match *renewals.borrow_and_update() {
                    None => continue,
                    Some(VmLease::Until(deadline)) => Lease::Until { boottime_ns: deadline.0 },
                    Some(VmLease::Unlimited) => {
                        // While the lease is borrowed, so that the next renewal sees it.
                        slot.unfenced.store(true, Ordering::SeqCst);
                        Lease::Unlimited
                    }
                };
                shim.send(&sent).await?;
            }
        }
    }
    Ok(status.version)
}

#[cfg(test)]
mod tests {
    use base::{Mono, VmEpoch, VmId};

    use super::*;
    use crate::leases::Leases;

    #[tokio::test]
    async fn a_first_deadline_counts_once_the_shim_confirms_it() {
        let leases = Leases::default();
        let renew = |lease| leases.renew(VmId(1), VmEpoch(1), lease);
        let slot = leases.slot(VmId(1), VmEpoch(1));
        let (ours, theirs) = tokio::net::UnixStream::pair().unwrap();
        let (paused, mut pauses) = watch::channel(true);
        let link = tokio::spawn(async move { converse(Connection::new(ours), &slot, &paused).await });
        let mut shim = Connection::new(theirs);
        shim.send(&Status { version: 1, paused: true, deadline_ns: Some(0) }).await.unwrap();
        renew(VmLease::Unlimited);
        assert_eq!(shim.receive::<Lease>().await.unwrap(), Lease::Unlimited);
        assert!(!renew(VmLease::Until(Mono(5))));
        assert_eq!(shim.receive::<Lease>().await.unwrap(), Lease::Until { boottime_ns: 5 });
        shim.send(&Status { version: 1, paused: false, deadline_ns: Some(5) }).await.unwrap();
        pauses.wait_for(|paused| !paused).await.unwrap();
        assert!(renew(VmLease::Until(Mono(6))));
        shim.send(&Status { version: 9, paused: false, deadline_ns: None }).await.unwrap();
        assert_eq!(link.await.unwrap().unwrap(), 9);
    }
}
