//! Joins a TCP connection of the guest with a stream of the host.
//!
//! Bytes are taken from one side only when the other has room. Each direction is closed separately, and a reset stays a
//! reset, so that nobody takes a broken transfer for a whole one.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddrV4;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use smoltcp::socket::tcp::{RecvError, Socket, State};
use smoltcp::wire::Icmpv4DstUnreachable;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use crate::endpoint::{Buffers, Endpoint};
use crate::limits::{CONNECT_WITHIN, KEEPALIVE_AFTER, LARGE_BUFFER_BYTES, SMALL_BUFFER_BYTES, WIDE_BUFFER_BYTES};
use crate::packet::{Flow, GUEST, Packet};
use crate::queue::Receiver;
use crate::shared::{Shared, check_source, random};
use crate::{resolver, tunnels};

pub(crate) trait HostStream: AsyncRead + AsyncWrite + Unpin {
    /// Sets the options of a socket.
    fn prepare(&self) {}

    /// Called when the handshake with the guest is complete, before any data.
    fn confirm(&self) {}

    /// Whether the other end gets a reset when the stream is dropped, or the process ends.
    fn reset_on_close(&self, _reset: bool) {}
}

impl HostStream for DuplexStream {}

impl HostStream for UnixStream {
    fn confirm(&self) {
        // The socket's buffer is empty. If the socket is broken, the first read reports that.
        let _ = rustix::io::write(self, &[0]);
    }
}

impl HostStream for TcpStream {
    fn prepare(&self) {
        // These fail only on a broken socket, which the first read reports.
        let _ = self.set_nodelay(true);
        let _ = sockopt::set_socket_keepalive(self, true);
        let _ = sockopt::set_tcp_keepidle(self, KEEPALIVE_AFTER);
        // Until the guest has said that it is done.
        self.reset_on_close(true);
    }

    fn reset_on_close(&self, reset: bool) {
        // It fails only on a socket that is broken already.
        let _ = sockopt::set_socket_linger(self, reset.then_some(Duration::ZERO));
    }
}

/// A connection that the guest opens. Its SYN is answered only once the destination has answered ours.
pub(crate) async fn outbound(shared: &Shared, flow: Flow, syn: Packet, mut segments: Receiver) {
    if flow.is_to_name_server() {
        let (near, far) = tokio::io::duplex(SMALL_BUFFER_BYTES);
        tokio::join!(join(shared, flow, Some(&syn.bytes), segments, near), resolver::serve(shared, far));
    } else if compute::addresses::is_internal(*flow.remote.ip()) {
        let opening = tunnels::open(shared, flow, Some(crate::protocol::DirectRequest::New));
        match connected(shared, &syn, &mut segments, opening).await {
            Some((tunnel, Some(replica))) => crate::direct::run(shared, flow, syn, segments, replica, tunnel).await,
            Some((tunnel, None)) => join_socket(shared, flow, Some(&syn.bytes), segments, tunnel).await,
            None => {}
        }
    } else if let Some(stream) = connected(shared, &syn, &mut segments, connect(flow.remote)).await {
        join_socket(shared, flow, Some(&syn.bytes), segments, stream).await;
    }
}

/// Waits for the host's side of a connection, and tells the guest if that fails.
async fn connected<S>(
    shared: &Shared,
    syn: &Packet,
    segments: &mut Receiver,
    connecting: impl Future<Output = io::Result<S>>,
) -> Option<S> {
    let connected = tokio::select! {
        connected = connecting => connected,
        // Repeated SYNs.
        () = async { while segments.recv().await.is_some() {} } => return None,
    };
    match connected {
        Ok(stream) => return Some(stream),
        // The guest repeats its SYN on its new host.
        Err(_) if shared.is_guest_away() => {}
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => shared.send(syn.refusal()).await,
        Err(_) => shared.send(Some(syn.unreachable(Icmpv4DstUnreachable::HostUnreachable))).await,
    }
    None
}

async fn connect(remote: SocketAddrV4) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT_WITHIN, TcpStream::connect(remote)).await??;
    check_source(stream.local_addr()?)?;
    Ok(stream)
}

/// Without `syn`, it connects to the guest.
pub(crate) async fn join_socket(
    shared: &Shared,
    flow: Flow,
    syn: Option<&[u8]>,
    segments: Receiver,
    stream: impl HostStream,
) {
    stream.prepare();
    join(shared, flow, syn, segments, stream).await;
}

async fn join(shared: &Shared, flow: Flow, syn: Option<&[u8]>, segments: Receiver, stream: impl HostStream) -> End {
    let large = shared.large_buffers.try_acquire();
    let wide = shared.wide_buffers.try_acquire();
    let received = if large.is_ok() { LARGE_BUFFER_BYTES } else { SMALL_BUFFER_BYTES };
    let buffers = Buffers { received, sent: if wide.is_ok() { WIDE_BUFFER_BYTES } else { received } };
    let guest = SocketAddrV4::new(GUEST, flow.guest_port);
    match Endpoint::open(shared.now(), flow.remote, guest, syn, buffers, random()) {
        Some(endpoint) => relay(shared, endpoint, segments, stream).await,
        None => End::Reset,
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// The stream has everything that the guest meant to send.
    Closed,
    Reset,
}

/// Runs a connection to its end. Closing `segments` resets it.
pub(crate) async fn relay(
    shared: &Shared,
    mut endpoint: Endpoint,
    mut segments: Receiver,
    stream: impl HostStream,
) -> End {
    let mut host = HostSide { stream, read_all: false, confirmed: false, written_all: false, broken: false };
    let handshake_until = shared.now() + CONNECT_WITHIN;
    loop {
        let socket = endpoint.socket();
        let abandoned = segments.is_closed() || (in_handshake(socket) && shared.now() >= handshake_until);
        // What the host sent before its reset is delivered first.
        if abandoned || (host.broken && host.read_all && socket.send_queue() == 0) {
            socket.abort();
        }
        let (frames, delay) = endpoint.transmit(shared.now());
        shared.send_frames(frames).await;
        let socket = endpoint.socket();
        if abandoned || (!socket.is_active() && !socket.can_recv()) {
            return if !abandoned && has_finished(socket) { End::Closed } else { End::Reset };
        }
        // A guest forgets a connection that it has closed, and tells nobody unless asked.
        let probe = delay.is_none() && host.written_all;
        let delay = if probe { Some(KEEPALIVE_AFTER) } else { delay };
        let progress = pin!(poll_fn(|context| {
            let mut progress = false;
            while let Poll::Ready(segment) = segments.poll_recv(context) {
                let Some(segment) = segment else { return Poll::Ready(()) };
                endpoint.on_segment(shared.now(), &segment.bytes);
                progress = true;
            }
            while host.write(context, endpoint.socket()) | host.read(context, endpoint.socket()) {
                progress = true;
            }
            if progress { Poll::Ready(()) } else { Poll::Pending }
        }));
        match delay {
            None => progress.await,
            Some(delay) => {
                if timeout(delay, progress).await.is_err() && probe {
                    endpoint.socket().set_keep_alive(Some(KEEPALIVE_AFTER.into()));
                }
            }
        }
    }
}

fn in_handshake(socket: &Socket<'_>) -> bool {
    matches!(socket.state(), State::SynSent | State::SynReceived)
}

/// Whether the guest has sent its FIN, and everything before it has been taken.
fn has_finished(socket: &mut Socket<'_>) -> bool {
    socket.peek(0) == Err(RecvError::Finished)
}

struct HostSide<S> {
    stream: S,
    confirmed: bool,
    read_all: bool,
    written_all: bool,
    broken: bool,
}

impl<S: HostStream> HostSide<S> {
    /// From the guest to the stream. Returns whether anything happened.
    fn write(&mut self, context: &mut Context<'_>, socket: &mut Socket<'_>) -> bool {
        if !self.confirmed && (socket.may_send() || socket.can_recv()) {
            self.confirmed = true;
            self.stream.confirm();
        }
        if !self.written_all && has_finished(socket) {
            self.stream.reset_on_close(false);
            self.written_all = Pin::new(&mut self.stream).poll_shutdown(context).is_ready();
            return self.written_all;
        }
        let write = |data: &mut [u8]| match Pin::new(&mut self.stream).poll_write(context, data) {
            Poll::Pending => (0, false),
            Poll::Ready(Ok(length @ 1..)) => (length, true),
            Poll::Ready(_) => {
                self.broken = true;
                (data.len(), true)
            }
        };
        socket.can_recv() && socket.recv(write) == Ok(true)
    }

    /// From the stream to the guest. Returns whether anything happened.
    fn read(&mut self, context: &mut Context<'_>, socket: &mut Socket<'_>) -> bool {
        // Filling the room of each acknowledgement at once would take many small reads and writes.
        if self.read_all || !socket.can_send() || socket.send_queue() > socket.send_capacity() / 2 {
            return false;
        }
        let progress = socket.send(|room| {
            let mut room = ReadBuf::new(room);
            let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(context, &mut room) else { return (0, false) };
            self.broken |= read.is_err();
            self.read_all = room.filled().is_empty();
            (room.filled().len(), true)
        });
        if self.read_all && !self.broken {
            socket.close();
        }
        progress == Ok(true)
    }
}
