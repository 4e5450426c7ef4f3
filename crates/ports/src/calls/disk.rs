//! Asks a node what takes space on its disk.

use std::collections::BTreeMap;

use base::VmId;
use minicbor::{Decode, Encode};
use rpc::human;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// Asks a node how much space its files take.
#[derive(Clone, Copy, Encode, Decode)]
pub struct GetFiles {
    /// Also measure the journal, which can have a file for each partition.
    #[n(0)]
    pub with_journal: bool,
}

impl HostCall for GetFiles {
    const SERVICE: &'static str = "usage.files";
    const IS_QUESTION: bool = true;
    type Answer = FileUsage;
}

/// Bytes on the disk, without the holes of sparse files.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct FileUsage {
    /// By id, with their snapshots.
    #[n(0)]
    pub volumes: BTreeMap<u64, u64>,
    #[n(1)]
    pub vms: BTreeMap<VmId, u64>,
    /// By digest.
    #[n(2)]
    pub images: BTreeMap<String, u64>,
    #[n(3)]
    pub journal_bytes: u64,
    /// The images of replicated volumes and of their snapshots.
    #[n(4)]
    #[cbor(default)]
    pub replicas: BTreeMap<base::GroupId, u64>,
}

impl FileUsage {
    /// The space that a volume takes on the node, with its snapshots.
    #[must_use]
    pub fn of_volume(&self, volume: &compute::VolumeRecord) -> Option<u64> {
        let replicas = volume.groups().filter_map(|group| self.replicas.get(&group));
        replicas.chain(self.volumes.get(&volume.id)).copied().reduce(|sum, bytes| sum + bytes)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum DiskItemKind {
    #[n(0)]
    Topic,
    #[n(1)]
    Volume,
    #[n(2)]
    Vm,
    #[n(3)]
    Image,
    /// The rest of the journal: the cluster's state, indexes, space kept ahead, and deleted records that are about to go.
    #[n(4)]
    Journal,
    /// All other files on the same file system.
    #[n(5)]
    Other,
}

/// Something that takes space on a node's disk.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct DiskItem {
    #[n(0)]
    pub kind: DiskItemKind,
    /// Empty for `journal` and `other`.
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub bytes: u64,
}

impl DiskItem {
    /// Such as `topic orders`.
    pub fn title(&self) -> String {
        let name = human::one_line(&self.name);
        match self.kind {
            DiskItemKind::Topic => format!("topic {name}"),
            DiskItemKind::Volume => format!("volume {name}"),
            DiskItemKind::Vm => format!("VM {name}"),
            DiskItemKind::Image => format!("image {name}"),
            DiskItemKind::Journal => "the journal's reserve".to_owned(),
            DiskItemKind::Other => "other files on the host".to_owned(),
        }
    }
}

/// As `df` counts: blocks that are reserved for root are neither used nor free.
pub fn disk_percent(used_bytes: u64, free_bytes: u64) -> u64 {
    used_bytes.saturating_mul(100).checked_div(used_bytes.saturating_add(free_bytes)).unwrap_or(0)
}
