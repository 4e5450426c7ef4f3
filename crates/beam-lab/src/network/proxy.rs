//! One connection between two nodes.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::messages::{self, Registration};
use super::rules::{Link, Rules};
use super::{Network, owner, read_message};
use crate::limits::{CHUNK_BYTES, FIRST_MESSAGE_TIMEOUT, HELD_CHUNKS_MAX};

/// The first byte of a TLS connection. No `send_name` is long enough to begin with it.
const TLS_HANDSHAKE: u8 = 22;
/// Stands for callers without a name, such as a remote shell.
const UNNAMED: &str = "(unnamed)";

pub(super) async fn serve(network: Arc<Network>, mut caller: TcpStream, target: Registration) -> io::Result<()> {
    let (name, first) = timeout(FIRST_MESSAGE_TIMEOUT, identify(&network, &mut caller)).await??;
    network.state.lock().known.extend(name.clone());
    let ends = [name.unwrap_or_else(|| UNNAMED.to_owned()), target.name];
    let [from, to] = &ends;
    let mut rules = network.rules.subscribe();
    let link = tokio::select! {
        biased;
        link = wait_for(&mut rules, &ends, |link| link != Link::Silent) => link,
        // It has given up. The target must not see that attempt after the partition.
        _ = caller.read_u8(), if !first.is_empty() => return Ok(()),
    };
    if link == Link::Closed {
        return Ok(());
    }
    let node = TcpStream::connect((Ipv4Addr::LOCALHOST, target.port)).await;
    let mut node = node.inspect_err(|error| network.log(format!("{from} cannot connect to {to}: {error}")))?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_caller, to_caller), (from_node, to_node)) = (caller.split(), node.split());

    network.log(format!("{from} connected to {to}"));
    network.state.lock().connections.push(ends.clone());
    let closed_by = tokio::select! {
        biased;
        _ = wait_for(&mut rules, &ends, |link| link == Link::Closed) => "the partition",
        () = forward(first.as_slice().chain(from_caller), to_node, network.rules.subscribe(), &ends) => from,
        () = forward(from_node, to_caller, network.rules.subscribe(), &ends) => to,
    };
    network.log(format!("{from} to {to} closed by {closed_by}"));
    let connections = &mut network.state.lock().connections;
    if let Some(at) = connections.iter().position(|open| *open == ends) {
        connections.swap_remove(at);
    }
    Ok(())
}

/// The caller's name, and the bytes that were read to learn it.
async fn identify(network: &Network, caller: &mut TcpStream) -> io::Result<(Option<String>, Vec<u8>)> {
    let mut first = [0];
    caller.peek(&mut first).await?;
    if first == [TLS_HANDSHAKE] {
        let ports = (caller.peer_addr()?.port(), caller.local_addr()?.port());
        let listening = tokio::task::spawn_blocking(move || owner::listening_ports(ports)).await?;
        let state = network.state.lock();
        let node = state.registered.iter().find(|(_, node)| listening.contains(&node.registration.port));
        return Ok((node.map(|(name, _)| name.clone()), Vec::new()));
    }
    let message = read_message(caller).await?;
    Ok((messages::caller(&message).map(str::to_owned), [&(message.len() as u16).to_be_bytes()[..], &message].concat()))
}

async fn wait_for(rules: &mut watch::Receiver<Rules>, [from, to]: &[String; 2], wanted: fn(Link) -> bool) -> Link {
    rules.wait_for(|rules| wanted(rules.link(from, to))).await.map_or(Link::Closed, |rules| rules.link(from, to))
}

/// One direction, up to its end. Reading goes on while chunks wait, so that delays do not add up.
async fn forward(
    mut source: impl AsyncRead + Unpin,
    mut sink: impl AsyncWrite + Unpin,
    mut rules: watch::Receiver<Rules>,
    ends: &[String; 2],
) {
    let (sender, mut held) = mpsc::channel(HELD_CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            // The end is an empty chunk: it is delayed like any other.
            let length = source.read(&mut buffer).await.unwrap_or(0);
            if sender.send((Instant::now(), buffer[..length].to_vec())).await.is_err() || length == 0 {
                break;
            }
        }
    };
    let write = async {
        while let Some((sent, chunk)) = held.recv().await {
            while let Link::Open(delay) = wait_for(&mut rules, ends, |link| matches!(link, Link::Open(_))).await
                && sent.elapsed() < delay
            {
                let _ = timeout_at(sent + delay, rules.changed()).await;
            }
            // If the receiver is gone, the other direction ends the connection, after delivering its last words.
            let _ = sink.write_all(&chunk).await;
        }
    };
    tokio::join!(read, write);
}
