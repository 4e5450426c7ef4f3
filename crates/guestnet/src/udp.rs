//! UDP and ping that the guest begins. Each flow has a connected socket, so only its destination can answer.

use std::io;

use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto};
use smoltcp::wire::{Icmpv4DstUnreachable, UDP_HEADER_LEN};
use tokio::net::UdpSocket;

use crate::limits::DATAGRAM_IDLE;
use crate::packet::{Flow, PAYLOAD_BYTES_MAX, Packet, Transport};
use crate::queue::Receiver;
use crate::shared::{Shared, check_source};
use crate::tunnels;

/// Runs a flow until it falls silent or fails. `first` is the head of its first packet, which an error quotes.
pub(crate) async fn outbound(shared: &Shared, flow: Flow, first: Packet, packets: Receiver) {
    match relay(shared, flow, packets).await.map_err(|error| error.kind()) {
        Ok(()) => {}
        Err(io::ErrorKind::ConnectionRefused | io::ErrorKind::PermissionDenied) => shared.send(first.refusal()).await,
        Err(_) => shared.send(Some(first.unreachable(Icmpv4DstUnreachable::HostUnreachable))).await,
    }
}

async fn relay(shared: &Shared, flow: Flow, mut packets: Receiver) -> io::Result<()> {
    if compute::addresses::is_internal(*flow.remote.ip()) {
        let stream = tunnels::connect(shared, flow).await?;
        return tunnels::relay_datagrams(shared, flow, packets, stream).await;
    }
    let ping = flow.transport == Transport::Ping;
    // A ping socket (icmp(7)) needs no privilege, but a group within net.ipv4.ping_group_range.
    let (protocol, header) = if ping { (ipproto::ICMP, 0) } else { (ipproto::UDP, UDP_HEADER_LEN) };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::INET, SocketType::DGRAM, flags, Some(protocol))?;
    let socket = UdpSocket::from_std(socket.into())?;
    socket.connect(flow.remote).await?;
    check_source(socket.local_addr()?)?;
    loop {
        tokio::select! {
            packet = packets.recv() => {
                let Some(packet) = packet else { return Ok(()) };
                socket.send(&packet.bytes[header..]).await?;
            }
            arrived = socket.peek_from(&mut []) => {
                arrived?;
                // The datagram stays with the kernel until there is room for it.
                let Ok(room) = shared.to_guest.reserve().await else { return Ok(()) };
                let mut data = Vec::with_capacity(PAYLOAD_BYTES_MAX);
                socket.try_recv_buf(&mut data)?;
                if let Some(packet) = if ping { Packet::echo_reply(flow, data) } else { Packet::udp(flow, &data) } {
                    room.send(shared.frames(&packet));
                }
            }
            () = tokio::time::sleep(DATAGRAM_IDLE) => return Ok(()),
        }
    }
}
