//! A published UDP port of an app. Each client stays with one replica until its flow ends.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use guestnet::protocol::{read_datagram, write_datagram};
use guestnet::queue::{self, Budget};
use tokio::net::UdpSocket;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::balancer::{AppPort, Balancer};

/// Clients of one port on this node. The least recently heard one makes room.
const FLOWS_MAX: usize = 128;

struct Flow {
    datagrams: queue::Sender,
    used: Instant,
    _task: AbortOnDropHandle<io::Result<()>>,
}

pub(super) async fn serve(socket: UdpSocket, port: AppPort, balancer: Arc<Balancer>) {
    let socket = Arc::new(socket);
    let budget = Budget::default();
    let mut flows = BTreeMap::<SocketAddr, Flow>::new();
    let mut buffer = vec![0; u16::MAX.into()];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else { continue };
        let mut flow = flows.remove(&client).filter(|flow| !flow.datagrams.is_closed()).unwrap_or_else(|| {
            let (datagrams, queued) = queue::channel();
            let task = tokio::spawn(relay(socket.clone(), port.clone(), balancer.clone(), client, queued));
            Flow { datagrams, used: Instant::now(), _task: AbortOnDropHandle::new(task) }
        });
        budget.send_or_drop(&flow.datagrams, buffer[..length].to_vec());
        flow.used = Instant::now();
        if flows.len() >= FLOWS_MAX
            && let Some((&oldest, _)) = flows.iter().min_by_key(|(_, flow)| flow.used)
        {
            flows.remove(&oldest);
        }
        flows.insert(client, flow);
    }
}

async fn relay(
    socket: Arc<UdpSocket>,
    port: AppPort,
    balancer: Arc<Balancer>,
    client: SocketAddr,
    mut queued: queue::Receiver,
) -> io::Result<()> {
    let mut upstream = port.connect(&balancer, client).await?;
    let (mut reader, mut writer) = tokio::io::split(&mut upstream.stream);
    let to_replica = async {
        while let Some(datagram) = queued.recv().await {
            let _counted = balancer.count_client(&port.app);
            write_datagram(&mut writer, &datagram.bytes).await?;
        }
        Ok(())
    };
    let to_client = async {
        loop {
            socket.send_to(&read_datagram(&mut reader).await?, client).await?;
        }
    };
    tokio::select! {
        ended = to_replica => ended,
        ended = to_client => ended,
    }
}
