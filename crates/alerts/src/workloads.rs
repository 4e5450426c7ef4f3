//! Alerts about what the cluster runs and watches: VMs, Erlang clusters, topics and webhooks.

use base::{Millis, Wall};
use compute::{VmPhase, VmRecord};
use metadata::Alert;
use metadata::AlertSeverity::{Critical, Warning};
use ports::node_name;

use crate::Facts;
use crate::kinds::alert;

/// A VM may be without a node for this long. One that has run for as long is no longer in a loop of crashes.
const VM_SETTLES_WITHIN: Millis = Millis(60_000);
/// A VM may take this long to start or to stop.
const VM_CHANGES_WITHIN: Millis = Millis(600_000);
/// So many short runs in a row are a loop of crashes.
const CRASH_LOOP_RESTARTS: u32 = 3;

/// Whether its health check ended its last run, and has not succeeded since. Such runs are too long to count as crashes.
fn is_restarted_as_unhealthy(vm: &VmRecord) -> bool {
    let was_unhealthy = vm.restarts > 0 && vm.exit().is_some_and(|exit| exit.reason.starts_with("unhealthy:"));
    was_unhealthy && vm.service.as_ref().is_some_and(|service| service.healthy != Some(true))
}

/// The end of a sentence that says why a VM is down.
fn vm_trouble(vm: &VmRecord, now: Wall) -> Option<&'static str> {
    let has_lasted = |time| vm.changed.plus(time) <= now;
    match vm.phase {
        VmPhase::Stopped => None,
        VmPhase::Failed => Some("has failed"),
        VmPhase::Pending => has_lasted(VM_SETTLES_WITHIN).then_some("has no node"),
        VmPhase::Stopping | VmPhase::Deleting => has_lasted(VM_CHANGES_WITHIN).then_some("does not stop"),
        VmPhase::Running if vm.service.as_ref().is_some_and(|it| it.healthy == Some(false)) => Some("is unhealthy"),
        _ if is_restarted_as_unhealthy(vm) => Some("fails its health check"),
        VmPhase::Running if has_lasted(VM_SETTLES_WITHIN) => None,
        _ if vm.restarts >= CRASH_LOOP_RESTARTS => Some("ends again and again"),
        _ => has_lasted(VM_CHANGES_WITHIN).then_some("does not start"),
    }
}

/// The VMs of `muster run` are left out: their client is told.
pub(crate) fn vms_down(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |vm: &VmRecord| {
        let name = &vm.name;
        let reason = if vm.reason.is_empty() { String::new() } else { format!(" ({})", vm.reason) };
        let summary = format!("VM {name} {}{reason}", vm_trouble(vm, facts.now)?);
        let remedy = format!("see `muster vm history {name}` and `muster vm logs {name}`");
        Some(alert("vm_down", name, Warning, &summary, &remedy))
    };
    let has_client = |vm: &VmRecord| vm.spec.options.as_ref().is_some_and(|options| options.program.attached);
    facts.metadata.vms.values().filter(|vm| !has_client(vm)).filter_map(one).collect()
}

/// An app that is still starting for the first time is left out.
pub(crate) fn apps_down(facts: &Facts<'_>) -> Vec<Alert> {
    let mut alerts = Vec::new();
    for app in
        facts.metadata.apps.values().filter(|app| app.wanted() > 0 && (app.stable.is_some() || app.failed.is_some()))
    {
        let answers = |vm: &VmRecord| vm.reporting_node().is_some_and(|node| facts.reports.contains_key(&node));
        if !facts
            .metadata
            .app_replicas(app)
            .any(|(replica, vm)| vm.has_completed() || (replica.is_ready(vm) && answers(vm)))
        {
            let name = &app.name;
            let remedy = format!("see `muster app inspect {name}` and `muster app logs {name}`");
            alerts.push(alert("app_down", name, Critical, &format!("app {name} has no ready replica"), &remedy));
        }
    }
    alerts
}

/// The alert lasts until another run has ended, or the job is paused.
pub(crate) fn failed_jobs(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |job: &compute::job::JobRecord| {
        let name = &job.name;
        let summary = format!("job {name}: {}", crate::job_problem(facts.metadata, job, facts.now)?);
        Some(alert(
            "job_failed",
            name,
            Warning,
            &summary,
            &format!("see `muster job runs {name}` and `muster job logs {name}`"),
        ))
    };
    facts.metadata.jobs.values().filter(|job| !job.paused).filter_map(one).collect()
}

pub(crate) fn certificates_of_apps(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |host: &str| {
        let record = facts.metadata.acme.hosts.get(host)?;
        let summary = format!(
            "{host} gets no certificate: {}",
            record.failure.as_ref().filter(|it| it.count > 1 || it.limited)?.reason
        );
        let has_time =
            record.certificate.as_ref().is_some_and(|it| facts.now.plus(Millis(it.lifetime().0 / 10)) < it.expires);
        let remedy = "check that port 80 of that name leads to the nodes; `muster app restart` then tries again";
        Some(alert("acme_failed", host, if has_time { Warning } else { Critical }, &summary, remedy))
    };
    facts.metadata.acme_hosts().into_iter().filter_map(one).collect()
}

pub(crate) fn own_certificates_of_apps(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |app: &compute::app::AppRecord| {
        let secret = app.spec().tls_secret()?;
        let &(valid_from, expires) = facts.reports.values().find_map(|report| report.expiring_secrets.get(secret))?;
        let summary = format!("the certificate of app {} {}", app.name, crate::expiry(valid_from, expires, facts.now)?);
        let severity = if (valid_from..expires).contains(&facts.now) { Warning } else { Critical };
        let remedy = format!("store a new one: `cat chain.pem key.pem | muster secret put {secret} -`");
        Some(alert("certificate_expiring", &format!("app {}", app.name), severity, &summary, &remedy))
    };
    facts.metadata.apps.values().filter_map(one).collect()
}

pub(crate) fn lost_volumes(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |volume: &compute::VolumeRecord| {
        let name = &volume.name;
        let summary = format!("volume {name} is lost: {}", volume.cause_of_loss());
        let remedy =
            format!("run `muster volume delete {name}`, and restore it from a backup or from that node's disk");
        alert("volume_lost", name, Critical, &summary, &remedy)
    };
    facts
        .metadata
        .volumes
        .values()
        .filter(|volume| facts.metadata.volume_is_lost(volume) && !volume.is_leftover())
        .map(one)
        .collect()
}

pub(crate) fn beam_problems(facts: &Facts<'_>) -> Vec<Alert> {
    let one = |(name, attachment): (&String, &metadata::Attachment)| {
        let remedy = format!("see `muster beam status {name}`");
        if !attachment.nodes.values().any(|answers| *answers) {
            let summary = format!("no node of Erlang cluster {name} answers");
            return Some(alert("beam_problem", name, Critical, &summary, &remedy));
        }
        let report = facts.reports.get(&attachment.holder);
        let Some(problems) = report.and_then(|report| report.beam_problems.get(name)) else {
            // A holder that has no sample yet has not seen a recovery either.
            let mut raised = facts.metadata.alerts.values().map(|record| &record.alert);
            return raised.find(|it| it.key.kind == "beam_problem" && it.key.subject == *name).cloned();
        };
        let summary = format!("Erlang cluster {name}: {}", problems.join("; "));
        (!problems.is_empty()).then(|| alert("beam_problem", name, Warning, &summary, &remedy))
    };
    facts.metadata.attachments.iter().filter_map(one).collect()
}

pub(crate) fn damaged_records(facts: &Facts<'_>) -> Vec<Alert> {
    let mut alerts = Vec::new();
    for (node, report) in &facts.reports {
        for partition in report.damaged.iter().filter_map(|group| facts.metadata.partitions.get(group)) {
            let subject = format!("{}/{}", partition.topic, partition.partition);
            let summary = format!(
                "some records of {subject} are damaged on {}, and no sound copy is available",
                node_name(facts.metadata, *node)
            );
            let remedy = "check the disk, and follow the warning in `muster status`; an earlier backup may have them";
            alerts.push(Alert {
                reported_by: Some(*node),
                ..alert("records_damaged", &subject, Critical, &summary, remedy)
            });
        }
    }
    alerts
}

pub(crate) fn failing_webhooks(facts: &Facts<'_>) -> Vec<Alert> {
    let failing = facts.metadata.webhooks.iter().filter(|(_, webhook)| webhook.failure.is_some());
    let remedy = "`muster webhook list` says why";
    failing
        .map(|(name, _)| alert("webhook_failing", name, Warning, &format!("webhook {name} takes no events"), remedy))
        .collect()
}
