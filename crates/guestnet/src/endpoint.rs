//! Our end of one TCP connection with the guest: segments in, frames out. Pure.
//!
//! Each has a smoltcp interface of its own, because an interface visits all its sockets for every packet.

use std::net::SocketAddrV4;
use std::time::Duration;

use smoltcp::iface::{Config, Interface, SocketHandle, SocketSet};
use smoltcp::phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::socket::tcp::{Socket, SocketBuffer, State};
use smoltcp::time::Instant;
use smoltcp::wire::{EthernetProtocol, HardwareAddress, IpCidr, IpProtocol};

use crate::ethernet::append_frame;
use crate::packet::{MTU, ip_packet};

/// The bytes that a connection buffers in each direction.
pub(crate) struct Buffers {
    pub received: usize,
    pub sent: usize,
}

impl From<usize> for Buffers {
    fn from(bytes: usize) -> Buffers {
        Buffers { received: bytes, sent: bytes }
    }
}

pub(crate) struct Endpoint {
    local: SocketAddrV4,
    peer: SocketAddrV4,
    interface: Interface,
    sockets: SocketSet<'static>,
    socket: SocketHandle,
    wire: Wire,
    /// Both sides have closed. smoltcp is left alone from then on: it would discard unread data after TIME-WAIT.
    finished: bool,
}

impl Endpoint {
    /// Answers `syn`, or without one connects to `peer`. Both addresses must be unicast. None if there is no connection,
    /// as for port 0 or a damaged SYN.
    pub fn open(
        now: Duration,
        local: SocketAddrV4,
        peer: SocketAddrV4,
        syn: Option<&[u8]>,
        buffers: impl Into<Buffers>,
        seed: u64,
    ) -> Option<Endpoint> {
        let Buffers { received, sent } = buffers.into();
        let mut wire = Wire { received: None, frames: Vec::new(), bytes_max: sent + sent / 8 };
        let mut config = Config::new(HardwareAddress::Ip);
        config.random_seed = seed;
        let mut interface = Interface::new(config, &mut wire, instant(now));
        interface.update_ip_addrs(|addresses| addresses.extend([IpCidr::new((*local.ip()).into(), 0)]));
        let buffer = |bytes| SocketBuffer::new(vec![0; bytes]);
        let mut socket = Socket::new(buffer(received), buffer(sent));
        match syn {
            Some(_) => socket.listen(local).ok()?,
            None => socket.connect(interface.context(), peer, local).ok()?,
        }
        // The real ends of the connection have made these choices already.
        socket.set_nagle_enabled(false);
        socket.set_ack_delay(None);
        let mut sockets = SocketSet::new(Vec::with_capacity(1));
        let socket = sockets.add(socket);
        let mut endpoint = Endpoint { local, peer, interface, sockets, socket, wire, finished: false };
        if let Some(syn) = syn {
            endpoint.on_segment(now, syn);
        }
        endpoint.socket().is_active().then_some(endpoint)
    }

    pub fn socket(&mut self) -> &mut Socket<'static> {
        self.sockets.get_mut(self.socket)
    }

    pub fn on_segment(&mut self, now: Duration, segment: &[u8]) {
        self.wire.received = Some(ip_packet(*self.peer.ip(), *self.local.ip(), IpProtocol::Tcp, segment));
        self.interface.poll_ingress_single(instant(now), &mut self.wire, &mut self.sockets);
    }

    /// The frames to send now, and after how long to call again if nothing else happens.
    pub fn transmit(&mut self, now: Duration) -> (Vec<u8>, Option<Duration>) {
        if !self.finished {
            self.interface.poll(instant(now), &mut self.wire, &mut self.sockets);
            self.finished = self.socket().state() == State::TimeWait;
        }
        let delay = self.interface.poll_delay(instant(now), &self.sockets).filter(|_| !self.finished);
        (std::mem::take(&mut self.wire.frames), delay.map(Duration::from))
    }
}

fn instant(now: Duration) -> Instant {
    Instant::from_micros(now.as_micros() as i64)
}

struct Wire {
    received: Option<Vec<u8>>,
    frames: Vec<u8>,
    /// A full buffer with its headers. Tiny segments would otherwise multiply what is buffered.
    bytes_max: usize,
}

struct Incoming(Vec<u8>);
struct Outgoing<'a>(&'a mut Vec<u8>);

impl Device for Wire {
    type RxToken<'a> = Incoming;
    type TxToken<'a> = Outgoing<'a>;

    fn receive(&mut self, _: Instant) -> Option<(Incoming, Outgoing<'_>)> {
        Some((Incoming(self.received.take()?), Outgoing(&mut self.frames)))
    }

    fn transmit(&mut self, _: Instant) -> Option<Outgoing<'_>> {
        (self.frames.len() < self.bytes_max).then_some(Outgoing(&mut self.frames))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ip;
        capabilities.max_transmission_unit = MTU;
        capabilities
    }
}

impl RxToken for Incoming {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(&self.0)
    }
}

impl TxToken for Outgoing<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, write: F) -> R {
        write(append_frame(self.0, EthernetProtocol::Ipv4, length))
    }
}
