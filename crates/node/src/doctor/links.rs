//! How a running node reaches the other members.

use std::time::Duration;

use futures::future::join_all;
use operations::is_loopback;
use ports::{Finding, Link};
use tokio::net::TcpStream;
use transport::{PeerStatus, Transport};

use crate::handle::NodeHandle;

const CONNECT_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn own_addresses(handle: &NodeHandle) -> Option<Finding> {
    let metadata = handle.metadata();
    let wire::NodeAddress { direct, kafka, api, .. } = &metadata.nodes.get(&handle.me())?.member.address;
    Some(Finding::ok("ports", format!("it serves nodes at {}, Kafka at {kafka}, the API at {api}", direct.join(", "))))
}

pub(super) async fn check(handle: &NodeHandle, transport: &Transport) -> Vec<Link> {
    let metadata = handle.metadata();
    let peers = transport.peers();
    // In a large cluster, only the nodes that are connected to most others, as voters are, try Kafka addresses.
    let tries_kafka = 2 * peers.len() >= metadata.nodes.len() || !metadata.is_large();
    let one = |peer: PeerStatus| {
        let address = metadata.nodes.get(&peer.node).map(|record| &record.member.address);
        // Another host's loopback address would lead to this one.
        let kafka = address.filter(|it| !is_loopback(&it.kafka) || it.direct.iter().any(|peer| is_loopback(peer)));
        let kafka = kafka.filter(|_| tries_kafka).map(|address| address.kafka.clone());
        async move {
            let blocked = peer.without_tcp.filter(|why| peer.connected_since.is_some() && why.is_blocked());
            let tcp_error = blocked.map(|why| why.to_string());
            let round_trip_us = match peer.connected_since {
                Some(_) => Ok(peer.rtt.unwrap_or_default().as_micros() as u64),
                None => Err(peer.last_error.unwrap_or_else(|| "there is no connection yet".to_owned())),
            };
            let kafka_error = if let Some(kafka) = kafka { connect_error(&kafka).await } else { None };
            let (has_stranger, calls_from) =
                (peer.has_stranger.then_some(true), peer.calls_from.map(|from| from.to_string()));
            Link { to: peer.node, round_trip_us, kafka_error, tcp_error, has_stranger, calls_from }
        }
    };
    // Such a refusal has passed all firewalls, and stands until the next dial although the peer has started since.
    let is_outdated =
        |peer: &PeerStatus| peer.was_dialled_early && (metadata.is_large() || handle.views.is_up(peer.node));
    join_all(peers.into_iter().filter(|peer| !is_outdated(peer)).map(one)).await
}

/// Opens a TCP connection, and closes it without sending anything. Returns why that failed, for [`Link`].
async fn connect_error(address: &str) -> Option<String> {
    match tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect(address)).await {
        Ok(connected) => connected.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no answer within {CONNECT_WITHIN:?}")),
    }
}
