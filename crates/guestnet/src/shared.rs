//! What the tasks of one network have in common.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::time::Instant;

use crate::direct::DirectConnections;
use crate::ethernet;
use crate::guest_link::Presence;
use crate::limits::{LARGE_CONNECTIONS_MAX, WIDE_CONNECTIONS_MAX};
use crate::packet::{GUEST, Packet};
use crate::policy::Policy;
use crate::relays::Relays;
use crate::tunnels::Tunnels;
use crate::uplink::Uplink;

pub(crate) struct Shared {
    /// Frames with their lengths. Senders wait while the guest does not read.
    pub to_guest: mpsc::Sender<Vec<u8>>,
    pub uplink: Uplink,
    pub tunnels: Tunnels,
    pub direct: DirectConnections,
    pub relays: Relays,
    pub presence: watch::Sender<Presence>,
    pub name_servers: Option<Vec<SocketAddr>>,
    pub large_buffers: Semaphore,
    pub wide_buffers: Semaphore,
    pub policy_changed: Notify,
    pub policy: Mutex<Policy>,
    next_ident: AtomicU16,
    started: Instant,
}

impl Shared {
    pub fn new(
        to_guest: mpsc::Sender<Vec<u8>>,
        uplink: Uplink,
        policy: Policy,
        tunnels: Tunnels,
        name_servers: Option<Vec<SocketAddr>>,
    ) -> Shared {
        Shared {
            to_guest,
            uplink,
            name_servers,
            tunnels,
            direct: DirectConnections::default(),
            relays: Relays::default(),
            presence: watch::Sender::default(),
            large_buffers: Semaphore::new(LARGE_CONNECTIONS_MAX),
            wide_buffers: Semaphore::new(WIDE_CONNECTIONS_MAX),
            policy_changed: Notify::new(),
            policy: Mutex::new(policy),
            next_ident: AtomicU16::new(0),
            started: Instant::now(),
        }
    }

    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn presence(&self) -> Presence {
        *self.presence.borrow()
    }

    /// Whether another network may have taken over the guest's state.
    pub fn is_guest_away(&self) -> bool {
        matches!(self.presence(), Presence::Halted | Presence::Gone)
    }

    pub fn frames(&self, packet: &Packet) -> Vec<u8> {
        let ident = self.next_ident.fetch_add(1, Ordering::Relaxed);
        ethernet::frames(packet.remote, GUEST, packet.protocol, &packet.bytes, ident)
    }

    /// Sends to the guest.
    pub async fn send(&self, packet: Option<Packet>) {
        if let Some(packet) = packet {
            self.send_frames(self.frames(&packet)).await;
        }
    }

    pub async fn send_frames(&self, frames: Vec<u8>) {
        if !frames.is_empty() {
            // It fails only when the network is ending.
            let _ = self.to_guest.send(frames).await;
        }
    }
}

pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Whether this host has `address` right now. In doubt it has.
pub(crate) fn is_local(address: Ipv4Addr) -> bool {
    !std::net::UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Services trust callers from loopback, and a route can give any connection such a source.
pub(crate) fn check_source(source: SocketAddr) -> io::Result<()> {
    if source.ip().is_loopback() { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(()) }
}
