//! Runs a node until it has a reason to stop, and stops it in the right order.

use std::time::Duration;

use base::Millis;
use engine::{Reply, Request, Target};

use super::{Node, ended_by_core};
use crate::config::Config;
use crate::driver::Departed;
use crate::error::NodeError;
use crate::in_place::OpenedDir;
use crate::vms;

/// How long VMs may take to power off when the node stops.
const VM_GRACE: Duration = Duration::from_secs(5);
/// How long leadership may take to move when the node stops.
const HAND_OVER: Duration = Duration::from_millis(1_500);
/// How long the tasks may take to end.
pub(super) const TASKS_END: Duration = Duration::from_secs(3);

/// Runs a node until SIGINT or SIGTERM. Calls `ready` once, when the node is a working member. Blocks.
///
/// A generic `ready` would move the code of the whole node, with the core's loop, into the caller's crate and its profile.
///
/// # Errors
/// If it cannot start, or stops because of a failure.
pub fn run(config: Config, ready: Box<dyn FnOnce(&Node) + '_>) -> Result<(), NodeError> {
    let effective = super::prepare::prepare(&config)?;
    let dir = &effective.data_dir;
    std::fs::create_dir_all(dir).map_err(NodeError::file("make the directory", dir))?;
    let opened = dir.canonicalize().and_then(|dir| OpenedDir::open(&dir));
    opened.and_then(OpenedDir::end_process_if_replaced).map_err(NodeError::file("open", dir))?;
    let runtime = crate::tasks::async_runtime()?;
    let address = effective.peer_listen.ip();
    if address != config.peer_listen.ip() {
        tracing::info!(%address, configured = %config.peer_listen.ip(), "listening on the interface's present address");
    }
    let ends_vms = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let mut node = tokio::select! {
            node = Node::start(effective) => node?,
            why = signals.recv() => return Ok(why == Why::Interrupt),
        };
        let ended = tokio::select! {
            ended = until_ended(&mut node, &mut signals, ready) => ended,
            address = crate::interface::until_moved(&config, address) => Err(NodeError::Moved(address)),
        };
        match ended {
            Err(moved @ NodeError::Moved(_)) => {
                node.stop(Why::Terminate).await;
                Err(moved)
            }
            Ok(why) => {
                tracing::info!("stopping");
                // A second signal does not wait for peers, and only for guests that have disks to write out.
                tokio::select! {
                    () = node.stop(why) => {}
                    _ = signals.recv() => tracing::warn!("stopped immediately"),
                }
                if why == Why::Left {
                    crate::standing::note_removal(&config);
                }
                Ok(why != Why::Terminate)
            }
            Err(error) => {
                if matches!(error, NodeError::Expelled(_)) {
                    // Its VMs are the cluster's, which runs them elsewhere by now.
                    node.vmm.shutdown(Duration::ZERO).await;
                }
                node.abandon().await;
                Err(error)
            }
        }
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    if matches!(ends_vms, Err(NodeError::Expelled(_))) {
        crate::standing::note_removal(&config);
    }
    // Guests that had no time to power off, or that were not adopted yet.
    if matches!(ends_vms, Ok(true) | Err(NodeError::Expelled(_)))
        && let Err(error) = vms::end_own_vms(&config.data_dir)
    {
        tracing::error!(%error, "VMs of this node may still run");
    }
    ends_vms.map(drop)
}

/// Why a node stops gracefully.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Why {
    /// SIGINT, as from Ctrl-C: nothing is left running.
    Interrupt,
    /// SIGTERM, as from a service manager that restarts the node: VMs with a shim run on.
    Terminate,
    /// It has left the cluster, as requested.
    Left,
}

/// Waits for a reason to stop, or for a failure.
async fn until_ended(node: &mut Node, signals: &mut Signals, ready: impl FnOnce(&Node)) -> Result<Why, NodeError> {
    let supervisor = node.supervisor.clone();
    let mut ready = Some(ready);
    let handle = node.handle.clone();
    let mut becomes_ready = std::pin::pin!(workers::until_ready(&handle, &crate::observe::Clock));
    loop {
        tokio::select! {
            // The core first: when it ends, tasks end too, but they are not the reason.
            biased;
            end = &mut node.core_ended => return Err(ended_by_core(end)),
            Ok(Departed { asked, reason }) = &mut node.departed, if !node.departed.is_terminated() => {
                if asked {
                    tracing::info!(reason, "this node has left the cluster: its data directory is no longer needed");
                    return Ok(Why::Left);
                }
                return Err(NodeError::Expelled(reason));
            }
            end = supervisor.ended() => {
                return Err(NodeError::Fatal(format!("task {} failed for good: {}", end.task, end.reason)));
            }
            why = signals.recv() => return Ok(why),
            () = &mut becomes_ready, if ready.is_some() => {
                if let Some(ready) = ready.take() {
                    node.warn_of_its_name();
                    ready(node);
                }
            }
        }
    }
}

struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Signals {
    fn new() -> Result<Signals, NodeError> {
        use tokio::signal::unix::{SignalKind, signal};
        let failed = |error: std::io::Error| NodeError::Start { what: "signal handling", reason: error.to_string() };
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt()).map_err(failed)?,
            terminate: signal(SignalKind::terminate()).map_err(failed)?,
        })
    }

    async fn recv(&mut self) -> Why {
        tokio::select! {
            _ = self.interrupt.recv() => Why::Interrupt,
            _ = self.terminate.recv() => Why::Terminate,
        }
    }
}

impl Node {
    /// Stops gracefully: hands over leadership, closes clients, powers guests off or leaves them, ends the core.
    async fn stop(&self, why: Why) {
        self.shutdown.run(self.stop_serving(why)).await;
        self.handle.audit().flush().await;
        // The core goes last: its end closes the queues that the tasks read.
        self.supervisor.shutdown(TASKS_END).await;
        self.stop_core.cancel();
        if let Err(error) = self.log_ends.record() {
            tracing::warn!(%error, "cannot note in the data directory where the log ends");
        }
    }

    async fn stop_serving(&self, why: Why) {
        if why != Why::Left {
            self.hand_over().await;
        }
        self.stop_clients.cancel();
        if why == Why::Terminate {
            // Leases are renewed for as long as possible, which leaves the next process more time.
            self.clients_gone.cancelled().await;
            self.vmm.detach(VM_GRACE).await;
        } else {
            tokio::join!(self.vmm.shutdown(VM_GRACE), self.clients_gone.cancelled());
        }
    }

    /// After the core is gone: nothing can be handed over, guests keep running for the next start to adopt.
    async fn abandon(&self) {
        self.stop_clients.cancel();
        self.stop_core.cancel();
        self.supervisor.shutdown(TASKS_END).await;
    }

    async fn hand_over(&self) {
        let alone = self.handle.metadata().nodes.len() <= 1;
        if alone {
            return;
        }
        let within = Millis(HAND_OVER.as_millis() as u64);
        let moved = async {
            loop {
                // Asked again until nothing is led here: a follower may have to catch up first.
                let _ = self.handle.request_within(within, Target::Here, Request::StepDown).await;
                let status = self.handle.request_within(within, Target::Here, Request::Status).await;
                match status {
                    Ok(Reply::Status(status)) if status.groups.iter().any(|g| g.role == "leader") => {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    _ => return,
                }
            }
        };
        let _ = tokio::time::timeout(HAND_OVER, moved).await;
    }
}
