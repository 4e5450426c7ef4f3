//! Two transports on loopback, with a proxy in their TCP connections that can fail them.

#[path = "../../tests/common/mod.rs"]
mod common;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base::NodeId;
use common::*;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use wire::{Channel, ForwardReply, Hello, HelloAck, PeerMessage};

use super::connect::Connected;
use super::{Attach, NoTcp, Offer, SILENCE_MAX, Tls};
use crate::limits::{HANDSHAKES_MAX, HELLO_DEADLINE, HELLO_FRAME_BYTES_MAX, PEER_BULK_STREAMS};
use crate::{self as transport, Incoming, Members, frame};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    None,
    /// Bytes towards the receiver vanish.
    LoseFrames,
    LoseReceipts,
    Close,
}

struct Proxy {
    fault: watch::Sender<Fault>,
    open: Arc<AtomicUsize>,
}

impl Proxy {
    async fn before(node: &Node) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = tcp_address(node);
        node.transport.shared().tcp_port.store(listener.local_addr().unwrap().port(), Ordering::Relaxed);
        let proxy = Proxy { fault: watch::Sender::new(Fault::None), open: Arc::default() };
        let (fault, open) = (proxy.fault.subscribe(), proxy.open.clone());
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let (fault, open) = (fault.clone(), open.clone());
                tokio::spawn(async move {
                    let Ok(mut far) = TcpStream::connect(target).await else { return };
                    let ((near_in, near_out), (far_in, far_out)) = (near.split(), far.split());
                    open.fetch_add(1, Ordering::Relaxed);
                    tokio::select! {
                        () = pass(near_in, far_out, fault.clone(), Fault::LoseFrames) => {}
                        () = pass(far_in, near_out, fault, Fault::LoseReceipts) => {}
                    }
                    open.fetch_sub(1, Ordering::Relaxed);
                });
            }
        });
        proxy
    }
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    fault: watch::Receiver<Fault>,
    loss: Fault,
) {
    let (mut buffer, mut dead) = (vec![0; 10_000], false);
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        let now = *fault.borrow();
        dead |= now == loss;
        if now == Fault::Close || (!dead && to.write_all(&buffer[..bytes]).await.is_err()) {
            return;
        }
    }
}

fn tcp_address(node: &Node) -> SocketAddr {
    SocketAddr::new(node.address.ip(), node.transport.shared().tcp_port.load(Ordering::Relaxed))
}

async fn introduce(first: &mut Node, second: &mut Node) {
    let members: Arc<Members> = Arc::new([first.place(), second.place()].into_iter().collect());
    first.know(&members);
    second.know(&members);
    first.until_up(&[2]).await;
    second.until_up(&[1]).await;
}

/// Node 1 sends to node 2 over TCP, through the proxy.
async fn proxied() -> (Node, Node, Proxy) {
    let (mut first, mut second) = (Node::start(1).await, Node::start(2).await);
    let proxy = Proxy::before(&second).await;
    introduce(&mut first, &mut second).await;
    until_tcp(&first).await;
    (first, second, proxy)
}

async fn until_tcp(node: &Node) {
    node.until_status(2, |status| status.without_tcp.is_none()).await;
}

fn metric(node: &Node, name: &str) -> u64 {
    let text = node.registry.render();
    let line = text.lines().find(|line| line.starts_with(name)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

fn fallbacks(node: &Node) -> u64 {
    metric(node, "muster_peer_tcp_fallbacks_total")
}

/// Numbered messages from node 1 to node 2, in sequences that spread over the lanes.
#[derive(Default)]
struct Traffic {
    sent: u64,
    received: [u64; Traffic::SEQUENCES],
}

impl Traffic {
    const SEQUENCES: usize = 16;

    /// One more of each sequence.
    fn send(&mut self, from: &Node, bytes: usize) {
        let body = bytes::Bytes::from([self.sent.to_be_bytes().to_vec(), vec![0; bytes]].concat());
        for id in 0..Self::SEQUENCES as u64 {
            let message = PeerMessage::ForwardReply(ForwardReply { id, body: body.clone() });
            from.transport.send(NodeId(2), Channel::Bulk, vec![message]);
        }
        self.sent += 1;
    }

    /// Receives until at most `left` of each sequence are under way. Each must come once, and in order.
    async fn receive(&mut self, at: &mut Node, left: u64) {
        while self.received.iter().any(|received| received + left < self.sent) {
            let Incoming::Peer { messages, .. } = at.bulk().await else { panic!("no messages") };
            for message in messages {
                let PeerMessage::ForwardReply(ForwardReply { id, body }) = message else { panic!("{message:?}") };
                assert_eq!(body[..8], self.received[id as usize].to_be_bytes(), "of sequence {id}");
                self.received[id as usize] += 1;
            }
        }
    }

    /// Keeps messages under way until `done`.
    async fn until(&mut self, from: &Node, to: &mut Node, done: impl Fn() -> bool) {
        let deadline = Instant::now() + 3 * PATIENCE;
        while !done() {
            assert!(Instant::now() < deadline, "{:?}", from.status(2));
            self.send(from, 5_000);
            self.receive(to, 8).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_or_reordered_between_the_paths() {
    let (first, mut second, proxy) = proxied().await;
    let mut traffic = Traffic::default();
    for fault in [Fault::LoseFrames, Fault::LoseReceipts, Fault::Close] {
        let before = metric(&first, "muster_peer_tcp_bytes_sent_total");
        let on_tcp = || first.status(2).without_tcp.is_none();
        let used = || metric(&first, "muster_peer_tcp_bytes_sent_total") > before + (5 << 20);
        traffic.until(&first, &mut second, || on_tcp() && used()).await;
        proxy.fault.send_replace(fault);
        traffic.until(&first, &mut second, || metric(&first, "muster_peer_tcp_connections") == 0).await;
        proxy.fault.send_replace(Fault::None);
    }
    traffic.receive(&mut second, 0).await;
    let status = first.status(2);
    assert!(status.dropped == 0 && status.connects == 1, "{status:?}");
    assert!(fallbacks(&first) >= 3 * PEER_BULK_STREAMS as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_connection_delays_by_less_than_a_second() {
    // What holds up a busy machine does not come each time.
    let mut delays = Vec::new();
    while delays.last().is_none_or(|delay| *delay > Duration::from_secs(1)) {
        assert!(delays.len() < 5, "{delays:?}");
        let (first, mut second, proxy) = proxied().await;
        proxy.fault.send_replace(Fault::LoseFrames);
        let (mut traffic, began) = (Traffic::default(), Instant::now());
        traffic.send(&first, 100);
        traffic.receive(&mut second, 0).await;
        delays.push(began.elapsed());
        assert!(first.status(2).without_tcp.unwrap().to_string().contains("no answer"), "{:?}", first.status(2));
    }
    println!("delivered over QUIC after {delays:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_inbox_is_not_taken_for_a_dead_connection() {
    for _ in 0..5 {
        let (first, mut second, _proxy) = proxied().await;
        let mut traffic = Traffic::default();
        // One frame after the other, until one waits for room.
        while metric(&second, "muster_peer_frames_received_total{peer=\"1\",channel=\"bulk\"}")
            <= crate::limits::INBOX_FRAMES_MAX as u64
        {
            traffic.send(&first, 100);
            until(String::new, || (first.status(2).queued_bytes == 0).then_some(())).await;
        }
        let fell_back = timeout(3 * SILENCE_MAX, until(String::new, || (fallbacks(&first) > 0).then_some(()))).await;
        traffic.receive(&mut second, 0).await;
        if fell_back.is_err() {
            return;
        }
    }
    panic!("TCP was given up each time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_tcp_everything_goes_over_quic() {
    let taken = TcpListener::bind(("127.0.0.1", testkit::free_port().unwrap())).await.unwrap();
    let (taken_address, any) = (taken.local_addr().unwrap(), "127.0.0.1:0".parse().unwrap());
    let cases = [
        ((false, true, any), NoTcp::Disabled),
        ((true, false, any), NoTcp::NotOffered),
        ((true, true, taken_address), NoTcp::NotOffered),
    ];
    for ((sender_tcp, receiver_tcp, listen), reason) in cases {
        let mut first = Node::configured(1, any, |config| config.tcp = sender_tcp).await;
        let mut second = Node::configured(2, listen, |config| config.tcp = receiver_tcp).await;
        first.transport.set_local(local(1, 1));
        second.transport.set_local(local(2, 1));
        introduce(&mut first, &mut second).await;
        let mut traffic = Traffic::default();
        traffic.send(&first, 100);
        traffic.receive(&mut second, 0).await;
        first.until_status(2, |status| status.without_tcp.as_ref() == Some(&reason)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_waits_for_a_port_that_does_not_answer() {
    let (mut first, mut second) = (Node::start(1).await, Node::start(2).await);
    Proxy::before(&second).await.fault.send_replace(Fault::LoseFrames);
    introduce(&mut first, &mut second).await;
    let mut traffic = Traffic::default();
    traffic.send(&first, 100);
    traffic.receive(&mut second, 0).await;
    assert_eq!(first.status(2).without_tcp.unwrap(), NoTcp::Connecting, "the first attempt is still under way");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_and_garbage_keep_no_member_out() {
    let (mut first, mut second) = (Node::start(1).await, Node::start(2).await);
    let rejected = |node: &Node| metric(node, "muster_peer_tcp_rejected_total");
    let mut garbage = TcpStream::connect(tcp_address(&second)).await.unwrap();
    garbage.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let _ = timeout(PATIENCE, garbage.read_to_end(&mut Vec::new())).await.expect("it is closed");
    let (mut idle, began) = (Vec::new(), tokio::time::Instant::now());
    for _ in 0..HANDSHAKES_MAX + 20 {
        idle.push(TcpStream::connect(tcp_address(&second)).await.unwrap());
    }
    let deadline = began + Duration::from_millis(HELLO_DEADLINE.0);
    for oldest in &mut idle[..20] {
        let _ = tokio::time::timeout_at(deadline, oldest.read_u8()).await.expect("it makes room before its time is up");
    }
    until(|| rejected(&second).to_string(), || (rejected(&second) >= 21).then_some(())).await;
    introduce(&mut first, &mut second).await;
    until_tcp(&first).await;
}

/// Calls over TCP with the key of node 3.
async fn call(node: &Node, hello: &Hello, attach: Attach) -> std::io::Result<(Connected, HelloAck)> {
    let (address, connector) = (tcp_address(node), Tls::new(&identity(3)).connector(node.identity.endpoint()));
    let mut stream = connector.connect(address.ip().into(), TcpStream::connect(address).await?).await?;
    frame::write_flushed(&mut stream, &wire::encode(hello)).await?;
    frame::write_flushed(&mut stream, &wire::encode(&attach)).await?;
    let answer = wire::decode(&frame::expect(&mut stream, HELLO_FRAME_BYTES_MAX).await?).unwrap();
    Ok((stream, answer))
}

/// Node 1, and a member 3 made by hand, with its QUIC connection and its ticket.
async fn with_a_raw_member() -> (Node, Raw, iroh::endpoint::Connection, u64) {
    let (node, raw) = (Node::start(1).await, Raw::start([3; 32]).await);
    node.know(&Arc::new([node.place(), place(3, &identity(3), raw.endpoint.bound_sockets()[0])].into()));
    let conn = raw.call(&node).await;
    let (mut send, mut recv) = conn.open_bi().await.unwrap();
    write_frame(&mut send, &wire::encode(&member_hello(3))).await;
    read_frame(&mut recv).await.expect("a welcome");
    let (_, ticket): Offer = wire::decode(&read_frame(&mut recv).await.expect("an offer")).unwrap();
    (node, raw, conn, ticket)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hello_is_judged_and_needs_the_ticket() {
    let (node, _raw, conn, ticket) = with_a_raw_member().await;
    let cases = [
        (member_hello(2), ticket, "claims to be node 2"),
        (member_hello(3), ticket ^ 1, "QUIC connection has ended"),
        (local(3, 2).hello(), ticket, "QUIC connection has ended"),
    ];
    for (hello, ticket, words) in cases {
        let (_, answer) = call(&node, &hello, (ticket, 0)).await.unwrap();
        assert!(matches!(&answer, HelloAck::Refused(refusal) if refusal.reason.contains(words)), "{answer:?}");
    }
    // A member that sends nonsense loses its QUIC connection too.
    let (mut stream, _) = call(&node, &member_hello(3), (ticket, 0)).await.unwrap();
    stream.write_all(&[0xff; frame::NUMBERED_HEADER_BYTES]).await.unwrap();
    let closed = timeout(PATIENCE, conn.closed()).await.unwrap().to_string();
    assert!(closed.contains("was announced"), "{closed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_not_heard_any_more() {
    let (mut node, _raw, _conn, ticket) = with_a_raw_member().await;
    let (mut stream, _) = call(&node, &member_hello(3), (ticket, 0)).await.unwrap();
    let body = wire::PeerFrame::encode(&[ping(1)]);
    let numbered = |number| [frame::numbered_header(number, body.len()).as_slice(), &body].concat();
    stream.write_all(&numbered(0)).await.unwrap();
    assert_eq!(pinged(&node.bulk().await), Some(1));

    node.know(&Arc::new([node.place()].into()));
    let _ = stream.write_all(&numbered(1)).await;
    let _ = timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await.expect("it is closed");
    assert!(node.inboxes.bulk.try_recv().is_none());
    assert!(call(&node, &member_hello(3), (ticket, 0)).await.is_err(), "it does not get as far as a hello");
}
