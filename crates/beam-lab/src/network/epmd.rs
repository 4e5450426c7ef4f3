//! Answers as EPMD, with the ports of proxies in place of the nodes' own.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::messages::{Registration, Request, names_response, port_response};
use super::{Listener, Network, Registered, State, proxy, read_message};
use crate::limits::FIRST_MESSAGE_TIMEOUT;

/// Creations up to this one belong to the old protocol.
const OLD_CREATION_MAX: u32 = 3;

pub(super) async fn serve(network: Arc<Network>, mut stream: TcpStream) -> io::Result<()> {
    let message = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, read_message(&mut stream)).await??;
    let response = match Request::decode(&message).ok_or(io::ErrorKind::InvalidData)? {
        Request::Register(registration) => return register(network, stream, registration).await,
        Request::Port(name) => {
            port_response(network.state.lock().registered.get(&name).map(|node| (&node.registration, node.proxy_port)))
        }
        Request::Names => names_response(
            network.epmd_port,
            network.state.lock().registered.iter().map(|(name, node)| (name, node.proxy_port)),
        ),
    };
    stream.write_all(&response).await
}

/// A node is registered for as long as it keeps this connection open.
async fn register(network: Arc<Network>, mut stream: TcpStream, registration: Registration) -> io::Result<()> {
    let name = &registration.name;
    let listener = Listener::bind(&network.addresses, 0).await;
    let listener =
        listener.inspect_err(|error| network.log(format!("{name} refused: no port for its proxy: {error}")))?;
    let creation =
        network.state.lock().register(Registered { registration: registration.clone(), proxy_port: listener.port });
    let response = registration.response(creation);
    if creation.is_none() {
        network.log(format!("{name} refused: the name is in use"));
        return stream.write_all(&response).await;
    }
    network.log(format!("{name} registered"));
    if stream.write_all(&response).await.is_ok() {
        tokio::select! {
            _ = stream.read_u8() => {}
            () = listener.serve(|caller| proxy::serve(network.clone(), caller, registration.clone())) => {}
        }
    }
    network.state.lock().registered.remove(name);
    network.log(format!("{name} unregistered"));
    Ok(())
}

impl State {
    /// Gives the node's creation, which tells it from earlier nodes of its name. None if the name is in use.
    fn register(&mut self, node: Registered) -> Option<u32> {
        let name = node.registration.name.clone();
        if self.registered.contains_key(&name) {
            return None;
        }
        self.known.insert(name.clone());
        self.registered.insert(name, node);
        self.registrations += 1;
        Some(OLD_CREATION_MAX + self.registrations)
    }
}
