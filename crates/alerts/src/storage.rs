//! The alerts of balancing and of tiered storage.

use std::collections::BTreeMap;

use base::Millis;
use metadata::Alert;
use metadata::AlertSeverity::{Critical, Warning};
use ports::node_name;

use crate::Facts;
use crate::kinds::alert;

/// A move may take this long, and so many times what its size needs at the full rate.
const MOVE_GRACE: Millis = Millis(600_000);
const MOVE_SLOWNESS_MAX: u64 = 4;

pub(crate) fn stalled_moves(facts: &Facts<'_>) -> Vec<Alert> {
    let stalled = facts.metadata.partitions.values().find_map(|partition| {
        let (begun, since) = partition.balancing()?;
        let expected_ms = begun.copied_bytes() * 1_000 / facts.metadata.balancing_rate(partition)?;
        (facts.now > since.plus(Millis(MOVE_GRACE.0 + MOVE_SLOWNESS_MAX * expected_ms))).then(|| partition.title())
    });
    let remedy = "see `muster cluster balance`; raise balance.rate.bytes, or end the move with balance.enable=false";
    Vec::from_iter(stalled.map(|title| {
        alert(
            "balance_stalled",
            "cluster",
            Warning,
            &format!("the move of {title} takes far longer than it should"),
            remedy,
        )
    }))
}

pub(crate) fn failing_store(facts: &Facts<'_>) -> Vec<Alert> {
    if facts.metadata.tiers.store.is_none() {
        // Only a restore makes such a topic.
        let summary = facts
            .metadata
            .topics
            .values()
            .find(|it| it.is_tiered())
            .map(|it| format!("topic {} is tiered, but there is no store", it.name));
        return Vec::from_iter(
            summary.map(|summary| alert("tier_failing", "cluster", Warning, &summary, "run `muster tier configure`")),
        );
    }
    let failing = facts.reports.iter().filter_map(|(node, report)| {
        let name = node_name(facts.metadata, *node);
        let summary = format!("tiered storage fails on {name}: {}", report.tier.as_ref()?.problem.as_ref()?);
        let remedy = "records stay on the disks until it works again; see `muster tier status`";
        Some(Alert { reported_by: Some(*node), ..alert("tier_failing", &name, Warning, &summary, remedy) })
    });
    failing.collect()
}

pub(crate) fn lost_objects(facts: &Facts<'_>) -> Vec<Alert> {
    let mut by_partition = BTreeMap::new();
    for (node, report) in &facts.reports {
        for (group, summary) in report.tier.iter().flat_map(|tier| &tier.losses) {
            let Some(partition) = facts.metadata.partitions.get(group) else { continue };
            let remedy = "put the object back, or move consumers past these offsets";
            by_partition.insert(
                group,
                Alert {
                    reported_by: Some(*node),
                    ..alert("tier_object_lost", &partition.title(), Critical, summary, remedy)
                },
            );
        }
    }
    by_partition.into_values().collect()
}

pub(crate) fn old_copies(facts: &Facts<'_>) -> Vec<Alert> {
    let copies = facts.reports.iter().filter_map(|(node, report)| {
        let (name, object) = (node_name(facts.metadata, *node), report.tier.as_ref()?.newer_object.as_ref()?);
        let summary =
            format!("{name} runs on an old copy of its data directory: the store has newer objects, such as {object}");
        let remedy =
            "stop it, and start the original; if that is lost, stop all nodes and run `muster recover` on this one";
        Some(Alert { reported_by: Some(*node), ..alert("tier_old_copy", &name, Critical, &summary, remedy) })
    });
    copies.collect()
}
