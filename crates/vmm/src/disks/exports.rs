//! Passes a hypervisor's connections for its replicated volumes to the node's NBD server.
//!
//! The socket says which volume is meant, so a hypervisor cannot ask for another one.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::GroupId;
use compute::VolumeGrant;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;

use crate::shim::{accept, exports::borrow, if_present};

const BORROW_PAUSE: Duration = Duration::from_millis(100);

type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

pub trait VolumeServer: Send + Sync {
    /// Waits until a hypervisor can open the volume without delay.
    fn await_available(&self, grant: VolumeGrant) -> Pending<'_, io::Result<()>>;
    /// Serves one connection to its end.
    fn serve(&self, grant: VolumeGrant, connection: UnixStream, standby: Standby) -> Pending<'_, ()>;
}

/// Says whether a guest is still on its way to this host. Until then its hypervisor may read, but must not take the volume
/// from the source.
#[derive(Clone, Default)]
pub struct Standby(Arc<AtomicBool>);

impl Standby {
    pub(crate) fn new(lasts: bool) -> Standby {
        Standby(Arc::new(lasts.into()))
    }

    #[must_use]
    pub fn lasts(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    pub(crate) fn end(&self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// A [`VolumeGrant`] in a VM's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Export {
    volume: u64,
    group: u64,
    revision: u64,
    writes: bool,
}

impl From<&VolumeGrant> for Export {
    fn from(&VolumeGrant { volume, group, revision, writes }: &VolumeGrant) -> Export {
        Export { volume, group: group.0, revision, writes }
    }
}

#[derive(Clone)]
pub(crate) struct Exports {
    /// Guests are adopted before there is one.
    server: watch::Sender<Option<Arc<dyn VolumeServer>>>,
    hang_ups: broadcast::Sender<u64>,
}

impl crate::Vmm {
    pub fn set_volume_server(&self, server: Arc<dyn VolumeServer>) {
        self.host.volumes.exports.server.send_replace(Some(server));
    }
}

impl Exports {
    pub(super) fn new() -> Exports {
        Exports { server: watch::Sender::new(None), hang_ups: broadcast::Sender::new(compute::VM_VOLUMES_MAX) }
    }

    pub(super) async fn server(&self) -> Arc<dyn VolumeServer> {
        let server = self.server.subscribe().wait_for(Option::is_some).await.ok().and_then(|server| server.clone());
        server.expect("the sender lives")
    }

    /// Closes the connections of a volume. QEMU learns its size only when it connects.
    pub(super) fn hang_up(&self, volume: u64) {
        // Its guest may have ended.
        let _ = self.hang_ups.send(volume);
    }

    /// Serves the guest in `directory` until its shim ends.
    pub(crate) fn serve(&self, directory: &Path, exports: &[Export], standby: Standby) {
        if !exports.is_empty() {
            tokio::spawn(self.clone().serve_guest(directory.to_owned(), exports.to_vec(), standby));
        }
    }

    async fn serve_guest(self, directory: PathBuf, exports: Vec<Export>, standby: Standby) {
        let (listeners, mut shim) = loop {
            match borrow(&directory).await {
                Ok(borrowed) if borrowed.0.len() == exports.len() => break borrowed,
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset
                    ) =>
                {
                    return;
                }
                // This process lacks descriptors.
                _ => tokio::time::sleep(BORROW_PAUSE).await,
            }
        };
        let _tasks: JoinSet<_> = listeners
            .into_iter()
            .zip(exports)
            .map(|(listener, it)| self.clone().listen(listener, it, standby.clone()))
            .collect();
        let _ = shim.read_u8().await;
    }

    /// A new connection replaces the one before.
    async fn listen(
        self,
        listener: UnixListener,
        Export { volume, group, revision, writes }: Export,
        standby: Standby,
    ) {
        let grant = VolumeGrant { volume, group: GroupId(group), revision, writes };
        let server = self.server().await;
        let mut hang_ups = self.hang_ups.subscribe();
        let mut serving = None;
        loop {
            tokio::select! {
                () = if_present(serving.as_mut()) => serving = None,
                connection = accept(&listener) => serving = Some(server.serve(grant, connection, standby.clone())),
                which = hang_ups.recv() => serving = serving.filter(|_| which != Ok(volume)),
            }
        }
    }
}
