//! Calling a peer over TCP, for one lane.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use iroh::endpoint::Connection;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use wire::HelloAck;

use super::{Attach, NoTcp, Offer};
use crate::frame;
use crate::limits::HELLO_FRAME_BYTES_MAX;
use crate::peer::{Peer, direct_address};
use crate::transport::Shared;

/// From the first packet to the welcome. Nothing waits for it: the lane sends over QUIC meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// So much is encrypted before it is written, with one system call.
const WRITE_BUFFER_BYTES: usize = 256 << 10;

pub type Connected = tokio_rustls::client::TlsStream<TcpStream>;

/// Connects to the host at which `conn` reaches the peer; otherwise says why not.
pub async fn connect(
    shared: &Shared,
    peer: &Peer,
    conn: &Connection,
    (port, ticket): Offer,
    lane: usize,
) -> Result<Connected, NoTcp> {
    let mut address = direct_address(conn).ok_or(NoTcp::NoDirectPath)?;
    address.set_port(port);
    let attach = (ticket, u8::try_from(lane).expect("there are few lanes"));
    match timeout(CONNECT_TIMEOUT, call(shared, peer, address, attach)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(NoTcp::Connect { address, cause: error.to_string() }),
        Err(_) => Err(NoTcp::Timeout { address, limit: CONNECT_TIMEOUT }),
    }
}

async fn call(shared: &Shared, peer: &Peer, address: SocketAddr, attach: Attach) -> io::Result<Connected> {
    let local = shared.gate.roster().local;
    let (tls, local) = shared.tls.as_ref().zip(local).ok_or_else(|| io::Error::other("this node is not ready"))?;
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_nodelay(true)?;
    // What a connection has not sent when it is given up goes over QUIC; the kernel need not go on trying.
    socket.set_zero_linger()?;
    // Firewalls know this node by the address that its UDP packets come from.
    let mut source = shared.listen;
    source.set_port(0);
    socket.bind(source)?;
    let socket = socket.connect(address).await?;
    let mut stream = tls.connector(peer.endpoint).connect(address.ip().into(), socket).await?;
    stream.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER_BYTES));
    frame::write_flushed(&mut stream, &wire::encode(&local.hello())).await?;
    frame::write_flushed(&mut stream, &wire::encode(&attach)).await?;
    match wire::decode(&frame::expect(&mut stream, HELLO_FRAME_BYTES_MAX).await?).map_err(io::Error::other)? {
        HelloAck::Welcome { node, .. } if node == peer.node => Ok(stream),
        HelloAck::Refused(refusal) => Err(io::Error::other(format!("it refused this node: {}", refusal.reason))),
        _ => Err(io::Error::other("it sent an invalid answer")),
    }
}
