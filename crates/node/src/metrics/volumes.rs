//! The replicas of volumes on this node.

use alerts::{ReplicaState, Sighting};
use engine::NodeStatus;
use metadata::Metadata;
use runtime::{Exposition, Kind};

use crate::limits::METRICS_OBJECTS_MAX;

#[derive(Default)]
pub(super) struct VolumeReplica {
    volume: String,
    is_ready: bool,
    status: volume::Status,
}

/// Those that are not ready come first, so that the limit on series does not hide them.
pub(super) fn collect(metadata: &Metadata, node: &NodeStatus) -> Vec<VolumeReplica> {
    let one = |(view, status): (&engine::GroupView, &volume::Status)| {
        let record = metadata.partitions.get(&view.group)?;
        let volume = metadata.volume_of(record).filter(|it| it.group() == Some(view.group))?.name.clone();
        let own = record.replicas.iter().find(|it| it.replica == view.replica)?;
        Some(VolumeReplica {
            volume,
            is_ready: ReplicaState::of(own, Sighting::Running(status)) == ReplicaState::Ready,
            status: status.clone(),
        })
    };
    let mut all: Vec<_> = node.volumes().filter_map(one).collect();
    all.sort_by_key(|it| it.is_ready);
    all.truncate(METRICS_OBJECTS_MAX);
    all
}

pub(super) fn write(replicas: &[VolumeReplica], out: &mut Exposition) {
    let mut family = |metric, kind, help, value: fn(&VolumeReplica) -> f64| {
        out.family(metric, kind, help).samples_by("volume", replicas.iter().map(|it| (&it.volume, value(it))));
    };
    family("muster_volume_replica_ready", Kind::Gauge, "1 if a volume's replica on this node confirms writes.", |it| {
        u8::from(it.is_ready).into()
    });
    family(
        "muster_volume_catch_up_ratio",
        Kind::Gauge,
        "Progress of that replica's catch-up or rebuild; 1 once it is ready.",
        |it| f64::from(it.status.catch_up_percent.unwrap_or(100 * u8::from(it.is_ready))) / 100.0,
    );
    family("muster_volume_written_bytes_total", Kind::Counter, "Data that it has applied from its log.", |it| {
        it.status.written_bytes as f64
    });
    family(
        "muster_volume_fetched_bytes_total",
        Kind::Counter,
        "Data that it has fetched in order to catch up.",
        |it| it.status.fetched_bytes as f64,
    );
    family("muster_volume_repaired_blocks_total", Kind::Counter, "Damaged blocks that it has replaced.", |it| {
        it.status.repaired_blocks as f64
    });
    family("muster_volume_lost_blocks", Kind::Gauge, "Damaged blocks of which no replica has a sound copy.", |it| {
        it.status.lost_blocks as f64
    });
}
