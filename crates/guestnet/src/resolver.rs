//! The guest's name server. It asks the daemon about VMs, and the host's name servers about everything else.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::RCODE;
use tokio::io::DuplexStream;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::dns::{self, Query};
use crate::limits::{CONNECT_WITHIN, DNS_MESSAGE_BYTES_MAX};
use crate::packet::Transport;
use crate::policy::VM_DOMAIN;
use crate::protocol::{read_datagram, write_datagram};
use crate::shared::{Shared, random};

/// For all name servers together: less than the 5 s that C libraries wait.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// None if `message` is no query.
pub(crate) async fn answer(shared: &Shared, message: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let query = Query::parse(message)?;
    if let Some(address) = shared.policy.lock().resolve_cluster_host(&query.name) {
        return query.answer(RCODE::NoError, Some(address));
    }
    if let Some(address) = resolve_plain_name(shared, &query).await {
        return query.answer(RCODE::NoError, Some(address));
    }
    if !query.is_ordinary() || !shared.policy.lock().may_resolve(&query.name) {
        return query.answer(RCODE::Refused, None);
    }
    let answer = match query.name.strip_suffix(VM_DOMAIN) {
        Some(name) => match timeout(ANSWER_WITHIN, shared.uplink.look_up(name)).await {
            Ok(Some(address)) => query.answer(RCODE::NoError, Some(address)),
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

/// A name without a dot is that of a VM or app if there is one, and otherwise a matter for the host's name servers.
async fn resolve_plain_name(shared: &Shared, query: &Query) -> Option<Ipv4Addr> {
    let full_name = format!("{}{VM_DOMAIN}", query.name);
    let is_plain = query.is_ordinary() && !query.name.contains('.') && query.name != "localhost";
    if !is_plain || !shared.policy.lock().plain_names || !shared.policy.lock().may_resolve(&full_name) {
        return None;
    }
    let address = timeout(ANSWER_WITHIN, shared.uplink.look_up(&query.name)).await.ok()??;
    shared.policy.lock().on_resolved(shared.now(), &full_name, address, Duration::ZERO);
    Some(address)
}

/// Answers the queries of a TCP connection until it ends or falls silent.
pub(crate) async fn serve(shared: &Shared, mut stream: DuplexStream) -> Option<()> {
    loop {
        let query = timeout(CONNECT_WITHIN, read_datagram(&mut stream)).await.ok()?.ok()?;
        write_datagram(&mut stream, &answer(shared, &query, Transport::Tcp).await?).await.ok()?;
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
        write_datagram(&mut stream, message).await?;
        return read_datagram(&mut stream).await;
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
