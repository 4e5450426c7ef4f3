//! The disks of a guest: its image, its root disk, its volumes, and the seed of a whole system.
//!
//! Invariants: the host never mounts or repairs what a guest has written, and never guesses a format. A file that is to
//! last gets its name only once it is complete and synced.

mod copy;
mod exports;
mod files;
mod incoming;
mod live;
mod mirror;
pub(crate) mod monitor;
mod root;
pub(crate) mod saved;
mod seed;
mod store;
mod tasks;

use std::io;
use std::path::{Path, PathBuf};

use compute::ImageKind;

pub use self::copy::CopyProgress;
pub(crate) use self::exports::Export;
pub use self::exports::{Standby, VolumeServer};
pub use self::incoming::IncomingVolume;
pub(crate) use self::root::{has_kept_root, keep_copied_root, remove_roots};
pub(crate) use self::seed::FILE as SEED_FILE;
use self::store::Reservation;
pub(crate) use self::store::VolumeStore;
use crate::event::StartVm;
use crate::launch::Host;
pub(crate) use files::{check_space, explain, find_tool, unless_missing};

/// Which disk of a guest could not be made ready.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    #[error("cannot prepare the root disk: {}", files::explain(.0))]
    Root(io::Error),
    #[error("cannot write the data for cloud-init: {}", files::explain(.0))]
    Seed(io::Error),
    #[error("cannot attach volume {name}: {}", files::explain(.error))]
    Volume { name: String, error: io::Error },
}

/// How a file holds a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Format {
    Raw,
    Qcow2,
}

/// One disk of a guest. Keep it until the hypervisor has opened the file: so long, nothing else touches a volume.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) path: PathBuf,
    pub(crate) format: Format,
    pub(crate) read_only: bool,
    /// By which the guest finds it.
    pub(crate) serial: String,
    /// The qcow2 file with the blocks that this one lacks.
    pub(crate) backing: Option<PathBuf>,
    /// The disk, or its backing file if it has one, is only this part of a template.
    pub(crate) extent: Option<compute::Extent>,
    /// It is discarded when the guest ends, so it is never synced.
    pub(crate) ephemeral: bool,
    pub(crate) volume: Option<Reservation>,
    /// `path` is the socket of an NBD server.
    pub(crate) is_export: bool,
}

impl Disk {
    /// A raw file that the guest only reads.
    pub(crate) fn read_only(path: impl Into<PathBuf>, serial: &str) -> Disk {
        Disk { read_only: true, ..Disk::writable(path, serial) }
    }

    pub(crate) fn writable(path: impl Into<PathBuf>, serial: &str) -> Disk {
        let (path, serial) = (path.into(), serial.to_owned());
        Disk {
            path,
            format: Format::Raw,
            read_only: false,
            serial,
            backing: None,
            extent: None,
            ephemeral: false,
            volume: None,
            is_export: false,
        }
    }
}

/// Creates what a start of the VM needs, and lists its disks. `image` is the file of its image. For a guest that moves
/// here, `copied_root` is the size of its root disk.
pub(crate) async fn prepare(
    host: &Host,
    spec: &StartVm,
    image: Option<&Path>,
    copied_root: Option<u64>,
) -> Result<Vec<Disk>, DiskError> {
    let Some(options) = &spec.options else { return Ok(Vec::new()) };
    if let Some((template, file)) = options.template().zip(image) {
        return saved::of_clone(&host.directory(spec.id), template, file).await.map_err(DiskError::Root);
    }
    let mut disks = Vec::new();
    if let Some((image, file)) = options.image.as_ref().zip(image) {
        let directory = host.directory(spec.id);
        let root = match copied_root {
            Some(bytes) => root::prepare_copy(&directory, &options.disks, image, file, bytes).await,
            None => root::prepare(&directory, &options.disks, image, file).await,
        };
        disks.push(root.map_err(DiskError::Root)?);
        disks.push(match image.kind {
            ImageKind::Container | ImageKind::Template => Disk::read_only(file, "image"),
            ImageKind::System => {
                seed::prepare(&directory, spec, options.cloud_init.as_deref()).await.map_err(DiskError::Seed)?
            }
        });
    }
    // By id, so that two VMs that read the same volumes cannot wait for each other.
    let mut mounts: Vec<_> = options.disks.volumes.iter().enumerate().collect();
    mounts.sort_by_key(|(_, mount)| mount.id);
    for (index, mount) in mounts {
        let serial = format!("vol{index}");
        let attached = match spec.volumes.iter().position(|grant| grant.volume == mount.id) {
            // A guest that moves here does not wait for itself to let go of the volume.
            Some(number) if copied_root.is_some() => {
                Ok(host.volumes.export(spec.volumes[number], number, &serial).await)
            }
            Some(number) => host.volumes.attach_export(spec.volumes[number], number, &serial).await,
            None => host.volumes.attach(mount, &serial).await,
        };
        disks.push(attached.map_err(|error| DiskError::Volume { name: mount.name.clone(), error })?);
    }
    Ok(disks)
}

/// The hypervisor has opened its disks, or has failed. An ephemeral one loses its name, so that its space is freed however
/// the guest ends.
pub(crate) fn opened(disks: Vec<Disk>) {
    for disk in disks.into_iter().filter(|disk| disk.ephemeral) {
        if let Err(error) = std::fs::remove_file(&disk.path) {
            tracing::warn!(file = %disk.path.display(), %error, "this root disk stays until the VM starts again");
        }
    }
}
