//! The kinds of alerts.
//!
//! To add one, write a function that returns the alerts that hold now, and list it in [`CHECKS`]. `status`, the console,
//! webhooks and the metric `muster_alert_raised` follow from that. Give it a row in docs/reference/monitoring.md.

use std::collections::BTreeMap;

use metadata::AlertSeverity::{self, Critical, Warning};
use metadata::{Alert, AlertKey, NodeLifecycle};
use ports::limits::{DISK_ALERT_CLEARED_PERCENT, DISK_ALERT_PERCENT};
use ports::{HealthReport, ServedCertificate, node_name};
use rpc::human;
use tls::Description;

use crate::{Facts, authority_remedy, expiry, workloads};

/// Summaries can quote paths and errors of any length, and are stored in the cluster's state.
const SUMMARY_COLUMNS_MAX: usize = 512;
const MISSED_SHOWN_FOR: base::Millis = base::Millis(24 * 3_600_000);
pub const DISK_REMEDY: &str = "shorten the retention of topics, delete what is not needed, or enlarge the disk";
pub const LOCAL_BACKUPS_REMEDY: &str = "schedule them to S3, or mount a network share there; if you copy them off the host \
                                        yourself, run `muster cluster configure --config backup.local.alert=false`";
pub(crate) const CHECKS: &[fn(&Facts<'_>) -> Vec<Alert>] = &[
    unreachable_nodes,
    filling_disks,
    expiring_certificates,
    expiring_authority,
    wrong_clocks,
    failed_backup,
    incomplete_backup,
    overdue_backup,
    backups_on_own_disk,
    workloads::vms_down,
    workloads::apps_down,
    workloads::failed_jobs,
    workloads::certificates_of_apps,
    workloads::own_certificates_of_apps,
    workloads::lost_volumes,
    crate::volumes::volume_problems,
    crate::volumes::full_volumes,
    workloads::beam_problems,
    workloads::damaged_records,
    workloads::failing_webhooks,
    blocked_links,
    outrun_links,
    outrun_queues,
    crate::storage::stalled_moves,
    crate::storage::failing_store,
    crate::storage::lost_objects,
    crate::storage::old_copies,
];

/// There is at most one alert of a `kind` about a `subject`.
pub(crate) fn alert(kind: &str, subject: &str, severity: AlertSeverity, summary: &str, remedy: &str) -> Alert {
    Alert {
        key: AlertKey { kind: kind.to_owned(), subject: subject.to_owned() },
        severity,
        summary: human::shorten(summary, SUMMARY_COLUMNS_MAX),
        remedy: remedy.to_owned(),
        reported_by: None,
    }
}

fn unreachable_nodes(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |node: &base::NodeId| {
        let record = facts.metadata.nodes.get(node)?;
        let severity = match record.lifecycle {
            NodeLifecycle::Removing => return None,
            NodeLifecycle::Active if facts.metadata.is_joining(record, facts.now) => return None,
            NodeLifecycle::Draining => Warning,
            NodeLifecycle::Active | NodeLifecycle::Lost | NodeLifecycle::Leaving => Critical,
        };
        let name = &record.member.name;
        let remedy = format!("start it, or run `muster node remove {name}` if it is gone for good");
        Some(alert("node_unreachable", name, severity, &format!("{name} does not answer"), &remedy))
    };
    facts.silent.iter().filter_map(one).collect()
}

fn filling_disks(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |(&node, report): (&base::NodeId, &HealthReport)| {
        let name = node_name(facts.metadata, node);
        let percent = ports::disk_percent(report.disk_used_bytes, report.disk_free_bytes);
        let (severity, summary) = if report.disk_full {
            (Critical, format!("the disk of {name} is full, and the node refuses writes"))
        } else {
            let free = human::mebibytes(report.disk_free_bytes >> 20);
            let forecast =
                report.disk_full_in_ms.map(|ms| format!(", and will be full in about {}", human::duration(ms)));
            (
                Warning,
                format!("the disk of {name} is {percent}% full, with {free} left{}", forecast.unwrap_or_default()),
            )
        };
        let largest: Vec<_> =
            report.largest.iter().map(|it| format!("{} ({})", it.title(), human::size(it.bytes))).collect();
        let remedy = &match largest.as_slice() {
            [] => DISK_REMEDY.to_owned(),
            _ => format!("{DISK_REMEDY}; most space goes to {}; see `muster node inspect {name}`", largest.join(", ")),
        };
        let alert = Alert { reported_by: Some(node), ..alert("disk_filling", &name, severity, &summary, remedy) };
        let raised = facts.metadata.alerts.contains_key(&alert.key);
        let threshold = if raised { DISK_ALERT_CLEARED_PERCENT } else { DISK_ALERT_PERCENT };
        (report.disk_full || percent >= threshold).then_some(alert)
    };
    facts.reports.iter().filter_map(one).collect()
}

/// Only those from files: nodes renew the others themselves.
fn expiring_certificates(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |(&node, report): (&base::NodeId, &HealthReport)| {
        let ServedCertificate { file, valid_from, expires, .. } = report.certificate.as_ref()?;
        let (name, when) = (node_name(facts.metadata, node), expiry(*valid_from, *expires, facts.now)?);
        let summary = format!("the certificate of {name} in {} {when}", file.as_ref()?);
        let severity = if (*valid_from..*expires).contains(&facts.now) { Warning } else { Critical };
        let remedy = "replace the file; no restart is needed";
        Some(Alert { reported_by: Some(node), ..alert("certificate_expiring", &name, severity, &summary, remedy) })
    };
    facts.reports.iter().filter_map(one).collect()
}

fn expiring_authority(facts: &Facts<'_>) -> Vec<Alert> {
    let found = facts.metadata.authorities.first().and_then(|authority| {
        let Description { valid_from, expires, .. } = Description::of(&authority.certificate).ok()?;
        let summary = format!("the certificate authority {}", expiry(valid_from, expires, facts.now)?);
        let severity = if (valid_from..expires).contains(&facts.now) { Warning } else { Critical };
        Some(alert("authority_expiring", "cluster", severity, &summary, authority_remedy(facts.metadata)))
    });
    found.into_iter().collect()
}

fn wrong_clocks(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |(node, report): (&base::NodeId, &HealthReport)| {
        let time = report.system_time.filter(|time| time.0.abs_diff(facts.now.0) > base::limits::CLOCK_TOLERANCE.0)?;
        let name = node_name(facts.metadata, *node);
        let direction = if time > facts.now { "ahead" } else { "behind" };
        let mut summary =
            format!("the clock of {name} is {} {direction}", human::duration(time.0.abs_diff(facts.now.0)));
        if facts.reports.len() == 2 {
            summary += ", or that of the only other running node is wrong";
        }
        let remedy = "synchronize the clocks of all hosts, for example with `timedatectl set-ntp true`";
        Some(Alert { reported_by: Some(*node), ..alert("clock_skew", &name, Warning, &summary, remedy) })
    };
    facts.reports.iter().filter_map(one).collect()
}

fn backups_on_own_disk(facts: &Facts<'_>) -> Vec<Alert> {
    let Some((node, summary)) = local_backups(facts.metadata) else { return Vec::new() };
    let is_local = facts.reports.get(&node).is_some_and(|report| report.has_backups_on_own_disk == Some(true));
    let local = alert("backup_on_own_disk", "cluster", Warning, &summary, LOCAL_BACKUPS_REMEDY);
    Vec::from_iter(is_local.then_some(Alert { reported_by: Some(node), ..local }))
}

/// The node with the directory of the scheduled backups, and what to say if that is on its own disk.
#[must_use]
pub fn local_backups(metadata: &metadata::Metadata) -> Option<(base::NodeId, String)> {
    // Before that version, the alert could not be switched off.
    let is_wanted = metadata.cluster_version >= base::ClusterVersion::V6
        && metadata.cluster_setting(metadata::cluster_settings::BACKUP_LOCAL_ALERT).unwrap_or(true);
    let schedule = metadata.backups.schedule.as_ref().filter(|_| is_wanted)?;
    let name = node_name(metadata, schedule.node?);
    Some((
        schedule.node?,
        format!(
            "the scheduled backups are in {} on the own disk of {name}, and are lost with that host",
            schedule.store
        ),
    ))
}

fn incomplete_backup(facts: &Facts<'_>) -> Vec<Alert> {
    let remedy = "restore what is damaged or lost from an older backup first, and delete damaged backups; then run `muster backup create`";
    let one = |flaws| {
        alert("backup_incomplete", "cluster", Warning, &format!("the last backup was made, but {flaws}"), remedy)
    };
    facts.metadata.backups.flaws.iter().map(one).collect()
}

fn failed_backup(facts: &Facts<'_>) -> Vec<Alert> {
    let remedy = "remove the cause, then run `muster backup create`";
    let one = |(reason, _): &(String, _)| {
        alert("backup_failed", "cluster", Warning, &format!("the last backup failed: {reason}"), remedy)
    };
    facts.metadata.backups.failed.iter().map(one).collect()
}

fn overdue_backup(facts: &Facts<'_>) -> Vec<Alert> {
    let backups = &facts.metadata.backups;
    if !backups.is_misdated(facts.now) && backups.overdue_at().is_none_or(|at| facts.now < at) {
        return Vec::new();
    }
    let summary = match &backups.succeeded {
        Some((name, _)) => format!("backups are overdue; the last one is {name}"),
        None => "backups are overdue; none has been made yet".to_owned(),
    };
    let remedy = "see `muster backup status`, and whether the schedule's node runs";
    vec![alert("backup_overdue", "cluster", Critical, &summary, remedy)]
}

fn blocked_links(facts: &Facts<'_>) -> Vec<Alert> {
    let blocked = facts.metadata.links.iter().filter(|(_, link)| link.problems().next().is_some());
    let alerts = blocked.map(|(name, link)| {
        let severity = if link.stops().next().is_some() { Critical } else { Warning };
        alert(
            "link_blocked",
            name,
            severity,
            &format!("link {name} cannot copy everything"),
            &format!("`muster link status {name}` says why"),
        )
    });
    alerts.collect()
}

fn outrun_links(facts: &Facts<'_>) -> Vec<Alert> {
    let outrun = facts.metadata.links.iter().filter(|(_, link)| {
        link.phase.copies() && link.missed_at.is_some_and(|at| facts.now < at.plus(MISSED_SHOWN_FOR))
    });
    let alerts = outrun.map(|(name, _)| {
        let summary = format!("the source of link {name} deleted records before they were copied");
        alert("link_missed_records", name, Warning, &summary, &format!("`muster link status {name}` says which"))
    });
    alerts.collect()
}

fn outrun_queues(facts: &Facts<'_>) -> Vec<Alert> {
    let missed = facts.reports.values().flat_map(|report| &report.missed_by_queues).flatten();
    let recent = BTreeMap::from_iter(missed.filter(|(_, missed)| facts.now < missed.at.plus(MISSED_SHOWN_FOR)));
    let alerts = recent.into_iter().map(|(name, missed)| {
        let records = human::count(missed.count as usize, "record");
        let summary = format!("up to {records} were deleted before share group {name} had finished them");
        let remedy = format!("keep records longer, or add workers; `muster group describe {name}` shows the topics");
        alert("queue_missed_records", name, Warning, &summary, &remedy)
    });
    alerts.collect()
}
