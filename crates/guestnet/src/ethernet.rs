//! The guest's link: frames, ARP and fragments. On QEMU's socket, each frame follows its length, a big-endian `u32`.

use std::net::Ipv4Addr;
use std::time::Duration;

use smoltcp::storage::Assembler;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, ETHERNET_HEADER_LEN, EthernetAddress, EthernetFrame, EthernetProtocol,
    IPV4_HEADER_LEN, IpProtocol, Ipv4Packet,
};

use crate::dhcp;
use crate::expiring::Expiring;
use crate::limits::{REASSEMBLE_WITHIN, REASSEMBLIES_MAX};
use crate::packet::{Flow, GUEST, MTU, PAYLOAD_BYTES_MAX, Packet, ip_packet};

/// The hardware address that every guest must be given.
pub const GUEST_MAC: &str = "52:54:00:12:34:56";
const GUEST_HARDWARE: [u8; 6] = [0x52, 0x54, 0x00, 0x12, 0x34, 0x56];
const GATEWAY_HARDWARE: [u8; 6] = [0x52, 0x55, 10, 0, 2, 2];
const FRAGMENT_BYTES: usize = MTU - IPV4_HEADER_LEN;

/// What a frame of the guest amounts to.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Received {
    /// A frame to send back.
    Answer(Vec<u8>),
    Packet(Flow, Packet),
}

struct Reassembly {
    bytes: Vec<u8>,
    arrived: Assembler,
    length: Option<usize>,
}

pub(crate) struct Ethernet {
    reassemblies: Expiring<(Ipv4Addr, u8, u16), Reassembly>,
}

impl Ethernet {
    pub fn new() -> Ethernet {
        Ethernet { reassemblies: Expiring::new(REASSEMBLIES_MAX) }
    }

    pub fn on_frame(&mut self, now: Duration, frame: &[u8]) -> Option<Received> {
        let frame = EthernetFrame::new_checked(frame).ok()?;
        let ip = match frame.ethertype() {
            EthernetProtocol::Arp => return answer_arp(frame.payload()).map(Received::Answer),
            EthernetProtocol::Ipv4 => Ipv4Packet::new_checked(frame.payload()).ok()?,
            _ => return None,
        };
        if ip.version() != 4 || usize::from(ip.header_len()) < IPV4_HEADER_LEN {
            return None;
        }
        let packet = Packet { remote: ip.dst_addr(), protocol: ip.next_header(), bytes: self.reassemble(now, &ip)? };
        let flow = packet.outbound_flow()?;
        if packet.protocol == IpProtocol::Udp && dhcp::is_server(flow.remote) {
            return dhcp::answer(&packet.bytes).map(|answer| Received::Answer(framed(EthernetProtocol::Ipv4, &answer)));
        }
        let unicast = !packet.remote.is_multicast() && !packet.remote.is_broadcast();
        (ip.src_addr() == GUEST && unicast).then_some(Received::Packet(flow, packet))
    }

    /// The policy sees whole datagrams only, so overlapping fragments cannot change a port behind its back.
    pub fn reassemble(&mut self, now: Duration, ip: &Ipv4Packet<&[u8]>) -> Option<Vec<u8>> {
        let (start, part) = (usize::from(ip.frag_offset()), ip.payload());
        if start == 0 && !ip.more_frags() {
            return Some(part.to_vec());
        }
        let key = (ip.dst_addr(), ip.next_header().into(), ip.ident());
        let empty = Reassembly { bytes: Vec::new(), arrived: Assembler::new(), length: None };
        let mut whole = self.reassemblies.remove(&key, now).unwrap_or(empty);
        let end = Some(start + part.len()).filter(|end| *end <= PAYLOAD_BYTES_MAX)?;
        whole.arrived.add(start, part.len()).ok()?;
        whole.bytes.resize(end.max(whole.bytes.len()), 0);
        whole.bytes[start..end].copy_from_slice(part);
        if !ip.more_frags() {
            whole.length = Some(end);
        }
        if whole.length == Some(whole.bytes.len()) && whole.arrived.peek_front() == whole.bytes.len() {
            return Some(whole.bytes);
        }
        self.reassemblies.insert(key, whole, now + REASSEMBLE_WITHIN);
        None
    }
}

/// The gateway answers for the whole subnet, so that real hosts with such addresses can be reached.
fn answer_arp(request: &[u8]) -> Option<Vec<u8>> {
    let ArpRepr::EthernetIpv4 {
        operation: ArpOperation::Request,
        source_hardware_addr,
        source_protocol_addr: GUEST,
        target_protocol_addr,
        ..
    } = ArpRepr::parse(&ArpPacket::new_checked(request).ok()?).ok()?
    else {
        return None;
    };
    let reply = ArpRepr::EthernetIpv4 {
        operation: ArpOperation::Reply,
        source_hardware_addr: EthernetAddress(GATEWAY_HARDWARE),
        source_protocol_addr: Some(target_protocol_addr).filter(|target| *target != GUEST)?,
        target_hardware_addr: source_hardware_addr,
        target_protocol_addr: GUEST,
    };
    let mut packet = ArpPacket::new_unchecked(vec![0; reply.buffer_len()]);
    reply.emit(&mut packet);
    Some(framed(EthernetProtocol::Arp, &packet.into_inner()))
}

/// A frame for the guest, with its length.
pub(crate) fn framed(protocol: EthernetProtocol, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    append_frame(&mut frame, protocol, payload.len()).copy_from_slice(payload);
    frame
}

/// Appends such a frame, and returns the place of its payload.
pub(crate) fn append_frame(frames: &mut Vec<u8>, protocol: EthernetProtocol, payload_bytes: usize) -> &mut [u8] {
    let length = ((ETHERNET_HEADER_LEN + payload_bytes) as u32).to_be_bytes();
    frames.reserve(length.len() + ETHERNET_HEADER_LEN + payload_bytes);
    for field in [&length[..], &GUEST_HARDWARE, &GATEWAY_HARDWARE, &u16::from(protocol).to_be_bytes()] {
        frames.extend_from_slice(field);
    }
    let start = frames.len();
    frames.resize(start + payload_bytes, 0);
    &mut frames[start..]
}

/// The frames of one datagram, in fragments if need be.
pub(crate) fn frames(from: Ipv4Addr, to: Ipv4Addr, protocol: IpProtocol, payload: &[u8], ident: u16) -> Vec<u8> {
    let mut frames = Vec::new();
    for (index, part) in payload.chunks(FRAGMENT_BYTES).enumerate() {
        let start = index * FRAGMENT_BYTES;
        let mut ip = Ipv4Packet::new_unchecked(ip_packet(from, to, protocol, part));
        ip.set_ident(ident);
        ip.set_dont_frag(false);
        ip.set_more_frags(start + part.len() < payload.len());
        ip.set_frag_offset(start as u16);
        ip.fill_checksum();
        append_frame(&mut frames, EthernetProtocol::Ipv4, ip.total_len().into()).copy_from_slice(&ip.into_inner());
    }
    frames
}

/// Takes the first frame off `stream`, if it is complete.
pub(crate) fn next_frame<'a>(stream: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = stream.split_first_chunk()?;
    let (frame, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *stream = rest;
    Some(frame)
}
