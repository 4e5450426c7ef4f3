//! The contents of a node's disk, by the objects that an operator can delete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use engine::NodeStatus;
use metadata::Metadata;
use ports::{DiskItem, DiskItemKind, FileUsage, Ports};
use rpc::Call;

use crate::rights;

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
        sizes.insert((DiskItemKind::Volume, name), files.of_volume(volume).unwrap_or(0));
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

pub(crate) fn is_visible(call: &Call<Ports>, item: &DiskItem) -> bool {
    match item.kind {
        DiskItemKind::Topic => rights::sees_topic(call, &item.name),
        DiskItemKind::Vm => call.principal.sees(call.context.core.metadata().vm_owners().of(&item.name)),
        DiskItemKind::Volume | DiskItemKind::Image => call.principal.sees(&item.name),
        DiskItemKind::Journal | DiskItemKind::Other => true,
    }
}
