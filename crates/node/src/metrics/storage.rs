//! Balancing and tiered storage.

use metadata::Metadata;
use ports::TierReport;
use runtime::Exposition;
use runtime::Kind::{Counter, Gauge};

pub(super) fn write(out: &mut Exposition, metadata: &Metadata, tier: &TierReport) {
    let moves = Vec::from_iter(metadata.partitions.values().filter_map(|it| Some(it.balancing()?.0.copied_bytes())));
    for (name, kind, help, value) in [
        ("muster_balance_moves", Gauge, "Groups whose replicas the balancer is moving.", moves.len() as u64),
        ("muster_balance_moving_bytes", Gauge, "The size of those replicas.", moves.iter().sum()),
        ("muster_tier_pending_bytes", Gauge, "Records that wait for this node to upload them.", tier.pending_bytes),
        ("muster_tier_uploaded_bytes_total", Counter, "Objects that it has written to the store.", tier.uploaded_bytes),
        ("muster_tier_downloaded_bytes_total", Counter, "Data that it has read from the store.", tier.downloaded_bytes),
        ("muster_tier_deleted_objects_total", Counter, "Objects that it has deleted.", tier.deleted_objects),
    ] {
        out.family(name, kind, help).sample(&[], value as f64);
    }
}
