//! What is counted, per peer and channel.

use base::NodeId;
use runtime::{Counter, Gauge, Histogram, LATENCY_BUCKETS_S, Registry};
use wire::Channel;

/// Dense around the interval, [`engine::limits::GOSSIP_INTERVAL`], and 50 ms above it.
const HEARTBEAT_GAP_BUCKETS_S: &[f64] =
    &[0.01, 0.05, 0.1, 0.12, 0.14, 0.15, 0.16, 0.17, 0.18, 0.19, 0.2, 0.25, 0.3, 0.5, 0.75, 1.0, 2.0, 5.0, 10.0];

/// Counters of one channel of one peer.
#[derive(Debug)]
pub struct ChannelMetrics {
    pub frames_out: Counter,
    pub bytes_out: Counter,
    pub frames_in: Counter,
    pub bytes_in: Counter,
    pub dropped: Counter,
    /// As of the last scrape.
    pub queued: Gauge,
    /// From a message's being queued to its frame's being written.
    pub delay: Histogram,
    /// Received, of kinds that this version does not know.
    pub not_understood: Counter,
}

/// Counters of one peer.
#[derive(Debug)]
pub struct PeerMetrics {
    control: ChannelMetrics,
    bulk: ChannelMetrics,
    pub connects: Counter,
    pub rtt_seconds: Gauge,
    pub connected: Gauge,
    /// From one node-level heartbeat (gossip) written to the control stream to the next.
    pub heartbeat_gap: Histogram,
    pub tcp_connections: Gauge,
    pub tcp_bytes_out: Counter,
    pub tcp_fallbacks: Counter,
}

/// Counters of the node.
#[derive(Debug)]
pub struct NodeMetrics {
    pub refused: Counter,
    pub violations: Counter,
    pub tcp_rejected: Counter,
    pub connect_seconds: Histogram,
    /// Messages for nodes that are no peers.
    pub unknown: Counter,
}

/// Makes all metrics of a transport known to a registry.
pub fn register_metrics(registry: &Registry) {
    PeerMetrics::new(registry, NodeId(2));
    NodeMetrics::new(registry);
}

impl ChannelMetrics {
    fn new(registry: &Registry, peer: &str, channel: &str) -> Self {
        let labels: &[(&str, &str)] = &[("peer", peer), ("channel", channel)];
        let counter = |name, help| registry.counter(name, help, labels);
        let gauge = |name, help| registry.gauge(name, help, labels);
        ChannelMetrics {
            frames_out: counter("muster_peer_frames_sent_total", "Frames sent to another node."),
            bytes_out: counter("muster_peer_bytes_sent_total", "Bytes sent to another node."),
            frames_in: counter("muster_peer_frames_received_total", "Frames received from another node."),
            bytes_in: counter("muster_peer_bytes_received_total", "Bytes received from another node."),
            dropped: counter(
                "muster_peer_messages_dropped_total",
                "Messages to another node that were dropped before they were sent.",
            ),
            queued: gauge("muster_peer_messages_queued", "Messages that wait to be sent to another node."),
            delay: registry.histogram(
                "muster_peer_send_delay_seconds",
                "Time that the oldest message of a frame waited before it was sent to another node.",
                labels,
                LATENCY_BUCKETS_S,
            ),
            not_understood: counter(
                "muster_peer_messages_not_understood_total",
                "Messages from a newer release that were ignored.",
            ),
        }
    }
}

impl PeerMetrics {
    pub fn new(registry: &Registry, node: NodeId) -> Self {
        let peer = node.to_string();
        let labels: &[(&str, &str)] = &[("peer", &peer)];
        let counter = |name, help| registry.counter(name, help, labels);
        let gauge = |name, help| registry.gauge(name, help, labels);
        PeerMetrics {
            control: ChannelMetrics::new(registry, &peer, "control"),
            bulk: ChannelMetrics::new(registry, &peer, "bulk"),
            connects: counter("muster_peer_connects_total", "Connections established with another node."),
            rtt_seconds: gauge("muster_peer_rtt_seconds", "Round-trip time to another node."),
            connected: gauge("muster_peer_connected", "1 while there is a connection to another node."),
            heartbeat_gap: registry.histogram(
                "muster_peer_heartbeat_gap_seconds",
                "Time between two heartbeats sent from this node to another.",
                labels,
                HEARTBEAT_GAP_BUCKETS_S,
            ),
            tcp_connections: gauge(
                "muster_peer_tcp_connections",
                "TCP connections that carry bulk data to another node: 4, or fewer while QUIC takes their place.",
            ),
            tcp_bytes_out: counter(
                "muster_peer_tcp_bytes_sent_total",
                "Bytes of bulk data sent to another node over TCP.",
            ),
            tcp_fallbacks: counter(
                "muster_peer_tcp_fallbacks_total",
                "TCP connections to another node that broke or went silent, so that QUIC took over.",
            ),
        }
    }

    pub fn channel(&self, channel: Channel) -> &ChannelMetrics {
        match channel {
            Channel::Control => &self.control,
            Channel::Bulk => &self.bulk,
        }
    }
}

impl NodeMetrics {
    pub fn new(registry: &Registry) -> Self {
        let counter = |name, help| registry.counter(name, help, &[]);
        NodeMetrics {
            refused: counter(
                "muster_peer_hellos_refused_total",
                "Connections that were refused because the other side is no member or does not fit.",
            ),
            violations: counter(
                "muster_peer_violations_total",
                "Connections that were closed because the other side sent invalid data.",
            ),
            tcp_rejected: counter(
                "muster_peer_tcp_rejected_total",
                "TCP connections to the peer port that were closed before they were accepted as a member's.",
            ),
            connect_seconds: registry.histogram(
                "muster_peer_connect_seconds",
                "Time to establish a connection with another node.",
                &[],
                LATENCY_BUCKETS_S,
            ),
            unknown: counter("muster_peer_messages_unknown_total", "Messages to nodes that are no members."),
        }
    }
}
