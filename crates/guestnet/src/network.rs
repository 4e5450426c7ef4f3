//! [`Network`]: binds the sockets of a guest's network, and runs its tasks.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::{VmEpoch, VmIncarnation};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::guest_link::{Presence, write_frames};
use crate::limits::GUEST_QUEUE;
use crate::policy::Policy;
use crate::publish::{self, Listener, Ports};
use crate::router::{Legacy, Router};
use crate::shared::Shared;
use crate::tunnels::{self, Tunnels};
use crate::uplink::{self, Uplink};
use crate::{protocol, queue};

/// In the directory of a guest that moves here. The daemon fills it with the state of the guest's former network.
pub const LEGACY_FILE: &str = "network.legacy";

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
    /// The guest moves here, and [`LEGACY_FILE`] is filled before the network runs.
    pub inherits: bool,
}

/// A network whose sockets are bound. Clients can connect already, and wait until it runs.
pub struct Network {
    config: Config,
    policy: Policy,
    pub(crate) published: Vec<Listener>,
    daemon: UnixListener,
    tunnels: UnixListener,
    legacy: Option<File>,
    is_relay: Arc<AtomicBool>,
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
        let legacy = config.inherits.then(|| File::create_new(config.directory.join(LEGACY_FILE))).transpose()?;
        Ok(Network { config, policy, published, daemon, tunnels, legacy, is_relay: Arc::default() })
    }

    /// Becomes true when the guest has moved away. The network then outlives its hypervisor, for the sake of its connections.
    #[must_use]
    pub fn is_relay(&self) -> Arc<AtomicBool> {
        self.is_relay.clone()
    }

    /// # Errors
    /// If the process has too many open files.
    pub fn ports(&self) -> io::Result<Ports> {
        Ports::of(&self.published)
    }

    /// Serves the guest at the other end of `frames`, a socket of QEMU's `-netdev socket`, until that is closed. If the guest
    /// moves away, it runs until its last connection has ended.
    ///
    /// # Errors
    /// If the hypervisor does not keep to the framing.
    pub async fn run(self, frames: UnixStream) -> io::Result<()> {
        let (reader, writer) = frames.into_split();
        let (to_guest, mut for_guest) = mpsc::channel(GUEST_QUEUE);
        let (arrivals, arrived) = mpsc::channel(GUEST_QUEUE);
        let (to_daemon, for_daemon) = queue::channel();
        let tunnels = Tunnels::new(VmIncarnation(self.config.incarnation));
        let shared =
            Arc::new(Shared::new(to_guest, Uplink::new(to_daemon), self.policy, tunnels, self.config.name_servers));
        let mut tasks = JoinSet::new();
        let mut router = Router::new(shared.clone());
        if let Some(file) = self.legacy {
            router.inherit(read_legacy(file)?, &mut tasks);
        }
        let ports = Ports::of(&self.published)?;
        publish::serve(self.published, &arrivals, &mut tasks)?;
        let daemon = tokio::net::UnixListener::from_std(self.daemon)?;
        tasks.spawn(uplink::serve(shared.clone(), daemon, VmEpoch(self.config.epoch), for_daemon));
        tasks.spawn(tunnels::serve(
            shared.clone(),
            tokio::net::UnixListener::from_std(self.tunnels)?,
            arrivals.clone(),
        ));
        let mut writing = JoinSet::new();
        let presence = shared.presence.subscribe();
        writing.spawn(async move { (write_frames(&mut for_guest, writer, presence).await, for_guest) });
        let departure = match router.run(reader, arrived).await {
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                return Ok(());
            }
            ended => ended?,
        };
        self.is_relay.store(true, Ordering::SeqCst);
        shared.presence.send_replace(Presence::Gone);
        tasks.shutdown().await;
        ports.close();
        let (recorded, for_guest) = writing.join_next().await.expect("it was spawned above")?;
        router.relay(departure, recorded, for_guest).await
    }
}

fn read_legacy(mut file: File) -> io::Result<Legacy> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    wire::decode(&bytes).map_err(io::Error::other)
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
