//! Carries packets between VMs: shim, daemon, one stream for each pair of nodes, daemon, shim.
//!
//! It keeps nothing about connections and drops what it cannot deliver, so the guests' own TCP outlasts its restarts.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::{NodeId, StartId, VmEpoch, VmId};
use compute::addresses::app_at;
use compute::{Assignment, VmPhase};
use guestnet::limits::{BATCH_BYTES, CLUSTER_CONNECTIONS_MAX};
use guestnet::protocol::{self, Connect, Egress, Guard, Payload, ToDaemon, ToShim, Tunnel};
use guestnet::queue::{self, Budget};
use metadata::Metadata;
use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use ports::AwaitEgress;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{Semaphore, watch};
use workers::{Services, Stream};

use crate::apps::Balancer;
use crate::handle::NodeHandle;
use crate::tunnels::splice;
use crate::vms::host::VmHost;

const SERVICE: &str = "network.packets";
/// Between attempts to reach a shim or a node.
const RETRY_AFTER: Duration = Duration::from_millis(100);

const EGRESS_APPLIED_WITHIN: Duration = Duration::from_secs(5);

/// A packet between two daemons.
#[derive(Encode, Decode)]
struct Routed {
    #[n(0)]
    from: (VmId, VmEpoch),
    #[n(1)]
    to: (VmId, VmEpoch),
    #[n(2)]
    payload: Payload,
}

impl Routed {
    /// Whether both VMs are on these nodes under these epochs. Both daemons check, because either may be behind.
    fn is_current(&self, from: NodeId, to: NodeId, assignment: impl Fn(VmId) -> Option<Assignment>) -> bool {
        let holds = |(vm, epoch), node| assignment(vm) == Some(Assignment { node, epoch });
        holds(self.from, from) && holds(self.to, to)
    }
}

/// The connection with one shim.
struct Shim {
    vm: VmId,
    epoch: VmEpoch,
    directory: PathBuf,
    answers: queue::Sender,
    answer_budget: Budget,
    cluster_places: Arc<Semaphore>,
}

impl Shim {
    fn answer(&self, message: &ToShim) {
        self.answer_budget.send_or_drop(&self.answers, protocol::encode(message));
    }

    /// Carries a connection that the guest opens, to its end.
    async fn carry(self: Arc<Self>, balancer: Arc<Balancer>, request: Connect) -> io::Result<()> {
        let guest = StartId { vm: self.vm, epoch: self.epoch, incarnation: request.incarnation };
        let opened = match app_at(*request.to.ip()) {
            Some(app) => balancer.connect_guest(guest, app, request).await,
            None => balancer.tunnels.open_to_cluster(guest, request, &self.cluster_places).await.map(|it| (it, None)),
        };
        let (mut upstream, replica) = opened.inspect_err(|error| {
            // The shim asks again for a connection whose replica may still be there.
            if error.kind() != io::ErrorKind::WouldBlock {
                self.answer(&ToShim::Refused(request.id));
            }
        })?;
        let accept = replica.map_or(Tunnel::Accept(request.id), |replica| Tunnel::Direct(request.id, replica));
        let mut tunnel = protocol::open_tunnel(&self.directory, accept).await?;
        splice(&mut tunnel, &mut upstream.stream).await
    }
}

pub(super) struct Switch {
    handle: NodeHandle,
    services: Services,
    balancer: Arc<Balancer>,
    /// By the epoch that the shim itself has named.
    shims: Mutex<BTreeMap<(VmId, VmEpoch), (queue::Sender, Budget)>>,
    nodes: Mutex<BTreeMap<NodeId, queue::Sender>>,
    /// For each VM with a shim, the revision whose egress rules that has confirmed.
    egress_applied: watch::Sender<BTreeMap<VmId, u64>>,
}

impl Switch {
    pub fn serve(host: &VmHost<'_>) -> Arc<Switch> {
        let (handle, services) = (host.handle.clone(), host.services.clone());
        let switch = Arc::new(Switch {
            handle,
            balancer: host.balancer.clone(),
            services,
            shims: Mutex::default(),
            nodes: Mutex::default(),
            egress_applied: watch::Sender::default(),
        });
        let applied = switch.egress_applied.subscribe();
        host.services.answer(move |AwaitEgress { vm, revision }| {
            let mut applied = applied.clone();
            async move {
                let confirmed = applied.wait_for(|applied| applied.get(&vm).is_some_and(|it| *it >= revision));
                Ok(tokio::time::timeout(EGRESS_APPLIED_WITHIN, confirmed).await.is_ok_and(|seen| seen.is_ok()))
            }
        });
        // The services must not keep themselves alive.
        let weak = Arc::downgrade(&switch);
        host.services.serve(SERVICE, move |from, stream| {
            let switch = weak.upgrade();
            async move { switch.ok_or(io::ErrorKind::NotConnected)?.read_node(from, stream).await }
        });
        switch
    }

    /// Serves the shims of `vm`, one start after the other.
    pub async fn attach(self: Arc<Self>, vm: VmId, directory: PathBuf, guard: watch::Receiver<Option<Guard>>) {
        loop {
            let ended = self.serve_shim(vm, &directory, guard.clone()).await;
            self.egress_applied.send_if_modified(|applied| applied.remove(&vm).is_some());
            tracing::trace!(%vm, ?ended, "the guest's network is not running");
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    async fn serve_shim(
        &self,
        vm: VmId,
        directory: &Path,
        mut guard: watch::Receiver<Option<Guard>>,
    ) -> io::Result<()> {
        let (reader, mut writer) = protocol::connect(directory).await?.into_split();
        let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
        let ToDaemon::Hello(epoch) = protocol::read(&mut reader).await? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let (queue, mut queued) = queue::channel();
        self.shims.lock().retain(|_, (queue, _)| !queue.is_closed());
        self.shims.lock().insert((vm, epoch), (queue.clone(), Budget::default()));
        let shim = Arc::new(Shim {
            vm,
            epoch,
            directory: directory.to_owned(),
            answers: queue,
            answer_budget: Budget::default(),
            cluster_places: Arc::new(Semaphore::new(CLUSTER_CONNECTIONS_MAX)),
        });
        guard.mark_changed();
        let mut metadata = self.handle.metadata.clone();
        let mut sent_revision = None;
        let write = async {
            loop {
                let bytes = tokio::select! {
                    // New rules come before the first guard, without which the guest reaches nothing outside.
                    biased;
                    Some(egress) = next_egress(&mut metadata, (vm, epoch), sent_revision) => {
                        sent_revision = Some(egress.revision);
                        Some(protocol::encode(&ToShim::Egress(egress)))
                    }
                    Ok(()) = guard.changed() => guard.borrow().clone().map(|guard| protocol::encode(&ToShim::Guard(guard))),
                    batch = protocol::next_batch(&mut queued) => batch,
                };
                writer.write_all(&bytes.unwrap_or_default()).await?;
            }
        };
        tokio::select! {
            ended = write => ended,
            ended = self.read_shim(shim, reader) => ended,
        }
    }

    async fn read_shim(&self, shim: Arc<Shim>, mut reader: impl AsyncRead + Unpin) -> io::Result<()> {
        let from = (shim.vm, shim.epoch);
        // By node, so that packets for one that has died leave room for the others.
        let mut budgets = BTreeMap::<NodeId, Budget>::new();
        loop {
            // One read brings many messages, and a guest that floods must not keep the thread.
            tokio::task::coop::consume_budget().await;
            match protocol::read(&mut reader).await? {
                ToDaemon::Hello(_) => return Err(io::ErrorKind::InvalidData.into()),
                ToDaemon::EgressApplied(revision) => {
                    self.egress_applied.send_modify(|all| all.extend([(shim.vm, revision)]))
                }
                ToDaemon::Lookup(name) => shim.answer(&self.look_up(shim.vm, name)),
                // The task ends with the tunnel, and so delivers what a guest sent just before it powered off.
                ToDaemon::Connect(request) => drop(tokio::spawn(shim.clone().carry(self.balancer.clone(), request))),
                ToDaemon::Packet(to, _) if self.is_isolated(to) => {}
                ToDaemon::Packet(to, payload) => {
                    let Some(Assignment { node, epoch }) = self.assignment(to) else { continue };
                    let packet = Routed { from, to: (to, epoch), payload };
                    if packet.is_current(self.handle.me(), node, |vm| self.assignment(vm)) {
                        budgets.entry(node).or_default().send_or_drop(&self.queue_to(node), protocol::encode(&packet));
                    }
                }
            }
        }
    }

    async fn read_node(&self, node: NodeId, stream: Stream) -> io::Result<()> {
        let mut stream = BufReader::with_capacity(BATCH_BYTES, stream);
        loop {
            tokio::task::coop::consume_budget().await;
            let packet: Routed = protocol::read(&mut stream).await?;
            if packet.is_current(node, self.handle.me(), |vm| self.assignment(vm))
                && let Some((queue, budget)) = self.shims.lock().get(&packet.to)
            {
                budget.send_or_drop(queue, protocol::encode(&ToShim::Packet(packet.from.0, packet.payload)));
            }
        }
    }

    fn look_up(&self, guest: VmId, name: String) -> ToShim {
        let metadata = self.handle.metadata();
        let app = metadata.resolve_app(guest, &name);
        let vm = match app {
            Some(app) => metadata.app_replicas(app).find(|(replica, vm)| replica.is_ready(vm)).map(|(_, vm)| vm),
            None => metadata.vm(&name),
        };
        ToShim::Found(name, vm.map(|vm| vm.id), app.map(|app| app.id))
    }

    /// The VM for a job's records answers nobody.
    fn is_isolated(&self, vm: VmId) -> bool {
        let metadata = self.handle.metadata.borrow();
        let options = metadata.vms.get(&vm).and_then(|vm| vm.spec.options.as_ref());
        options.is_some_and(|options| options.policy.attempt.is_some() && options.program.attached)
    }

    fn assignment(&self, vm: VmId) -> Option<Assignment> {
        self.handle.metadata.borrow().vms.get(&vm)?.assignment
    }

    /// Opens a stream if there is none.
    fn queue_to(&self, node: NodeId) -> queue::Sender {
        let mut nodes = self.nodes.lock();
        if let Some(queue) = nodes.get(&node).filter(|queue| !queue.is_closed()) {
            return queue.clone();
        }
        let ((queue, mut queued), services) = (queue::channel(), self.services.clone());
        tokio::spawn(async move {
            let ended = write_node(&services, node, &mut queued).await;
            tracing::debug!(%node, ?ended, "guests' packets do not reach this node");
            tokio::time::sleep(RETRY_AFTER).await;
        });
        nodes.insert(node, queue.clone());
        queue
    }
}

/// Waits until the VM has another revision than `sent`. A guest that is being stopped for new settings keeps its old rules.
async fn next_egress(
    metadata: &mut watch::Receiver<Arc<Metadata>>,
    (vm, epoch): (VmId, VmEpoch),
    sent: Option<u64>,
) -> Option<Egress> {
    let egress = |metadata: &Metadata| {
        let vm = metadata.vms.get(&vm).filter(|vm| vm.epoch == epoch && vm.phase != VmPhase::Stopping)?;
        let options = vm.spec.options.as_ref().filter(|_| Some(vm.revision()) != sent)?;
        Some(Egress { revision: vm.revision(), rules: options.network.egress.clone() })
    };
    let changed = metadata.wait_for(|metadata| egress(metadata).is_some()).await.ok()?;
    egress(&changed)
}

async fn write_node(services: &Services, node: NodeId, queued: &mut queue::Receiver) -> io::Result<()> {
    let mut stream = services.open(node, SERVICE).await?;
    loop {
        tokio::select! {
            batch = protocol::next_batch(queued) => match batch {
                Some(batch) => stream.write_all(&batch).await?,
                None => return Ok(()),
            },
            // Nothing comes back but the end.
            ended = stream.read_u8() => return ended.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_packet_passes_from_or_to_a_stale_epoch() {
        // VMs 1 and 2 are on the nodes of their numbers, under epoch 5.
        let assignment = |vm: VmId| (vm.0 < 3).then_some(Assignment { node: NodeId(vm.0), epoch: VmEpoch(5) });
        let passes = |from: [u64; 3], to: [u64; 3]| {
            let payload = Payload { protocol: 17, bytes: Vec::new() };
            let packet = Routed { from: (VmId(from[0]), VmEpoch(from[1])), to: (VmId(to[0]), VmEpoch(to[1])), payload };
            packet.is_current(NodeId(from[2]), NodeId(to[2]), assignment)
        };
        assert!(passes([1, 5, 1], [2, 5, 2]));
        for wrong in [[1, 4, 1], [1, 6, 1], [1, 5, 2], [3, 5, 3]] {
            assert!(!passes(wrong, [2, 5, 2]) && !passes([2, 5, 2], wrong), "{wrong:?}");
        }
    }
}
