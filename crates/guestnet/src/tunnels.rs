//! Tunnels: TCP connections of the guest that the daemon carries, each over a Unix socket of its own.
//!
//! The shim has dropped its privileges and cannot connect to the daemon. It asks over the uplink, and the daemon calls back.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::VmIncarnation;
use parking_lot::Mutex;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::limits::CONNECT_WITHIN;
use crate::packet::Flow;
use crate::protocol::{self, Connect, ToDaemon, Tunnel};
use crate::shared::{Shared, random};

/// After an error such as too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The requests that the daemon has not answered yet.
#[derive(Default)]
pub(crate) struct Tunnels {
    incarnation: VmIncarnation,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<UnixStream>>>,
}

impl Tunnels {
    pub fn new(incarnation: VmIncarnation) -> Tunnels {
        Tunnels { incarnation, waiting: Mutex::default() }
    }

    pub fn on_refused(&self, id: u64) {
        self.waiting.lock().remove(&id);
    }

    pub fn on_daemon_lost(&self) {
        self.waiting.lock().clear();
    }
}

/// Asks the daemon for a tunnel. While the daemon restarts, this waits.
pub(crate) async fn connect(shared: &Shared, flow: Flow) -> io::Result<UnixStream> {
    timeout(CONNECT_WITHIN, shared.uplink.until_attached()).await?;
    let tunnels = &shared.tunnels;
    let id = random();
    let (sender, answer) = oneshot::channel();
    tunnels.waiting.lock().retain(|_, sender| !sender.is_closed());
    tunnels.waiting.lock().insert(id, sender);
    let request = Connect { id, incarnation: tunnels.incarnation, to: flow.remote, guest_port: flow.guest_port };
    shared.uplink.send(&ToDaemon::Connect(request));
    timeout(CONNECT_WITHIN, answer).await?.map_err(|_| io::ErrorKind::ConnectionRefused.into())
}

/// Takes the daemon's calls. Only the daemon can reach the socket, and it sends its first message at once.
pub(crate) async fn serve(shared: Arc<Shared>, listener: UnixListener) {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        };
        let Ok(tunnel) = protocol::read(&mut stream).await else { continue };
        match tunnel {
            Tunnel::Accept(id) => {
                if let Some(waiting) = shared.tunnels.waiting.lock().remove(&id) {
                    // The guest may have given up.
                    let _ = waiting.send(stream);
                }
            }
        }
    }
}
