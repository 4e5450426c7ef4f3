//! The use of this host, and the sizes of the objects on it. Of each kind, only the largest get a series.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::VmId;
use engine::NodeStatus;
use metadata::Metadata;
use operations::disk_contents;
use ports::{DiskItem, DiskItemKind, FileUsage, Load, VmReading};
use runtime::{Exposition, Kind};

use super::volumes::{self, VolumeReplica};
use crate::limits::METRICS_OBJECTS_MAX;

#[derive(Default)]
pub(super) struct Usage {
    load: Load,
    disk: Vec<DiskItem>,
    /// Largest first.
    partitions: Vec<PartitionSize>,
    vms: Vec<(String, VmReading)>,
    volumes: Vec<VolumeReplica>,
}

#[derive(Default)]
struct PartitionSize {
    topic: String,
    number: String,
    bytes: u64,
    records: i64,
}

impl Usage {
    pub fn new(metadata: &Metadata, status: &NodeStatus, files: &FileUsage, load: Load) -> Usage {
        let size = |replica: &engine::GroupView| {
            let partition = metadata.partitions.get(&replica.group).filter(|it| it.coordinates.is_none())?;
            let records = replica.high_watermark? - replica.log_start_offset?;
            Some(PartitionSize {
                topic: partition.topic.clone(),
                number: partition.partition.to_string(),
                bytes: replica.bytes?,
                records,
            })
        };
        let mut partitions: Vec<_> = status.groups.iter().filter_map(size).filter(|it| it.bytes > 0).collect();
        partitions.sort_by_key(|it| Reverse(it.bytes));
        let vms = load
            .now
            .vms
            .iter()
            .filter_map(|(id, vm)| Some((metadata.vms.get(&VmId(*id))?.name.clone(), *vm)))
            .collect();
        Usage {
            disk: disk_contents(metadata, status, files, 0),
            load,
            partitions,
            vms,
            volumes: volumes::collect(metadata, status),
        }
    }

    /// One series of each metric.
    pub fn example() -> Usage {
        let disk = OBJECTS.map(|(kind, ..)| DiskItem { kind, name: String::new(), bytes: 0 }).into();
        let load = Load { disk_full_in_ms: Some(0), ..Load::default() };
        Usage {
            load,
            disk,
            partitions: vec![PartitionSize::default()],
            vms: vec![Default::default()],
            volumes: vec![VolumeReplica::default()],
        }
    }

    pub fn write(&self, out: &mut Exposition, partitions_max: usize) {
        let now = &self.load.now;
        out.counter(
            "muster_host_cpu_busy_seconds_total",
            "Time for which the host's cores were busy, as the mean of all cores.",
            now.busy_ms as f64 / 1e3,
        );
        out.gauge(
            "muster_host_memory_used_bytes",
            "Memory in use on the host, without caches.",
            now.memory_used_bytes as f64,
        );
        out.gauge("muster_host_memory_size_bytes", "Memory of the host.", now.memory_total_bytes as f64);
        if let Some(ms) = self.load.disk_full_in_ms {
            out.gauge(
                "muster_data_dir_full_in_seconds",
                "Time until the file system is full. Missing unless it fills steadily.",
                ms as f64 / 1e3,
            );
        }
        out.family("muster_vm_cpu_seconds_total", Kind::Counter, "CPU time of a VM on this node, with its hypervisor.")
            .samples_by("vm", self.vms.iter().map(|(name, vm)| (name, vm.cpu_ms as f64 / 1e3)));
        out.family("muster_vm_memory_bytes", Kind::Gauge, "Resident memory of a VM on this node, with its hypervisor.")
            .samples_by("vm", self.vms.iter().map(|(name, vm)| (name, vm.memory_bytes as f64)));
        let largest = |kind| self.disk.iter().filter(move |item| item.kind == kind).take(METRICS_OBJECTS_MAX);
        for (kind, metric, label, help) in OBJECTS {
            out.family(metric, Kind::Gauge, help)
                .samples_by(label, largest(kind).map(|item| (&item.name, item.bytes as f64)));
        }
        volumes::write(&self.volumes, out);
        let mut records = BTreeMap::<&str, f64>::new();
        for partition in &self.partitions {
            *records.entry(&partition.topic).or_default() += partition.records as f64;
        }
        let topics =
            largest(DiskItemKind::Topic).filter_map(|item| Some((&item.name, *records.get(item.name.as_str())?)));
        out.family("muster_topic_records", Kind::Gauge, "Offsets that a topic's replicas on this node keep.")
            .samples_by("topic", topics);
        let mut by_partition = |metric, help, value: fn(&PartitionSize) -> f64| {
            let mut family = out.family(metric, Kind::Gauge, help);
            for it in self.partitions.iter().take(partitions_max) {
                family.sample(&[("topic", &it.topic), ("partition", &it.number)], value(it));
            }
        };
        by_partition(
            "muster_partition_bytes",
            "Size of the records that a replica keeps. Only the largest are listed.",
            |it| it.bytes as f64,
        );
        by_partition("muster_partition_records", "Offsets that a replica keeps. Only the largest are listed.", |it| {
            it.records as f64
        });
    }
}

/// Kind, metric, label and help.
const OBJECTS: [(DiskItemKind, &str, &str, &str); 4] = [
    (
        DiskItemKind::Topic,
        "muster_topic_bytes",
        "topic",
        "Size of the records that a topic's replicas on this node keep.",
    ),
    (
        DiskItemKind::Volume,
        "muster_volume_used_bytes",
        "volume",
        "Space that a volume takes on this node, with its snapshots.",
    ),
    (DiskItemKind::Image, "muster_image_used_bytes", "image", "Space that an image takes on this node."),
    (
        DiskItemKind::Vm,
        "muster_vm_disk_used_bytes",
        "vm",
        "Space that a VM takes on this node, without image and volumes.",
    ),
];
