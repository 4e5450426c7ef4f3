//! The contents of a node's disk, by the objects that an operator can delete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::VmId;
use engine::NodeStatus;
use metadata::Metadata;
use minicbor::{Decode, Encode};
use rpc::{Call, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostCall, Ports, rights};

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
    pub(crate) fn title(&self) -> String {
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

    pub(crate) fn is_visible(&self, call: &Call<Ports>) -> bool {
        match self.kind {
            DiskItemKind::Topic => rights::sees_topic(call, &self.name),
            DiskItemKind::Vm => call.principal.sees(call.context.core.metadata().vm_owners().of(&self.name)),
            DiskItemKind::Volume | DiskItemKind::Image => call.principal.sees(&self.name),
            DiskItemKind::Journal | DiskItemKind::Other => true,
        }
    }
}

/// Divides the `used_bytes` of a node's file system among the objects on it, largest first.
#[must_use]
pub fn disk_contents(metadata: &Metadata, status: &NodeStatus, files: &FileUsage, used_bytes: u64) -> Vec<DiskItem> {
    let mut sizes: BTreeMap<(DiskItemKind, &str), u64> = BTreeMap::new();
    for replica in &status.groups {
        if let Some(partition) = metadata.partitions.get(&replica.group).filter(|it| it.coordinates.is_none()) {
            *sizes.entry((DiskItemKind::Topic, &partition.topic)).or_default() += replica.bytes.unwrap_or(0);
        }
    }
    sizes.insert((DiskItemKind::Journal, ""), files.journal_bytes.saturating_sub(sizes.values().sum()));
    for (name, volume) in &metadata.volumes {
        sizes.insert((DiskItemKind::Volume, name), files.volumes.get(&volume.id).copied().unwrap_or(0));
    }
    let mut images = files.images.clone();
    for (name, record) in &metadata.images {
        sizes.insert((DiskItemKind::Image, name), images.remove(&record.image.digest).unwrap_or(0));
    }
    for vm in metadata.vms.values() {
        sizes.insert((DiskItemKind::Vm, &vm.name), files.vms.get(&vm.id).copied().unwrap_or(0));
    }
    // An image without a name, such as the state of a suspended VM, stays for the sake of a VM.
    for (vm, image) in metadata.image_users() {
        *sizes.entry((DiskItemKind::Vm, &vm.name)).or_default() += images.remove(&image.digest).unwrap_or(0);
    }
    sizes.insert((DiskItemKind::Other, ""), used_bytes.saturating_sub(sizes.values().sum()));
    sizes.retain(|_, bytes| *bytes > 0);
    let mut items: Vec<_> =
        sizes.into_iter().map(|((kind, name), bytes)| DiskItem { kind, name: name.to_owned(), bytes }).collect();
    items.sort_by_key(|item| Reverse(item.bytes));
    items
}

/// As `df` counts: blocks that are reserved for root are neither used nor free.
pub(crate) fn percent(used_bytes: u64, free_bytes: u64) -> u64 {
    used_bytes.saturating_mul(100).checked_div(used_bytes.saturating_add(free_bytes)).unwrap_or(0)
}
