//! Addresses, and the IP datagrams between the guest and somebody else.

use std::net::{Ipv4Addr, SocketAddrV4};

pub(crate) use compute::addresses::{address_of, vm_at};
use minicbor::{Decode, Encode};
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    IPV4_HEADER_LEN, Icmpv4DstUnreachable, Icmpv4Packet, IpProtocol, Ipv4Packet, Ipv4Repr, TCP_HEADER_LEN, TcpPacket,
    UDP_HEADER_LEN, UdpPacket,
};

pub(crate) const GUEST: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 15);
pub(crate) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
pub(crate) const NETMASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);
pub(crate) const NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(GATEWAY, 53);
/// Docker's resolver, which configurations for Compose name. Guests route it to their gateway.
const DOCKERS_NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), 53);
pub(crate) const MTU: usize = 1_500;
pub(crate) const PAYLOAD_BYTES_MAX: usize = u16::MAX as usize - IPV4_HEADER_LEN;

const ECHO_REPLY: u8 = 0;
const UNREACHABLE: u8 = 3;
const ECHO_REQUEST: u8 = 8;
const ICMP_HEADER_LEN: usize = 8;
/// How much of a datagram's payload an ICMP error quotes (RFC 792).
const QUOTED_BYTES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum Transport {
    #[n(0)]
    Tcp,
    #[n(1)]
    Udp,
    #[n(2)]
    Ping,
}

/// A connection, or datagrams that belong together. For ping, `guest_port` is the identifier and the other port is 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub(crate) struct Flow {
    #[n(0)]
    pub transport: Transport,
    #[n(1)]
    pub remote: SocketAddrV4,
    #[n(2)]
    pub guest_port: u16,
}

impl Flow {
    pub fn is_to_name_server(&self) -> bool {
        [NAME_SERVER, DOCKERS_NAME_SERVER].contains(&self.remote)
    }
}

/// A whole datagram, in either direction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Packet {
    pub remote: Ipv4Addr,
    pub protocol: IpProtocol,
    /// What follows the IP header.
    pub bytes: Vec<u8>,
}

impl Packet {
    /// The flow of a packet from the guest; for an ICMP error, the flow that it is about. None if the packet is malformed
    /// or of a kind that is not carried.
    pub fn outbound_flow(&self) -> Option<Flow> {
        let bytes = &self.bytes[..];
        let (transport, guest_port, port) = match self.protocol {
            IpProtocol::Tcp => {
                let tcp = TcpPacket::new_checked(bytes).ok()?;
                (Transport::Tcp, tcp.src_port(), tcp.dst_port())
            }
            IpProtocol::Udp => {
                let udp = UdpPacket::new_checked(bytes).ok().filter(|udp| usize::from(udp.len()) == bytes.len())?;
                (Transport::Udp, udp.src_port(), udp.dst_port())
            }
            IpProtocol::Icmp if self.is_error() => {
                let (ip, ports) = bytes.get(ICMP_HEADER_LEN..)?.split_at_checked(IPV4_HEADER_LEN)?;
                let (ip, ports) = (Ipv4Packet::new_unchecked(ip), UdpPacket::new_unchecked(ports.get(..QUOTED_BYTES)?));
                let transport = match (usize::from(ip.header_len()), ip.next_header()) {
                    (IPV4_HEADER_LEN, IpProtocol::Tcp) => Transport::Tcp,
                    (IPV4_HEADER_LEN, IpProtocol::Udp) => Transport::Udp,
                    _ => return None,
                };
                (transport, ports.dst_port(), ports.src_port())
            }
            IpProtocol::Icmp if matches!(bytes.first(), Some(&(ECHO_REQUEST | ECHO_REPLY))) => {
                (Transport::Ping, Icmpv4Packet::new_checked(bytes).ok()?.echo_ident(), 0)
            }
            _ => return None,
        };
        Some(Flow { transport, remote: SocketAddrV4::new(self.remote, port), guest_port })
    }

    /// The same for a packet to the guest.
    pub fn inbound_flow(&self) -> Option<Flow> {
        let flow = self.outbound_flow().filter(|_| self.bytes.len() <= PAYLOAD_BYTES_MAX)?;
        Some(match flow.transport {
            Transport::Ping => flow,
            _ => {
                Flow { remote: SocketAddrV4::new(self.remote, flow.guest_port), guest_port: flow.remote.port(), ..flow }
            }
        })
    }

    pub fn is_error(&self) -> bool {
        self.protocol == IpProtocol::Icmp && self.bytes.first() == Some(&UNREACHABLE)
    }

    /// Whether it cannot be an answer: a SYN or an echo request.
    pub fn is_opening(&self) -> bool {
        match self.protocol {
            IpProtocol::Tcp => TcpPacket::new_checked(&self.bytes).is_ok_and(|tcp| tcp.syn() && !tcp.ack()),
            IpProtocol::Icmp => self.bytes.first() == Some(&ECHO_REQUEST),
            _ => false,
        }
    }

    /// Makes a packet that has a flow valid for the way from `remote` to the guest: its checksum, and the addresses that
    /// an ICMP error quotes.
    pub fn addressed_to_guest(mut self) -> Packet {
        if self.is_error() {
            let mut quoted = Ipv4Packet::new_unchecked(&mut self.bytes[ICMP_HEADER_LEN..]);
            quoted.set_src_addr(GUEST);
            quoted.set_dst_addr(self.remote);
            quoted.fill_checksum();
        }
        let (from, to, bytes) = (self.remote.into(), GUEST.into(), &mut self.bytes[..]);
        match self.protocol {
            IpProtocol::Tcp => TcpPacket::new_unchecked(bytes).fill_checksum(&from, &to),
            IpProtocol::Udp => UdpPacket::new_unchecked(bytes).fill_checksum(&from, &to),
            _ => Icmpv4Packet::new_unchecked(bytes).fill_checksum(),
        }
        self
    }

    /// For the guest. None if IPv4 cannot carry so much.
    pub fn udp(flow: Flow, data: &[u8]) -> Option<Packet> {
        let bytes = udp_datagram(flow.remote.port(), flow.guest_port, data)?;
        Some(Packet { remote: *flow.remote.ip(), protocol: IpProtocol::Udp, bytes }.addressed_to_guest())
    }

    /// For the guest, with the sequence number and data of the ICMP message `echo`.
    pub fn echo_reply(flow: Flow, mut echo: Vec<u8>) -> Option<Packet> {
        Icmpv4Packet::new_checked(&mut echo).ok()?.set_echo_ident(flow.guest_port);
        echo[0] = ECHO_REPLY;
        Some(Packet { remote: *flow.remote.ip(), protocol: IpProtocol::Icmp, bytes: echo }.addressed_to_guest())
    }

    /// Tells the guest that this packet of its own did not arrive.
    pub fn unreachable(&self, reason: Icmpv4DstUnreachable) -> Packet {
        let quoted = ip_packet(GUEST, self.remote, self.protocol, &self.bytes[..self.bytes.len().min(QUOTED_BYTES)]);
        let bytes = [&[UNREACHABLE, reason.into(), 0, 0, 0, 0, 0, 0], &quoted[..]].concat();
        Packet { remote: self.remote, protocol: IpProtocol::Icmp, bytes }.addressed_to_guest()
    }

    /// What makes the guest's program fail at once. Errors and resets are never answered.
    pub fn refusal(&self) -> Option<Packet> {
        match self.protocol {
            IpProtocol::Tcp => self.reset(),
            IpProtocol::Udp => Some(self.unreachable(Icmpv4DstUnreachable::PortUnreachable)),
            _ => self.is_opening().then(|| self.unreachable(Icmpv4DstUnreachable::CommProhibited)),
        }
    }

    /// RFC 9293, section 3.10.7.1.
    fn reset(&self) -> Option<Packet> {
        let segment = TcpPacket::new_checked(&self.bytes).ok().filter(|segment| !segment.rst())?;
        let mut reset = TcpPacket::new_unchecked(vec![0; TCP_HEADER_LEN]);
        reset.set_src_port(segment.dst_port());
        reset.set_dst_port(segment.src_port());
        reset.set_header_len(TCP_HEADER_LEN as u8);
        reset.set_rst(true);
        if segment.ack() {
            reset.set_seq_number(segment.ack_number());
        } else {
            reset.set_ack(true);
            reset.set_ack_number(segment.seq_number() + segment.segment_len());
        }
        Some(Packet { bytes: reset.into_inner(), ..*self }.addressed_to_guest())
    }
}

/// Without a checksum.
pub(crate) fn udp_datagram(from: u16, to: u16, data: &[u8]) -> Option<Vec<u8>> {
    let length = Some(UDP_HEADER_LEN + data.len()).filter(|length| *length <= PAYLOAD_BYTES_MAX)?;
    Some([[from, to, length as u16, 0].map(u16::to_be_bytes).as_flattened(), data].concat())
}

pub(crate) fn ip_packet(from: Ipv4Addr, to: Ipv4Addr, protocol: IpProtocol, payload: &[u8]) -> Vec<u8> {
    let header =
        Ipv4Repr { src_addr: from, dst_addr: to, next_header: protocol, payload_len: payload.len(), hop_limit: 64 };
    let mut packet = Ipv4Packet::new_unchecked([&[0; IPV4_HEADER_LEN], payload].concat());
    header.emit(&mut packet, &ChecksumCapabilities::default());
    packet.into_inner()
}
