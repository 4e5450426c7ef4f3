//! A volume in the cluster's state. Its files are on one node, which carries out one task at a time.

use base::{ErrorCode, NodeId, VmId, Wall};
use minicbor::{Decode, Encode};

/// Volumes in a cluster.
pub const VOLUMES_MAX: usize = 4_096;
/// Volumes of one VM.
pub const VM_VOLUMES_MAX: usize = 8;
/// Snapshots of one volume.
pub const VOLUME_SNAPSHOTS_MAX: usize = 64;
/// The sizes that a volume can have. ext4 on the host takes no file of 16 TiB.
pub const VOLUME_MIB: std::ops::RangeInclusive<u64> = 16..=15 << 20;

/// The id of a volume, snapshot or task is the index in `__meta` of the command that asked for it, so none is used twice.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeRecord {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub node: NodeId,
    #[n(3)]
    pub size_mib: u64,
    #[n(4)]
    pub created: Wall,
    /// The oldest first.
    #[n(5)]
    pub snapshots: Vec<VolumeSnapshot>,
    /// What its node has yet to do.
    #[n(6)]
    pub task: Option<VolumeTask>,
    /// The latest task that failed.
    #[n(7)]
    pub failure: Option<VolumeFailure>,
    /// The latest task that succeeded. Until there is one, the volume has no file.
    #[n(8)]
    pub succeeded: Option<u64>,
    /// Set until the next writer runs, or a snapshot is restored. Since cluster version 4.
    #[n(9)]
    pub unclean: Option<UncleanShutdown>,
    /// Since cluster version 5.
    #[n(10)]
    pub owner: Option<VolumeOwner>,
}

/// The project for which a volume was created. Its name cannot tell, because a user's own volume may look alike.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeOwner {
    #[n(0)]
    pub project: String,
    /// Its content can be made again, so it is not backed up, and goes with the project.
    #[n(1)]
    pub is_cache: bool,
}

/// The last writer of a volume did not power off, so the volume may lack data.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct UncleanShutdown {
    /// The writer's name, if this happened at its deletion and no VM has taken the name since.
    #[n(0)]
    pub deleted_vm: Option<String>,
}

impl VolumeRecord {
    #[must_use]
    pub fn project(&self) -> Option<&str> {
        Some(&self.owner.as_ref()?.project)
    }

    #[must_use]
    pub fn is_cache(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.is_cache)
    }

    #[must_use]
    pub fn snapshot(&self, name: &str) -> Option<&VolumeSnapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.name == name)
    }

    /// The change that is in progress.
    #[must_use]
    pub fn change(&self) -> Option<&VolumeChange> {
        self.task.as_ref().map(|task| &task.change)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeSnapshot {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub size_mib: u64,
    #[n(3)]
    pub created: Wall,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeTask {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub change: VolumeChange,
}

/// A task, with the records that its host needs to carry it out.
pub struct VolumeWork {
    pub task: VolumeTask,
    pub volume: VolumeRecord,
    /// The volume that a clone is made from; otherwise the volume itself.
    pub source: VolumeRecord,
    /// The VMs that have `source`.
    pub users: Vec<VmId>,
}

/// What a user can ask for. The first two make a new volume.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum VolumeChange {
    #[n(0)]
    Create {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        size_mib: u64,
        /// Since cluster version 5.
        #[n(2)]
        owner: Option<VolumeOwner>,
    },
    #[n(1)]
    Clone {
        #[n(0)]
        source: String,
        #[n(1)]
        snapshot: Option<String>,
    },
    /// To so many MiB.
    #[n(2)]
    Grow(#[n(0)] u64),
    #[n(3)]
    Snapshot(#[n(0)] String),
    #[n(4)]
    Restore(#[n(0)] String),
    #[n(5)]
    DeleteSnapshot(#[n(0)] String),
    #[n(6)]
    Delete,
}

impl VolumeChange {
    /// The state of the volume meanwhile, as users see it.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match self {
            VolumeChange::Create { .. } => "creating",
            VolumeChange::Clone { .. } => "cloning",
            VolumeChange::Grow(_) => "growing",
            VolumeChange::Snapshot(_) => "snapshotting",
            VolumeChange::Restore(_) => "restoring",
            VolumeChange::DeleteSnapshot(_) => "deleting-snapshot",
            VolumeChange::Delete => "deleting",
        }
    }

    #[must_use]
    pub fn frees_space(&self) -> bool {
        matches!(self, VolumeChange::Delete | VolumeChange::DeleteSnapshot(_))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeFailure {
    #[n(0)]
    pub task: u64,
    #[n(1)]
    pub code: ErrorCode,
    #[n(2)]
    pub reason: String,
}
