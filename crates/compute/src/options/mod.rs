//! What a VM has beyond processors and memory.

mod disks;
mod image;
mod network;
mod program;

use std::collections::BTreeMap;

use base::ClusterVersion;
use minicbor::{Decode, Encode};

pub use disks::*;
pub use image::*;
pub use network::*;
pub use program::*;

/// The settings of a VM since cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct VmOptions {
    /// What the name of its image meant when it was chosen. None for the built-in image.
    #[n(0)]
    pub image: Option<ImageRef>,
    #[n(1)]
    pub program: Program,
    #[n(2)]
    pub network: Network,
    #[n(3)]
    pub disks: Disks,
    #[n(4)]
    pub policy: Policy,
    #[n(5)]
    pub limits: HostLimits,
    /// User data for cloud-init, for an image of a whole system.
    #[n(6)]
    pub cloud_init: Option<String>,
    /// The roles with which the guest uses its cluster. `None` keeps it out. Since cluster version 4.
    #[n(7)]
    pub roles: Option<Vec<auth::Grant>>,
    /// Set for VMs created since cluster version 4. Older ones keep the behaviour with which they were created.
    #[n(8)]
    pub conventions: Option<Conventions>,
}

impl VmOptions {
    /// The user's health check, or else the image's.
    #[must_use]
    pub fn health_check(&self) -> Option<&HealthCheck> {
        match (&self.program.health, self.conventions) {
            (own, None) => own.as_ref(),
            (Some(own), _) => (own.command != NO_HEALTH_CHECK).then_some(own),
            (None, _) => self.image.as_ref()?.config.health.as_deref().filter(|_| !self.program.attached),
        }
    }
}

impl crate::VmSpec {
    #[must_use]
    pub fn folders(&self) -> &[FolderMount] {
        self.options.as_ref().map_or(&[], |options| options.disks.folders())
    }

    /// The image that it boots, unless that is built in, and those of its folders.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        self.imported_image().into_iter().chain(self.folders().iter().map(|folder| &folder.image))
    }

    /// The first cluster version at which every node can store these settings.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let Some(options) = &self.options else { return ClusterVersion::V1 };
        if options.disks.folders.is_some()
            || options.program.extra_hosts.is_some()
            || options.disks.volumes.iter().any(|mount| mount.nocopy.is_some())
        {
            return ClusterVersion::V5;
        }
        let needs_version_4 = options.roles.is_some()
            || options.conventions.is_some()
            || options.program.secrets.iter().flatten().any(|secret| secret.file.is_some())
            || options.program.pid_1.is_some()
            || options.program.hostname.is_some();
        let own = if needs_version_4 { ClusterVersion::V4 } else { ClusterVersion::V3 };
        options.image.as_ref().map_or(own, |image| own.max(image.since()))
    }
}

/// The rules that a guest follows in addition to those of release 0.2.0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum Conventions {
    /// Plain names lead to VMs and apps, the image's health check counts, and a new volume gets the image's files.
    #[n(0)]
    Docker,
}

/// Where a VM runs, and what happens when it ends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Policy {
    #[n(0)]
    pub restart: Restart,
    /// It is started elsewhere when its node is lost, unless something ties it to that node.
    #[n(1)]
    pub failover: bool,
    /// Labels that its node must have.
    #[n(2)]
    pub labels: BTreeMap<String, String>,
    /// VMs with the same value avoid each other.
    #[n(3)]
    pub spread: Option<String>,
    /// The lease of the client that runs it. The VM and its console are deleted when that lease ends.
    #[n(4)]
    pub owner: Option<u64>,
    /// The app of which it is a replica. Since cluster version 4.
    #[n(5)]
    pub app: Option<String>,
    /// It waits rather than share a node with a VM of its spread group. Only replicas have this.
    #[n(6)]
    pub spread_required: Option<bool>,
    /// The attempt of a job that it carries out. Since cluster version 4.
    #[n(7)]
    pub attempt: Option<crate::job::AttemptOf>,
}

/// When a VM whose program ended is started again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum Restart {
    #[default]
    #[n(0)]
    OnFailure,
    #[n(1)]
    Always,
    #[n(2)]
    Never,
}

/// What a VM may use of its host, beyond what its size implies.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct HostLimits {
    /// Of one core.
    #[n(0)]
    pub cpu_percent: Option<u32>,
    #[n(1)]
    pub io_bytes_per_second: Option<u64>,
    #[n(2)]
    pub io_operations_per_second: Option<u64>,
}
