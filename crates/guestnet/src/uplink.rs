//! The connection with the daemon, which comes and goes.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use base::VmEpoch;
use compute::addresses::app_address;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::unix::ReadHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{broadcast, watch};

use crate::limits::{BATCH_BYTES, QUERIES_MAX};
use crate::packet::{Packet, address_of};
use crate::protocol::{self, Egress, ToDaemon, ToShim};
use crate::queue::{self, Budget};
use crate::shared::Shared;

const RETRY_AFTER: Duration = Duration::from_millis(500);

pub(crate) struct Uplink {
    queue: queue::Sender,
    budget: Budget,
    attached: watch::Sender<bool>,
    found: broadcast::Sender<(String, Option<Ipv4Addr>)>,
}

impl Uplink {
    pub fn new(queue: queue::Sender) -> Uplink {
        Uplink {
            queue,
            budget: Budget::default(),
            attached: watch::Sender::new(false),
            found: broadcast::Sender::new(QUERIES_MAX),
        }
    }

    /// The message is lost if the daemon is down or does not keep up.
    pub fn send(&self, message: &ToDaemon) {
        self.budget.send_or_drop(&self.queue, protocol::encode(message));
    }

    pub async fn until_attached(&self) {
        // The sender is alive, so this cannot fail.
        let _ = self.attached.subscribe().wait_for(|attached| *attached).await;
    }

    /// Asks until a daemon answers.
    pub async fn look_up(&self, name: &str) -> Option<Ipv4Addr> {
        let (mut answers, mut ask) = (self.found.subscribe(), tokio::time::interval(RETRY_AFTER));
        loop {
            tokio::select! {
                _ = ask.tick() => self.send(&ToDaemon::Lookup(name.to_owned())),
                Ok((found, address)) = answers.recv() => if found == name {
                    return address;
                },
            }
        }
    }
}

/// Serves one daemon after the other.
pub(crate) async fn serve(shared: Arc<Shared>, listener: UnixListener, epoch: VmEpoch, mut queue: queue::Receiver) {
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    shared.uplink.attached.send_replace(true);
                    let ended = converse(&shared, stream, epoch, &mut queue).await;
                    tracing::debug!(?ended, "the daemon has left the guest's network");
                    shared.policy.lock().on_daemon_lost();
                    shared.uplink.attached.send_replace(false);
                    shared.tunnels.on_daemon_lost();
                }
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            },
            Some(_lost) = queue.recv() => {}
        }
    }
}

async fn converse(
    shared: &Shared,
    mut stream: UnixStream,
    epoch: VmEpoch,
    queue: &mut queue::Receiver,
) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    let write = async {
        writer.write_all(&protocol::encode(&ToDaemon::Hello(epoch))).await?;
        while let Some(batch) = protocol::next_batch(queue).await {
            writer.write_all(&batch).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = write => ended,
        ended = read(shared, reader) => ended,
    }
}

async fn read(shared: &Shared, reader: ReadHalf<'_>) -> io::Result<()> {
    let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
    loop {
        match protocol::read(&mut reader).await? {
            ToShim::Guard(guard) => {
                shared.policy.lock().on_guard(guard);
                shared.policy_changed.notify_one();
            }
            ToShim::Egress(Egress { revision, rules }) => {
                // A rule that this shim cannot read allows nothing.
                let rules = rules.map(|rules| rules.iter().filter_map(|rule| rule.parse().ok()).collect());
                shared.policy.lock().on_egress(revision, rules);
                shared.policy_changed.notify_one();
                shared.uplink.send(&ToDaemon::EgressApplied(revision));
            }
            ToShim::Refused(id) => shared.tunnels.on_refused(id),
            ToShim::Found(name, vm, app) => {
                let address = app.and_then(app_address).or(vm.and_then(address_of));
                drop(shared.uplink.found.send((name, address)));
            }
            ToShim::Packet(from, payload) => {
                let Some(remote) = address_of(from) else { continue };
                let packet = Packet { remote, protocol: payload.protocol.into(), bytes: payload.bytes };
                let Some(flow) = packet.inbound_flow() else { continue };
                let Some(packet) = shared.direct.take(flow, packet) else { continue };
                shared.policy.lock().on_packet_from_vm(shared.now(), flow, packet.is_opening());
                shared.send(Some(packet.addressed_to_guest())).await;
            }
        }
    }
}
