//! The target of a move: the steps of a [launch](crate::launch) that differ for a guest which comes from another host.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::NodeId;
use compute::migration::MigrationReport;
use guestnet::protocol::read;
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::machine::{Machine, platform};
use super::protocol::{FileName, Lane, Offer, OfferedDisk, Opening, Remainder, Sockets, ToSource, ToTarget};
use super::protocol::{register, send, splice, unexpected};
use super::{CAUSE_REPORTED_WITHIN, MET_WITHIN, PeerStream, files};
use crate::disks::monitor::{Monitor, said};
use crate::disks::{self, Disk, IncomingVolume};
use crate::event::{StartVm, VmEventKind};
use crate::image::{BOOT_FILES, BootFiles, Progress};
use crate::launch::{Host, LaunchError, launch};
use crate::running::Running;
use crate::template::CpuFeatures;

/// The folder for a kernel that this host does not have, in the VM's directory.
const BOOT_DIRECTORY: &str = "boot";
const EXPORTS_SOCKET: &str = "exports";
/// Unsynced data must not pile up in front of the node's log, or lengthen the pause.
const SYNC_EVERY: Duration = Duration::from_millis(200);

pub(crate) struct Order {
    pub id: u64,
    pub source: NodeId,
    pub events: mpsc::Sender<VmEventKind>,
    /// Completes when the move is committed.
    pub committed: oneshot::Receiver<()>,
}

/// Returns once the guest runs here, with the time for which it was halted.
pub(crate) async fn receive_guest(
    host: &Host,
    spec: &StartVm,
    order: Order,
    progress: Progress,
) -> Result<(Running, Duration), LaunchError> {
    let received = async {
        let mut incoming = Incoming::meet(host, spec, order).await?;
        let running = launch(host, spec, progress, Some(&mut incoming)).await?;
        running.session.guest.on_arrival(incoming.log_offset);
        Ok((running, incoming.halted_at.elapsed()))
    };
    let outcome = received.await;
    if matches!(outcome, Err(LaunchError::Source(_))) {
        sleep(CAUSE_REPORTED_WITHIN).await;
    }
    outcome
}

/// A guest on its way here.
pub(crate) struct Incoming {
    order: Order,
    directory: PathBuf,
    control: PeerStream,
    offer: Offer,
    log_offset: u64,
    /// When the source halted the guest, without the time that its message has taken.
    halted_at: Instant,
}

async fn open_lane(host: &Host, order: &Order, lane: Lane) -> Result<PeerStream, LaunchError> {
    let open = async {
        let mut stream = host.migrations.peers()?.open(order.source).await?;
        send(&mut stream, &Opening { id: order.id, lane }).await.map(|()| stream)
    };
    timeout(MET_WITHIN, open).await.map_err(io::Error::from).flatten().map_err(LaunchError::Source)
}

impl Incoming {
    /// Gets the source's offer, and checks it before anything is started.
    async fn meet(host: &Host, spec: &StartVm, order: Order) -> Result<Incoming, LaunchError> {
        let mut control = open_lane(host, &order, Lane::Control).await?;
        let first = timeout(2 * MET_WITHIN, read(&mut control)).await.map_err(io::Error::from).flatten();
        let ToTarget::Offer(offer) = first.map_err(LaunchError::Source)? else {
            return Err(LaunchError::Source(unexpected()));
        };
        let here = platform(&host.hypervisor().await?);
        if let Some(reason) = here.refusal(&offer.machine.platform, offer.machine.cpu_model.is_some()) {
            return Err(LaunchError::Incompatible(reason));
        }
        if !crate::backend::qemu::is_hardware(&offer.machine.hardware) {
            return Err(LaunchError::Incompatible("does not know all parts of the guest's machine".into()));
        }
        // What is left of an earlier stay must not pass for a part of this guest.
        let directory = host.directory(spec.id);
        disks::remove_roots(&directory).await.map_err(LaunchError::Copy)?;
        let mirrored =
            offer.disks.iter().filter(|disk| disk.serial == disks::saved::ROOT || disk.serial.starts_with("vol"));
        disks::check_space(&directory, mirrored.map(|disk| disk.used_bytes).sum()).map_err(LaunchError::Copy)?;
        Ok(Incoming { order, directory, control, offer: *offer, log_offset: 0, halted_at: Instant::now() })
    }

    pub fn machine(&self) -> &Machine {
        &self.offer.machine
    }

    pub fn clone_seed(&self) -> Option<[u8; 32]> {
        self.offer.clone_seed
    }

    fn offered(&self, serial: &str) -> Result<&OfferedDisk, LaunchError> {
        self.offer.disks.iter().find(|disk| disk.serial == serial).ok_or_else(|| LaunchError::Source(unexpected()))
    }

    pub fn root_bytes(&self) -> u64 {
        self.offered(disks::saved::ROOT).map_or(0, |disk| disk.bytes)
    }

    /// The files with which the guest has booted. They are copied unless this host has the same.
    pub async fn boot_files(&mut self, host: &Host) -> Result<Option<BootFiles>, LaunchError> {
        let Some(checksums) = self.offer.boot_checksums.clone() else { return Ok(None) };
        if let Some(found) = host.images.find(&checksums).await {
            return Ok(Some(found));
        }
        let boot = self.directory.join(BOOT_DIRECTORY);
        disks::unless_missing(std::fs::remove_dir_all(&boot))
            .and_then(|()| std::fs::create_dir(&boot))
            .map_err(LaunchError::Copy)?;
        for (index, name) in BOOT_FILES.iter().enumerate() {
            let create = |bytes, used_bytes| IncomingVolume::create(boot.join(name), bytes, used_bytes);
            files::fetch(&mut self.control, FileName::Boot(index), create).await?;
        }
        BootFiles::adopt(boot, checksums).await.map(Some).map_err(LaunchError::Copy)
    }

    /// Creates the files of the guest's local volumes. Those that it writes to stay empty for their mirrors.
    pub async fn local_volumes(&mut self, host: &Host, spec: &StartVm) -> Result<(), LaunchError> {
        let mounts = spec.options.iter().flat_map(|options| &options.disks.volumes).enumerate();
        for (index, mount) in mounts.filter(|(_, mount)| spec.volumes.iter().all(|grant| grant.volume != mount.id)) {
            // The removal of these files after an abort waits for this.
            let _reserved = host.volumes.reserve(mount.id).await;
            let offered = self.offered(&format!("vol{index}"))?;
            let mut copied: Vec<_> = offered.snapshots.iter().copied().map(Some).collect();
            if mount.read_only {
                copied.push(None);
            } else {
                let empty = host.volumes.receive(mount.id, None, offered.bytes, offered.used_bytes).await;
                empty.map_err(LaunchError::Copy)?.finish().await.map_err(LaunchError::Copy)?;
            }
            for snapshot in copied {
                let create = |bytes, used_bytes| host.volumes.receive(mount.id, snapshot, bytes, used_bytes);
                files::fetch(&mut self.control, FileName::Volume(mount.id, snapshot), create).await?;
            }
        }
        Ok(())
    }

    /// Replaces the seed of a whole system. The guest's has the agent of the release that started it.
    pub async fn seed(&mut self, all: &[Disk]) -> Result<(), LaunchError> {
        let Some(seed) = all.iter().find(|disk| disk.path.ends_with(disks::SEED_FILE)) else { return Ok(()) };
        let create = |bytes, used_bytes| IncomingVolume::create(seed.path.clone(), bytes, used_bytes);
        files::fetch(&mut self.control, FileName::Seed, create).await
    }

    /// Fills the waiting hypervisor and its disks. Returns once all of the guest is here, and durable where it has to be.
    pub async fn load(&mut self, host: &Host, spec: &StartVm, all: &[Disk]) -> Result<(), LaunchError> {
        let mut monitor = Monitor::connect(&self.directory).await.map_err(LaunchError::Load)?;
        if let Some(features) = &self.offer.cpu_features {
            let here = CpuFeatures::of_host(&mut monitor).await.map_err(LaunchError::Load)?;
            let missing = here.lacks(&CpuFeatures::decode(features));
            if !missing.is_empty() {
                return Err(LaunchError::Incompatible(format!("has a processor that lacks {}", missing.join(", "))));
            }
        }
        let mirrored: Vec<_> = all.iter().filter(|disk| !disk.read_only && !disk.is_export).collect();
        let mut splices = JoinSet::new();
        for (lane, socket) in listen(&mut monitor, &self.directory, &mirrored).await.map_err(LaunchError::Load)? {
            splices.spawn(splice(socket, open_lane(host, &self.order, lane).await?));
        }
        let lasting = mirrored.iter().filter(|disk| !disk.ephemeral).map(|disk| File::open(&disk.path).map(Into::into));
        let lasting: Vec<tokio::fs::File> = lasting.collect::<io::Result<_>>().map_err(LaunchError::Copy)?;
        let ready = ToSource::Ready(mirrored.iter().map(|disk| disk.serial.clone()).collect());
        send(&mut self.control, &ready).await.map_err(LaunchError::Source)?;

        let last = tokio::select! {
            last = read(&mut self.control) => last.map_err(LaunchError::Source)?,
            error = keep_syncing(&lasting, &self.directory) => return Err(LaunchError::Copy(error)),
        };
        let ToTarget::Finished(Remainder { network, log_offset, halted_us }) = last else {
            return Err(LaunchError::Source(unexpected()));
        };
        self.log_offset = log_offset;
        self.halted_at = Instant::now().checked_sub(Duration::from_micros(halted_us)).unwrap_or(self.halted_at);
        let loaded = async {
            monitor.finish_migration().await?;
            monitor.execute("nbd-server-stop", json!({})).await
        };
        let (loaded, synced) = tokio::join!(loaded, sync(&lasting));
        loaded.map_err(LaunchError::Load)?;
        synced.map_err(LaunchError::Copy)?;
        disks::keep_copied_root(&self.directory, spec).await.map_err(LaunchError::Copy)?;
        std::fs::write(self.directory.join(guestnet::LEGACY_FILE), network).map_err(LaunchError::Copy)
    }

    /// Asks for the commit, and waits for it however long that takes. An abort drops the launch.
    pub async fn commit(&mut self) -> Result<(), LaunchError> {
        let received = VmEventKind::Migration { id: self.order.id, report: MigrationReport::Received };
        let ended = || LaunchError::Source(io::ErrorKind::BrokenPipe.into());
        self.order.events.send(received).await.map_err(|_| ended())?;
        (&mut self.order.committed).await.map_err(|_| ended())
    }
}

/// Has the hypervisor export `disks` and wait for the memory. Returns its sockets.
async fn listen(monitor: &mut Monitor, directory: &Path, disks: &[&Disk]) -> io::Result<Vec<(Lane, UnixStream)>> {
    let sockets = Sockets::open(directory)?;
    monitor.pass_socket(EXPORTS_SOCKET, sockets.bind(EXPORTS_SOCKET)?.as_fd()).await?;
    monitor.execute("nbd-server-start", json!({ "addr": { "type": "fd", "data": { "str": EXPORTS_SOCKET } } })).await?;
    let drives = monitor.execute("query-block", json!({})).await?;
    let mut lanes = Vec::new();
    for Disk { serial, .. } in disks {
        let is_sought = |drive: &&Value| drive["device"] == **serial;
        let drive = drives.as_array().into_iter().flatten().find(is_sought).ok_or_else(|| said("a disk is missing"))?;
        let node = &drive["inserted"]["node-name"];
        let export = json!({ "type": "nbd", "id": serial, "name": serial, "node-name": node, "writable": true });
        monitor.execute("block-export-add", export).await?;
        lanes.push((Lane::Disk(serial.clone()), UnixStream::connect(sockets.path(EXPORTS_SOCKET)).await?));
    }
    lanes.push((Lane::Memory, register(monitor.begin_migration("migrate-incoming").await?)?));
    Ok(lanes)
}

/// Runs until it fails.
async fn keep_syncing(files: &[tokio::fs::File], directory: &Path) -> io::Error {
    loop {
        sleep(SYNC_EVERY).await;
        if let Err(error) = sync(files).await.and_then(|()| disks::check_space(directory, 0)) {
            return error;
        }
    }
}

async fn sync(files: &[tokio::fs::File]) -> io::Result<()> {
    for file in files {
        file.sync_data().await?;
    }
    Ok(())
}
