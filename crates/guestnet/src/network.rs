//! [`Network`]: binds the sockets of a guest's network, and runs its tasks.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::{VmEpoch, VmIncarnation};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::limits::{BATCH_BYTES, GUEST_QUEUE};
use crate::policy::Policy;
use crate::publish::{self, Listener, Ports};
use crate::router::Router;
use crate::shared::Shared;
use crate::tunnels::{self, Tunnels};
use crate::uplink::{self, Uplink};
use crate::{protocol, queue};

/// The network of one start of a VM.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Config {
    /// The VM's directory, where the daemon looks for the network's socket.
    pub directory: PathBuf,
    pub epoch: u64,
    pub incarnation: u64,
    /// Whether the VM has a role.
    pub uses_cluster: bool,
    /// Whether `NAME` stands for `NAME.muster`.
    pub plain_names: bool,
    /// Each the text of a [`compute::PublishedPort`].
    pub publish: Vec<String>,
    /// As in [`compute::Network`].
    pub egress: Option<Vec<String>>,
    /// In place of those in /etc/resolv.conf.
    pub name_servers: Option<Vec<SocketAddr>>,
}

/// A network whose sockets are bound. Clients can connect already, and wait until it runs.
pub struct Network {
    config: Config,
    policy: Policy,
    pub(crate) published: Vec<Listener>,
    daemon: UnixListener,
    tunnels: UnixListener,
}

impl Network {
    /// Does everything that may need privileges, and raises the process's limit of open files. Needs no runtime.
    ///
    /// # Errors
    /// A port that cannot be bound, with what to do about it.
    pub fn bind(config: Config) -> io::Result<Network> {
        let rules = config.egress.as_ref().map(|rules| rules.iter().map(|rule| rule.parse()).collect());
        let mut policy = Policy::new(rules.transpose().map_err(io::Error::other::<compute::NetworkError>)?);
        policy.uses_cluster = config.uses_cluster;
        policy.plain_names = config.plain_names;
        let ports = compute::Network::parse_publish(&config.publish).map_err(io::Error::other)?;
        let published = ports.iter().map(Listener::bind).collect::<io::Result<_>>()?;
        let failed = |error| {
            io::Error::other(format!("cannot create the network's socket in {}: {error}", config.directory.display()))
        };
        let daemon = listen(&config.directory, protocol::UPLINK_SOCKET).map_err(failed)?;
        let tunnels = listen(&config.directory, protocol::TUNNEL_SOCKET).map_err(failed)?;
        // If this fails, connections are refused earlier than the limits say.
        let maximum = getrlimit(Resource::Nofile).maximum;
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
        Ok(Network { config, policy, published, daemon, tunnels })
    }

    /// # Errors
    /// If the process has too many open files.
    pub fn ports(&self) -> io::Result<Ports> {
        Ports::of(&self.published)
    }

    /// Serves the guest at the other end of `frames`, a socket of QEMU's `-netdev socket`, until that is closed.
    ///
    /// # Errors
    /// If the hypervisor does not keep to the framing.
    pub async fn run(self, frames: UnixStream) -> io::Result<()> {
        let (reader, writer) = frames.into_split();
        let (to_guest, for_guest) = mpsc::channel(GUEST_QUEUE);
        let (arrivals, arrived) = mpsc::channel(GUEST_QUEUE);
        let (to_daemon, for_daemon) = queue::channel();
        let tunnels = Tunnels::new(VmIncarnation(self.config.incarnation));
        let shared =
            Arc::new(Shared::new(to_guest, Uplink::new(to_daemon), self.policy, tunnels, self.config.name_servers));
        let mut tasks = JoinSet::new();
        publish::serve(self.published, &arrivals, &mut tasks)?;
        let daemon = tokio::net::UnixListener::from_std(self.daemon)?;
        tasks.spawn(uplink::serve(shared.clone(), daemon, VmEpoch(self.config.epoch), for_daemon));
        tasks.spawn(tunnels::serve(
            shared.clone(),
            tokio::net::UnixListener::from_std(self.tunnels)?,
            arrivals.clone(),
        ));
        tasks.spawn(write_frames(for_guest, writer));
        match Router::new(shared).run(reader, arrived).await {
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => Ok(()),
            ended => ended,
        }
    }
}

fn listen(directory: &Path, name: &str) -> io::Result<UnixListener> {
    let directory = File::open(directory)?;
    let path = protocol::socket_in(&directory, name);
    // That of an earlier start. If it stays, binding says so.
    let _ = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Ends when the hypervisor is gone, which the reader notices too.
pub(crate) async fn write_frames(mut queue: mpsc::Receiver<Vec<u8>>, mut writer: OwnedWriteHalf) {
    while let Some(mut batch) = queue.recv().await {
        while batch.len() < BATCH_BYTES
            && let Ok(more) = queue.try_recv()
        {
            batch.extend_from_slice(&more);
        }
        if writer.write_all(&batch).await.is_err() {
            return;
        }
    }
}
