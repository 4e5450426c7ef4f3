//! Connects the core with the hypervisors: actions in one direction, reports and console lines in the other.

mod confinement;
mod exports;
mod guests;
pub(crate) mod host;
mod migration;
mod network;
mod relays;
mod standby;
mod usage;

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use compute::{VmAction, VmReport, VmReportEvent, VmStart};
use engine::Event;
use rustix::fs::{FlockOperation, flock};
use tokio::sync::mpsc;
use vmm::{AdoptedVm, StartVm, VmEvent, VmEventKind, Vmm, VmmError};
use workers::ConsoleLines;

use self::host::VmHost;
use crate::config::Config;
use crate::error::NodeError;
use crate::handle::NodeHandle;

/// Pause before a request is repeated that a VM was too busy for.
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// How often it is repeated.
const BUSY_RETRIES: usize = 100;

/// How long the end of a job's attempt waits for its output to be stored.
const OUTPUT_STORED_WITHIN: Duration = Duration::from_secs(10);

/// Starts the services for VMs. The core does not run yet: the cluster's state is empty at first, and old until the node is ready.
pub(crate) fn serve(host: &VmHost<'_>) -> Result<(), NodeError> {
    confinement::serve(host);
    exports::serve(host);
    guests::serve(host);
    migration::serve(host);
    network::serve(host)?;
    standby::serve(host)?;
    usage::serve(host)
}

/// Opens the secrets that guests get.
pub(crate) fn secret_source(vault: crate::vault::Vault) -> vmm::SecretSource {
    Box::new(move |secret| {
        let vault = vault.clone();
        Box::pin(async move {
            let value = match secret.variable {
                Some(_) => vault.secret_text(&secret.name).await.map(String::into_bytes),
                None => vault.secret(&secret.name).await,
            };
            Ok(value?)
        })
    })
}

/// Refuses a `--kernel` with which every VM would fail.
pub(crate) fn check_kernel(config: &Config) -> Result<(), NodeError> {
    let Some(kernel) = &config.kernel else { return Ok(()) };
    let Err(error) = vmm::check_kernel(kernel) else { return Ok(()) };
    let kernel = kernel.display();
    Err(NodeError::Config(match std::error::Error::source(&error) {
        Some(cause) => format!("cannot read the kernel {kernel}: {cause}; choose another one with --kernel PATH"),
        None => error.to_string(),
    }))
}

/// Whether a guest of the node with this data directory is still running.
#[must_use]
pub fn has_running_vms(data_dir: &Path) -> bool {
    vmm::has_hypervisors(&data_dir.join("vms"))
}

/// Ends the VMs that a killed node left running in its data directory; returns how many. If a node is running there, its
/// VMs are left alone. Blocks until they are gone.
///
/// # Errors
/// A data directory that cannot be read.
pub fn end_abandoned_vms(data_dir: &Path) -> std::io::Result<usize> {
    let lock = match File::open(data_dir.join("lock")) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(0),
        lock => lock?,
    };
    // Held until they are gone, so that no node starts meanwhile and takes them over.
    if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        return Ok(0);
    }
    vmm::end_leftovers(&data_dir.join("vms"))
}

/// The same for a node that is exiting, whose last threads may still hold the lock.
pub(crate) fn end_own_vms(data_dir: &Path) -> std::io::Result<usize> {
    let holder = std::fs::read_to_string(data_dir.join("lock")).unwrap_or_default();
    if holder.trim() == std::process::id().to_string() { vmm::end_leftovers(&data_dir.join("vms")) } else { Ok(0) }
}

/// Carries out the core's actions. Renewals overtake the others, so that one busy VM cannot have all guests paused.
pub(crate) async fn run_actions(
    handle: NodeHandle,
    vmm: Arc<Vmm>,
    mut actions: mpsc::Receiver<VmAction>,
    reports: mpsc::Sender<Event>,
) {
    let (others, queue) = mpsc::channel(base::limits::VMS_MAX);
    let in_order = run_in_order(handle, vmm.clone(), queue, reports.clone());
    let renewals = async move {
        while let Some(action) = actions.recv().await {
            match action {
                VmAction::Renew { vm, epoch, lease } => {
                    vmm.renew(vm, epoch, lease);
                }
                VmAction::Fence { start: compute::StartId { vm, epoch, incarnation }, until } => {
                    if vmm.renew(vm, epoch, compute::VmLease::Until(until)) {
                        let fenced = VmReport { vm, epoch, incarnation, event: VmReportEvent::Fenced };
                        // If the queue is full, the next renewal asks again.
                        let _ = reports.try_send(Event::Vm(fenced));
                    }
                }
                other => {
                    // Sending fails only when the core has ended.
                    let _ = others.send(other).await;
                }
            }
        }
    };
    tokio::join!(renewals, in_order);
}

/// Starts, stops and removes VMs.
///
/// A refusal is reported only if it says something true about the VM: that a start failed, or that a VM is not on this
/// host and so does not run here. A node that is stopping reports nothing: after its restart it gets the same actions.
async fn run_in_order(
    handle: NodeHandle,
    vmm: Arc<Vmm>,
    mut actions: mpsc::Receiver<VmAction>,
    reports: mpsc::Sender<Event>,
) {
    while let Some(action) = actions.recv().await {
        let (report, error) = match action {
            VmAction::Start(start) => {
                let vm = start.vm;
                let epoch = start.epoch;
                let incarnation = start.incarnation;
                let spec = start_request(&handle, start);
                let Err(error) = unless_busy(|| vmm.start(spec.clone())).await else { continue };
                let event = VmReportEvent::Failed { reason: runtime::error_chain(&error) };
                (VmReport { vm, epoch, incarnation, event }, error)
            }
            VmAction::Stop { vm, epoch, incarnation, grace_ms } => {
                let Err(error) = unless_busy(|| vmm.stop(vm, epoch, Duration::from_millis(grace_ms))).await else {
                    continue;
                };
                (VmReport { vm, epoch, incarnation, event: VmReportEvent::Stopped }, error)
            }
            VmAction::Renew { .. } | VmAction::Fence { .. } => continue,
            VmAction::Migrate(action) => {
                if let Some(report) = migration::act(&handle, &vmm, action).await
                    && reports.send(Event::Vm(report)).await.is_err()
                {
                    return;
                }
                continue;
            }
            VmAction::Remove { vm, epoch } => {
                let Err(error) = unless_busy(|| vmm.remove(vm, epoch)).await else { continue };
                let incarnation = base::VmIncarnation(0);
                (VmReport { vm, epoch, incarnation, event: VmReportEvent::Removed }, error)
            }
        };
        tracing::warn!(vm = %report.vm, %error, "cannot do what the cluster asks for with this VM");
        let is_true = match report.event {
            VmReportEvent::Failed { .. } => !matches!(error, VmmError::ShuttingDown(_)),
            _ => matches!(error, VmmError::NotFound(_)),
        };
        if is_true && reports.send(Event::Vm(report)).await.is_err() {
            return;
        }
    }
}

fn start_request(handle: &NodeHandle, start: VmStart) -> StartVm {
    StartVm {
        id: start.vm,
        name: start.name,
        epoch: start.epoch,
        incarnation: start.incarnation,
        cpus: start.spec.cpus,
        memory_mib: start.spec.memory_mib,
        image: start.spec.image,
        options: start.spec.options,
        lease: start.lease,
        is_resumed: start.is_resumed,
        volumes: start.volumes,
        mobility: start.mobility,
        cluster_version: handle.metadata().cluster_version,
    }
}

async fn unless_busy<R: Future<Output = Result<(), VmmError>>>(mut ask: impl FnMut() -> R) -> Result<(), VmmError> {
    for _ in 0..BUSY_RETRIES {
        match ask().await {
            Err(VmmError::Busy(_)) => tokio::time::sleep(BUSY_RETRY).await,
            outcome => return outcome,
        }
    }
    ask().await
}

/// Tells the core before its first decision which VMs run here; it would take any other for lost. The VMs report the same
/// again themselves.
pub(crate) fn say_adopted(reports: &mpsc::Sender<Event>, adopted: Vec<AdoptedVm>) {
    for AdoptedVm { id: vm, epoch, incarnation, .. } in adopted {
        let report = VmReport { vm, epoch, incarnation, event: VmReportEvent::Started };
        // The queue is new and has room for all of them.
        let _ = reports.try_send(Event::Vm(report));
    }
}

/// Reports the end of a job's attempt once its log is complete, because that report deletes the VM.
async fn report_after_output(report: VmReport, reports: mpsc::Sender<Event>, console: mpsc::Sender<ConsoleLines>) {
    let VmReport { vm, epoch, incarnation, .. } = report;
    let (settled, stored) = tokio::sync::oneshot::channel();
    // Each of these fails only when the node is stopping, or the log takes no lines.
    let _ = console.send(ConsoleLines { vm, epoch, incarnation, lines: Vec::new(), settled: Some(settled) }).await;
    let _ = tokio::time::timeout(OUTPUT_STORED_WITHIN, stored).await;
    let _ = reports.send(Event::Vm(report)).await;
}

/// Turns events of VMs into reports and console lines.
pub(crate) async fn forward_events(
    handle: crate::NodeHandle,
    mut events: mpsc::Receiver<VmEvent>,
    reports: mpsc::Sender<Event>,
    console: mpsc::Sender<ConsoleLines>,
) {
    while let Some(event) = events.recv().await {
        let VmEvent { id: vm, epoch, incarnation, kind } = event;
        let reported = match kind {
            VmEventKind::Preparing { what } => {
                tracing::info!(%vm, what, "preparing the VM");
                continue;
            }
            VmEventKind::Unready { reason } => {
                tracing::warn!(%vm, reason, "the guest agent is silent");
                continue;
            }
            VmEventKind::Console { lines, dropped } => {
                if dropped > 0 {
                    tracing::warn!(%vm, dropped, "console lines lost: the VM writes faster than this node can process");
                }
                // A full queue loses lines rather than holding up reports.
                if console.try_send(ConsoleLines { vm, epoch, incarnation, lines, settled: None }).is_err() {
                    tracing::warn!(%vm, "console lines lost: the VM writes faster than this node can store");
                }
                continue;
            }
            VmEventKind::Started { pid, hypervisor, adopted } => {
                tracing::info!(%vm, %incarnation, pid, hypervisor, adopted, "VM started");
                VmReportEvent::Started
            }
            VmEventKind::Ready { .. } => VmReportEvent::Ready,
            VmEventKind::Exited { reason, detail, .. } => {
                tracing::warn!(%vm, %incarnation, detail, "VM ended");
                match reason {
                    vmm::ExitReason::BootFailed => VmReportEvent::Exited { reason: detail },
                    _ => VmReportEvent::Exited { reason: reason.to_string() },
                }
            }
            VmEventKind::Failed { reason } => {
                tracing::warn!(%vm, %incarnation, reason, "VM failed");
                VmReportEvent::Failed { reason }
            }
            VmEventKind::Health { healthy, detail } => VmReportEvent::Health { healthy, detail },
            VmEventKind::Finished { code, reason } => VmReportEvent::Finished { code, reason },
            VmEventKind::Stopped { .. } => VmReportEvent::Stopped,
            VmEventKind::Removed => VmReportEvent::Removed,
            VmEventKind::Migration { id, report } => {
                tracing::info!(%vm, id, ?report, "a move of the VM has advanced");
                VmReportEvent::Migration(id, report)
            }
        };
        let report = VmReport { vm, epoch, incarnation, event: reported };
        let ends = matches!(
            report.event,
            VmReportEvent::Finished { .. } | VmReportEvent::Exited { .. } | VmReportEvent::Stopped
        );
        if ends && handle.metadata().vms.get(&vm).is_some_and(|vm| vm.spec.attempt().is_some() && vm.is_on(handle.me()))
        {
            tokio::spawn(report_after_output(report, reports.clone(), console.clone()));
        } else if reports.send(Event::Vm(report)).await.is_err() {
            return;
        }
    }
}
