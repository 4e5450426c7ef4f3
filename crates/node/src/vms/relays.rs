//! Joins the relay that a guest has left on this host with that guest's network, wherever the guest runs by now.
//!
//! A relay lasts as long as its connections. It ends earlier with its guest, with this daemon, or a while after this node has begun
//! to hand over its work.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::{NodeId, StartId};
use guestnet::limits::{BATCH_BYTES, GUEST_QUEUE};
use guestnet::protocol::{self, FromRelay, ToRelay, Tunnel};
use metadata::Metadata;
use metadata::cluster_settings::RELAY_GRACE;
use ports::CountRelays;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use vmm::Relay;
use workers::{Services, Stream};

use super::host::VmHost;
use crate::handle::NodeHandle;
use crate::tunnels::splice;

/// A stream begins with the id of the move and its guest. The answer is one byte, once the guest's network listens.
const SERVICE: &str = "network.relay";
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long the last frames of a relay may take to reach the guest.
const FLUSHED_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct Relays {
    handle: NodeHandle,
    services: Services,
    count: Arc<AtomicU64>,
}

impl Relays {
    pub fn serve(host: &VmHost<'_>) -> Arc<Relays> {
        let vms = host.config.data_dir.join("vms");
        host.services.serve(SERVICE, move |_, stream| accept(vms.clone(), stream));
        let count = Arc::<AtomicU64>::default();
        let counted = count.clone();
        let vmm = host.vmm.clone();
        host.services.answer(move |CountRelays {}| {
            std::future::ready(Ok(vmm.departing_guests() as u64 + counted.load(Ordering::Relaxed)))
        });
        Arc::new(Relays { handle: host.handle.clone(), services: host.services.clone(), count })
    }

    pub async fn keep(self: Arc<Self>, Relay { id, guest, link }: Relay) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let (reader, mut writer) = link.into_split();
        let (to_guest, mut for_guest) = mpsc::channel(GUEST_QUEUE);
        let (to_relay, mut for_relay): (mpsc::Sender<ToRelay>, _) = mpsc::channel(GUEST_QUEUE);
        let read = async move {
            let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
            while let Ok(message) = protocol::read::<FromRelay>(&mut reader).await
                && to_guest.send(message).await.is_ok()
            {}
            drop(to_guest);
            sleep(FLUSHED_WITHIN).await;
        };
        let write = async {
            while let Some(order) = for_relay.recv().await {
                // A relay that has ended may still have frames for its guest.
                let _ = writer.write_all(&protocol::encode(&order)).await;
            }
        };
        let end_in_time = async {
            self.until_grace_is_over().await;
            let _ = timeout(FLUSHED_WITHIN, to_relay.send(ToRelay::End)).await;
            sleep(FLUSHED_WITHIN).await;
        };
        tokio::select! {
            () = read => {}
            () = write => {}
            () = end_in_time => {}
            () = self.follow(id, guest, &mut for_guest, &to_relay) => {}
        }
        self.count.fetch_sub(1, Ordering::Relaxed);
    }

    async fn until_grace_is_over(&self) {
        let me = self.handle.me();
        let hands_over = |tables: &Metadata| tables.nodes.get(&me).is_none_or(|node| node.lifecycle.hands_over());
        loop {
            self.until(hands_over).await;
            let grace = Duration::from_millis(self.handle.metadata().cluster_number(&RELAY_GRACE));
            if timeout(grace, self.until(|tables| !hands_over(tables))).await.is_err() {
                return;
            }
        }
    }

    async fn until(&self, condition: impl Fn(&Metadata) -> bool) {
        // It fails only when the node is stopping.
        if self.handle.metadata.clone().wait_for(|tables| condition(tables)).await.is_err() {
            std::future::pending().await
        }
    }

    /// Runs until the relay or its guest has ended.
    async fn follow(
        &self,
        id: u64,
        guest: StartId,
        for_guest: &mut mpsc::Receiver<FromRelay>,
        to_relay: &mpsc::Sender<ToRelay>,
    ) {
        let host = |tables: &Metadata| tables.vm_of_guest(guest).ok()?.reporting_node();
        while let Some(node) = host(&self.handle.metadata()) {
            tokio::select! {
                () = self.until(|tables| host(tables) != Some(node)) => {}
                outcome = self.carry(node, (id, guest), for_guest, to_relay) => match outcome {
                    Ok(()) => return,
                    Err(_) => sleep(RETRY_AFTER).await,
                },
            }
        }
    }

    /// Succeeds when the guest's network has all that the relay had to say.
    async fn carry(
        &self,
        node: NodeId,
        relay: (u64, StartId),
        for_guest: &mut mpsc::Receiver<FromRelay>,
        to_relay: &mpsc::Sender<ToRelay>,
    ) -> io::Result<()> {
        let mut stream = self.services.open(node, SERVICE).await?;
        stream.write_all(&protocol::encode(&relay)).await?;
        stream.read_u8().await?;
        let (reader, mut writer) = tokio::io::split(stream);
        let send = async {
            while let Some(message) = for_guest.recv().await {
                writer.write_all(&protocol::encode(&message)).await?;
            }
            writer.shutdown().await
        };
        let receive = async {
            let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
            while let Ok(order) = protocol::read(&mut reader).await
                && to_relay.send(order).await.is_ok()
            {}
        };
        // The other side hangs up once it has read the end.
        tokio::select! {
            Err(error) = send => return Err(error),
            () = receive => {}
        }
        // The relay closes its link right after its last message.
        match timeout(RETRY_AFTER, std::future::poll_fn(|context| for_guest.poll_recv(context))).await {
            Ok(None) => Ok(()),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

async fn accept(vms: PathBuf, mut stream: Stream) -> io::Result<()> {
    let (id, guest): (u64, StartId) = protocol::read(&mut stream).await?;
    let mut tunnel = protocol::open_tunnel(&vms.join(guest.vm.to_string()), Tunnel::Relay(id)).await?;
    stream.write_u8(0).await?;
    splice(&mut stream, &mut tunnel).await
}
