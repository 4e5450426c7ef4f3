//! The guest's name server. It asks the daemon about VMs, and the host's name servers about everything else.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::RCODE;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::dns::{self, Query};
use crate::limits::{CONNECT_WITHIN, DNS_MESSAGE_BYTES_MAX};
use crate::packet::{Transport, address_of};
use crate::policy::VM_DOMAIN;
use crate::shared::{Shared, random};

/// For all name servers together: less than the 5 s that C libraries wait.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// None if `message` is no query.
pub(crate) async fn answer(shared: &Shared, message: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let query = Query::parse(message)?;
    if let Some(address) = shared.policy.lock().resolve_cluster_host(&query.name) {
        return query.answer(RCODE::NoError, Some(address));
    }
    if !query.is_ordinary() || !shared.policy.lock().may_resolve(&query.name) {
        return query.answer(RCODE::Refused, None);
    }
    let answer = match query.name.strip_suffix(VM_DOMAIN) {
        Some(name) => match timeout(ANSWER_WITHIN, shared.uplink.look_up(name)).await {
            Ok(Some(vm)) => query.answer(RCODE::NoError, address_of(vm)),
            Ok(None) => query.answer(RCODE::NameError, None),
            Err(_) => None,
        },
        None => forward(shared, &query, transport).await,
    };
    let Some(answer) = answer else { return query.answer(RCODE::ServerFailure, None) };
    for (address, ttl) in dns::addresses(&answer) {
        shared.policy.lock().on_resolved(shared.now(), &query.name, address, ttl);
    }
    Some(answer)
}

/// Answers the queries of a TCP connection until it ends or falls silent.
pub(crate) async fn serve(shared: &Shared, mut stream: DuplexStream) -> Option<()> {
    loop {
        let query = timeout(CONNECT_WITHIN, read_message(&mut stream)).await.ok()?.ok()?;
        write_message(&mut stream, &answer(shared, &query, Transport::Tcp).await?).await.ok()?;
    }
}

async fn forward(shared: &Shared, query: &Query, transport: Transport) -> Option<Vec<u8>> {
    // Read every time: a guest outlives changes of its host's network.
    let configured = || dns::name_servers(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default());
    let servers = shared.name_servers.clone().unwrap_or_else(configured);
    let id = random() as u16;
    let message = query.upstream(id)?;
    for server in &servers {
        if let Ok(Ok(answer)) = timeout(ANSWER_WITHIN / servers.len() as u32, ask(*server, &message, transport)).await
            && let Some(answer) = query.downstream(id, answer)
        {
            return Some(answer);
        }
    }
    None
}

async fn ask(server: SocketAddr, message: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
    if transport == Transport::Tcp {
        let mut stream = TcpStream::connect(server).await?;
        write_message(&mut stream, message).await?;
        return read_message(&mut stream).await;
    }
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(message).await?;
    let mut answer = vec![0; DNS_MESSAGE_BYTES_MAX.into()];
    let length = socket.recv(&mut answer).await?;
    answer.truncate(length);
    Ok(answer)
}

pub(crate) async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(crate) async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat()).await
}
