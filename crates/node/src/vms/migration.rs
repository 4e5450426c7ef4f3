//! Connects live migration with the other nodes: the streams of a move, the reconciler's actions, and the progress.

use std::io;
use std::sync::Arc;

use base::NodeId;
use compute::migration::{MigrationAction, MigrationReport};
use compute::{VmReport, VmReportEvent};
use futures::future::BoxFuture;
use metadata::cluster_settings::MOVE_RATE;
use ports::{GetMoveProgress, MoveProgress};
use vmm::{MigrationPeers, PeerStream, Relay, Vmm, VmmError};
use workers::Services;

use super::host::VmHost;
use super::relays::Relays;
use super::{start_request, unless_busy};
use crate::handle::NodeHandle;

const SERVICE: &str = "vm.migration";

struct Peers {
    handle: NodeHandle,
    services: Services,
    relays: Arc<Relays>,
}

pub(super) fn serve(host: &VmHost<'_>) {
    let peers = Peers { handle: host.handle.clone(), services: host.services.clone(), relays: Relays::serve(host) };
    host.vmm.set_migration_peers(Arc::new(peers));
    let vmm = host.vmm.clone();
    host.services.serve(SERVICE, move |from, stream| {
        let vmm = vmm.clone();
        async move { vmm.accept_migration(from, Box::new(stream)).await }
    });
    let vmm = host.vmm.clone();
    host.services.answer(move |GetMoveProgress { id }| std::future::ready(Ok(vmm.move_progress(id).map(describe))));
}

impl MigrationPeers for Peers {
    fn open(&self, node: NodeId) -> BoxFuture<'_, io::Result<PeerStream>> {
        Box::pin(async move { Ok(Box::new(self.services.open(node, SERVICE).await?) as PeerStream) })
    }

    fn rate(&self) -> u64 {
        self.handle.metadata().cluster_number(&MOVE_RATE)
    }

    fn keep(&self, relay: Relay) {
        tokio::spawn(self.relays.clone().keep(relay));
    }
}

fn describe(progress: vmm::MoveProgress) -> MoveProgress {
    let vmm::MoveProgress { step, done_bytes, total_bytes, passes, throttle_percent } = progress;
    MoveProgress { step: <&str>::from(step).to_owned(), done_bytes, total_bytes, passes, throttle_percent }
}

/// Carries out an action. Returns what the cluster has to know if the hypervisors refuse it.
pub(super) async fn act(handle: &NodeHandle, vmm: &Vmm, action: MigrationAction) -> Option<VmReport> {
    let failed =
        |id, error: &VmmError| VmReportEvent::Migration(id, MigrationReport::Failed { reason: error.to_string() });
    let (guest, error, event) = match action {
        MigrationAction::Send { id, guest, to } => {
            let error = unless_busy(|| vmm.send_guest(id, guest, to)).await.err()?;
            let event = failed(id, &error);
            (guest, error, Some(event))
        }
        MigrationAction::Receive { id, start, from } => {
            let guest = base::StartId { vm: start.vm, epoch: start.epoch, incarnation: start.incarnation };
            let spec = start_request(handle, start);
            let error = unless_busy(|| vmm.receive_guest(id, spec.clone(), from)).await.err()?;
            let event = failed(id, &error);
            (guest, error, Some(event))
        }
        MigrationAction::Resume { guest } => (guest, unless_busy(|| vmm.resume_guest(guest)).await.err()?, None),
        MigrationAction::Continue { id, guest, lease } => {
            let error = unless_busy(|| vmm.continue_guest(id, guest, lease)).await.err()?;
            let exited = VmReportEvent::Exited { reason: "its new host has lost it as it arrived".into() };
            let event = matches!(error, VmmError::NotFound(_)).then_some(exited);
            (guest, error, event)
        }
    };
    tracing::warn!(vm = %guest.vm, %error, "cannot do this host's part of a move");
    // The next process gets the same decisions.
    let event = event.filter(|_| !matches!(error, VmmError::ShuttingDown(_)))?;
    Some(VmReport { vm: guest.vm, epoch: guest.epoch, incarnation: guest.incarnation, event })
}
