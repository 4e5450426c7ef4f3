//! In a large cluster, nodes connect only when they have something to say.

use std::sync::Arc;

use base::NodeId;
use base::limits::FULL_MESH_NODES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use transport::{Members, NoTcp};
use wire::{Channel, ForwardReply, PeerMessage};

use crate::common::*;

/// Two nodes of a cluster whose other members do not run.
async fn two_of_many() -> (Node, Node, Arc<Members>) {
    let first = Node::start(1).await;
    let second = Node::start(2).await;
    let absent = (3..=FULL_MESH_NODES_MAX as u64 + 1)
        .map(|n| place(n, &identity(n), std::net::SocketAddr::from(([127, 0, 0, 1], testkit::free_port().unwrap()))));
    let members: Arc<Members> = Arc::new(absent.chain([first.place(), second.place()]).collect());
    first.know(&members);
    second.know(&members);
    (first, second, members)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_dials_its_addressee_and_nobody_else() {
    let (first, mut second, _) = two_of_many().await;
    assert_eq!(first.transport.peers(), []);
    first.transport.send(NodeId(2), Channel::Control, vec![ping(7)]);
    assert_eq!(pinged(&second.control().await), Some(7));
    assert_eq!(first.transport.peers().iter().map(|peer| peer.node).collect::<Vec<_>>(), [NodeId(2)]);
    assert_eq!(second.transport.peers(), [], "it has had nothing to say");
    let metrics = first.registry.render();
    assert!(metrics.contains("muster_peer_connected{peer=\"2\"} 1") && !metrics.contains("peer=\"3\""), "{metrics}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_waits_for_its_connection_and_fails_if_there_is_none() {
    let (mut first, second, _) = two_of_many().await;
    second.transport.accept_streams(|_, mut stream| {
        tokio::spawn(async move {
            let byte = stream.read_u8().await.unwrap();
            stream.write_u8(byte + 1).await.unwrap();
        });
    });
    let mut stream = first.transport.open_stream(NodeId(2)).await.unwrap();
    stream.write_u8(1).await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), 2);
    let error = first.transport.open_stream(NodeId(3)).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::NotConnected);
    first.until_down(3).await;
    until(|| "it is still dialled".to_owned(), || (first.transport.peers().len() == 1).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_busy_lane_gets_a_tcp_connection() {
    let (first, mut second, _) = two_of_many().await;
    let send = |bytes: usize| {
        let message = PeerMessage::ForwardReply(ForwardReply { id: 1, body: vec![0; bytes].into() });
        first.transport.send(NodeId(2), Channel::Bulk, vec![message]);
    };
    send(100);
    second.bulk().await;
    first.until_status(2, |status| status.without_tcp == Some(NoTcp::Unneeded)).await;
    send(100_000);
    second.bulk().await;
    first.until_status(2, |status| status.without_tcp.is_none()).await;
    send(100);
    second.bulk().await;
    assert_eq!(first.registry.total("muster_peer_tcp_connections"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_becomes_small_connects_all_its_nodes() {
    let (mut first, second, members) = two_of_many().await;
    let few =
        Arc::new(members.iter().filter(|(_, (node, _))| node.0 <= 2).map(|(key, it)| (*key, it.clone())).collect());
    first.know(&few);
    second.know(&few);
    first.until_up(&[2]).await;
}
