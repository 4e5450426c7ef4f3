//! What a VM boots.

use base::ClusterVersion;
use minicbor::{Decode, Encode};

/// An imported image, by its content.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ImageRef {
    /// Identifies its one file on every node.
    #[n(0)]
    pub digest: String,
    #[n(1)]
    pub kind: ImageKind,
    /// Length of that file.
    #[n(2)]
    pub bytes: u64,
    #[n(3)]
    pub config: ImageConfig,
}

impl ImageRef {
    /// The first cluster version at which every node can store it.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let template = self.config.template.as_ref();
        if self.config.volumes.is_some() || template.is_some_and(|template| template.needs_version_5()) {
            ClusterVersion::V5
        } else if self.config.health.is_some() || self.kind == ImageKind::Template {
            ClusterVersion::V4
        } else {
            ClusterVersion::V3
        }
    }
}

/// What the file of an image holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum ImageKind {
    /// An ext4 file system, which is booted with muster's kernel.
    #[default]
    #[n(0)]
    Container,
    /// A qcow2 disk with its own boot loader and kernel.
    #[n(1)]
    System,
    /// A running VM, which is continued and not booted. Since cluster version 4.
    #[n(2)]
    Template,
}

/// The defaults of a container image, as in the OCI image specification. Empty means not set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ImageConfig {
    #[n(0)]
    pub entrypoint: Vec<String>,
    #[n(1)]
    pub command: Vec<String>,
    /// Each `NAME=VALUE`.
    #[n(2)]
    pub env: Vec<String>,
    #[n(3)]
    pub user: String,
    #[n(4)]
    pub workdir: String,
    #[n(5)]
    pub stop_signal: String,
    /// Docker's `HEALTHCHECK`. Since cluster version 4.
    #[n(6)]
    pub health: Option<Box<super::HealthCheck>>,
    /// Set for [`ImageKind::Template`].
    #[n(7)]
    pub template: Option<Box<Template>>,
    /// The paths of Docker's `VOLUME`. Never empty. Since cluster version 5.
    #[n(8)]
    pub volumes: Option<Vec<String>>,
}

/// The contents of a template's file, which begins with the guest's memory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Template {
    #[n(0)]
    pub cpus: u32,
    #[n(1)]
    pub memory_mib: u64,
    /// The hypervisor and the processor on which it was saved. It runs on no other.
    #[n(2)]
    pub platform: String,
    /// QEMU's migration stream, without the memory.
    #[n(3)]
    pub state: Extent,
    /// By serial number, in the order of their devices. The root disk is in qcow2, and the others are raw.
    #[n(4)]
    pub disks: Vec<(String, Extent)>,
    /// The features that the guest's processor had under KVM, as QEMU names them, one a line. The list is in the file,
    /// because every clone's record has a copy of this struct. Since cluster version 5.
    #[n(5)]
    pub cpu_features: Option<Extent>,
    /// The VM that was saved had egress rules, which its clones do not inherit. Since cluster version 5.
    #[n(6)]
    pub had_egress_rules: Option<bool>,
    /// The named processor model that the guest had under KVM. Since cluster version 5.
    #[n(7)]
    pub cpu_model: Option<String>,
    /// The bytes of memory that the guest had beyond `memory_mib`. Since cluster version 5.
    #[n(8)]
    pub memory_padding: Option<u64>,
}

impl Template {
    fn needs_version_5(&self) -> bool {
        self.cpu_features.is_some()
            || self.had_egress_rules.is_some()
            || self.cpu_model.is_some()
            || self.memory_padding.is_some()
    }
}

/// A part of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Extent {
    #[n(0)]
    pub offset: u64,
    #[n(1)]
    pub bytes: u64,
}
