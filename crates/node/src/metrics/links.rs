//! The lag of links, which only the leader of `__meta` reports.

use std::collections::BTreeMap;

use ports::LinkLag;
use runtime::{Exposition, Kind};

pub(super) fn write(out: &mut Exposition, lags: &BTreeMap<String, LinkLag>) {
    out.family("muster_link_lag_records", Kind::Gauge, "Offsets of a link's source that are not copied yet.")
        .samples_by("link", lags.iter().filter_map(|(name, lag)| Some((name, lag.total()? as f64))));
    out.family(
        "muster_link_measured_timestamp_seconds",
        Kind::Gauge,
        "When that lag was measured, in seconds since 1970.",
    )
    .samples_by("link", lags.iter().map(|(name, lag)| (name, lag.measured.0 as f64 / 1e3)));
}
