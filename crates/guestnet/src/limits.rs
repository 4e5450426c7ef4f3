//! What one guest's network may use. docs/reference/virtual-machines.md lists those that users meet.

use std::time::Duration;

/// TCP connections that the guest opened. More are refused. Those to other VMs do not count.
pub const OUTBOUND_CONNECTIONS_MAX: usize = 1_024;
/// TCP connections to its published ports. More wait in the listeners' backlogs.
pub const INBOUND_CONNECTIONS_MAX: usize = 1_024;
/// Connections that get [`LARGE_BUFFER_BYTES`] each way. The others get [`SMALL_BUFFER_BYTES`].
pub const LARGE_CONNECTIONS_MAX: usize = 128;
pub const LARGE_BUFFER_BYTES: usize = 65_535;
pub const SMALL_BUFFER_BYTES: usize = 8 << 10;
/// Connections that get [`WIDE_BUFFER_BYTES`] towards the guest. That takes a third less CPU time for each byte.
pub const WIDE_CONNECTIONS_MAX: usize = 16;
pub const WIDE_BUFFER_BYTES: usize = 256 << 10;
/// How long a TCP handshake may take, on either side.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(30);
/// Silence after which a connection is probed, so that one whose other end has vanished frees its place.
pub const KEEPALIVE_AFTER: Duration = Duration::from_secs(120);
/// Sockets for the guest's UDP and ping. The least recently used one makes room.
pub const DATAGRAM_SOCKETS_MAX: usize = 512;
/// Silence after which a UDP flow is forgotten: the minimum of RFC 4787, REQ-5.
pub const DATAGRAM_IDLE: Duration = Duration::from_secs(120);
/// Flows that others began and the guest may answer: of published UDP ports, and as many of other VMs.
pub const ANSWERED_FLOWS_MAX: usize = 16_384;
/// Addresses that are allowed because an allowed name had them.
pub const LEARNED_ADDRESSES_MAX: usize = 4_096;
/// How long at least: programs keep addresses for longer than their TTL.
pub const LEARNED_FOR: Duration = Duration::from_secs(3_600);
/// DNS queries in progress, and DNS connections.
pub const QUERIES_MAX: usize = 64;
/// Size of a DNS query, and of an answer over UDP.
pub const DNS_MESSAGE_BYTES_MAX: u16 = 1_232;
/// Datagrams of which only some fragments have arrived.
pub const REASSEMBLIES_MAX: usize = 16;
pub const REASSEMBLE_WITHIN: Duration = Duration::from_secs(15);
/// Connections that a guest keeps on its earlier hosts. Those of the oldest relays are given up first.
pub const RELAYED_FLOWS_MAX: usize = 8_192;
/// Bytes that one sender may have waiting in queues.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;
/// Packets in one queue, of all its senders.
pub const QUEUED_PACKETS_MAX: usize = 1 << 16;
/// Batches of frames, and arrivals at published ports, that wait for the guest.
pub const GUEST_QUEUE: usize = 32;
/// Bytes that are read or written at once, and the longest frame. QEMU's longest has 68 KiB.
pub const BATCH_BYTES: usize = 72 << 10;
/// A message between shim and daemon, or between daemons.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// A panic ends only its connection, but is logged. So many end the network, lest a guest fill the disk.
pub const PANICS_MAX: usize = 100;

/// Connections of the guest to Kafka and the API of its cluster. More are refused.
pub const CLUSTER_CONNECTIONS_MAX: usize = 256;
