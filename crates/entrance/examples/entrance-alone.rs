//! `entrance-alone HTTP HTTPS PEM SOCKET`: the entrance in front of one server on a Unix socket. `make bench WHAT=paths` measures it.

use std::sync::Arc;

use async_trait::async_trait;
use base::{NodeId, StartId, VmEpoch, VmId, VmIncarnation};
use compute::app::TrafficLimits;
use entrance::{Cluster, Connection, Entrance, RouteConfig, serve};
use metadata::Endpoint;
use metadata::balancing::NotConnected;
use tokio::net::{TcpListener, UnixStream};
use tokio::sync::OwnedSemaphorePermit;

#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

struct OneServer(String);

#[async_trait]
impl Cluster for OneServer {
    async fn dial(&self, _: Endpoint) -> Result<Connection, NotConnected> {
        let stream = UnixStream::connect(&self.0).await.map_err(|_| NotConnected::Refused)?;
        Ok(Connection::new(Box::new(stream), Vec::new()))
    }

    fn count_client(&self, _: &str) -> Option<OwnedSemaphorePermit> {
        None
    }

    fn is_up(&self, _: NodeId) -> bool {
        true
    }

    async fn challenge(&self, _: &str, _: &str) -> Option<String> {
        None
    }
}

// A node's runtime has the same scheduler.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, http, https, pem, socket] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: entrance-alone HTTP HTTPS PEM SOCKET".into());
    };
    let pem = std::fs::read_to_string(pem)?;
    let guest = StartId { vm: VmId(1), epoch: VmEpoch(1), incarnation: VmIncarnation(1) };
    let entrance =
        Arc::new(Entrance::new(Arc::new(OneServer(socket.clone())), runtime::Registry::new(), 443, Vec::new()));
    entrance.set_routes(vec![RouteConfig {
        route: "localhost".parse()?,
        app: "app".into(),
        endpoints: vec![Endpoint { node: NodeId(1), guest, port: 80, is_retired: false }],
        https_only: false,
        certificate: Some(tls::Identity::from_pem(&pem, &pem)?),
        limits: TrafficLimits::default(),
        is_elastic: false,
        maintenance: None,
    }]);
    tokio::spawn(serve(entrance.clone(), TcpListener::bind(http).await?, false));
    Ok(tokio::spawn(serve(entrance, TcpListener::bind(https).await?, true)).await?)
}
