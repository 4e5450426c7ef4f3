//! A volume in the cluster's state. It is local to one node or replicated, and has one task at a time.

use base::{ErrorCode, GroupId, NodeId, VmId, Wall};
use minicbor::{Decode, Encode};

/// Volumes in a cluster.
pub const VOLUMES_MAX: usize = 4_096;
/// Volumes of one VM.
pub const VM_VOLUMES_MAX: usize = 8;
/// Snapshots of one volume.
pub const VOLUME_SNAPSHOTS_MAX: usize = 64;
/// Replicas of one volume.
pub const VOLUME_REPLICAS_MAX: u8 = 5;
/// The sizes that a volume can have. ext4 on the host takes no file of 16 TiB.
pub const VOLUME_MIB: std::ops::RangeInclusive<u64> = 16..=15 << 20;

/// The id of a volume, snapshot or task is the index in `__meta` of the command that asked for it, so none is used twice.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeRecord {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub name: String,
    /// The node with its files. For a replicated volume, the one that is to lead it and to carry out its tasks.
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
    /// `None` for a local volume. Since cluster version 5.
    #[n(11)]
    pub replication: Option<Replication>,
    /// Since cluster version 5.
    #[n(12)]
    pub draft: Option<VolumeDraft>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Replication {
    #[n(0)]
    pub replicas: u8,
    /// `None` until it is created.
    #[n(1)]
    pub group: Option<GroupId>,
}

/// One attempt of a task that copies. Each gets new groups, so an earlier attempt that still runs cannot harm it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeDraft {
    #[n(0)]
    pub id: u64,
    /// For a conversion, those of the snapshots follow that of the volume. There are none if the copies are files.
    #[n(1)]
    pub groups: Vec<GroupId>,
}

/// A step of a task that involves replicas or a second node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum VolumeStep {
    /// This node takes the task over.
    #[n(0)]
    Assign(#[n(0)] NodeId),
    /// This node begins an attempt.
    #[n(1)]
    Draft(#[n(0)] NodeId),
    /// The attempt with this id has succeeded.
    #[n(2)]
    Adopt(#[n(0)] u64),
}

/// The right of one start of a VM to use a replicated volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeGrant {
    #[n(0)]
    pub volume: u64,
    #[n(1)]
    pub group: GroupId,
    /// The index in `__meta` at which the start began.
    #[n(2)]
    pub revision: u64,
    #[n(3)]
    pub writes: bool,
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
    pub fn replicas(&self) -> u8 {
        self.replication.map_or(1, |it| it.replicas)
    }

    /// The replicas that it has once its task has succeeded.
    #[must_use]
    pub fn next_replicas(&self) -> u8 {
        if let Some(VolumeChange::Convert { replicas, .. }) = self.change() { *replicas } else { self.replicas() }
    }

    /// The node to which a local volume is tied.
    #[must_use]
    pub fn local_node(&self) -> Option<NodeId> {
        self.replication.is_none().then_some(self.node)
    }

    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.replication?.group
    }

    /// Its own group, and those of its snapshots and its draft.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        let drafted = self.draft.iter().flat_map(|draft| &draft.groups).copied();
        self.group().into_iter().chain(self.snapshots.iter().filter_map(|it| it.group)).chain(drafted)
    }

    #[must_use]
    pub fn is_converting(&self) -> bool {
        matches!(self.change(), Some(VolumeChange::Convert { .. }))
    }

    /// How it was lost, if it is.
    #[must_use]
    pub fn cause_of_loss(&self) -> &'static str {
        if self.replication.is_some() {
            "the recovery found no whole replica"
        } else {
            "its node was removed from the cluster"
        }
    }

    /// The record stands only for files that a failed creation or a conversion has left, until they are removed.
    #[must_use]
    pub fn is_leftover(&self) -> bool {
        self.succeeded.is_none() && self.change() == Some(&VolumeChange::Delete)
    }

    /// The node that carries out its task.
    #[must_use]
    pub fn worker(&self) -> NodeId {
        if let Some(VolumeChange::Convert { replicas: 1, node }) = self.change() { *node } else { self.node }
    }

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
    /// The snapshot of a replicated volume is replicated in the same way. Since cluster version 5.
    #[n(4)]
    pub group: Option<GroupId>,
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
        /// `None` for a local volume. Since cluster version 5.
        #[n(3)]
        replicas: Option<u8>,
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
    /// With one replica, the volume becomes local to `node`. Since cluster version 5.
    #[n(7)]
    Convert {
        #[n(0)]
        replicas: u8,
        #[n(1)]
        node: NodeId,
    },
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
            VolumeChange::Convert { .. } => "moving",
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
