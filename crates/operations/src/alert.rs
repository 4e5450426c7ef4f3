//! Shows alerts to the callers who may see them.

use std::collections::BTreeMap;

use alerts::Facts;
use base::NodeId;
use metadata::{Alert, Metadata};
use ports::{HealthReport, Ports};
use rpc::{Call, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::NodeAnswer;

/// Something that an operator has to look after.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AlertView {
    /// Its kind, such as `node_unreachable`, `disk_filling` or `certificate_expiring`.
    alert: String,
    /// What it is about, such as the name of a node.
    subject: String,
    /// `warning` or `critical`.
    pub severity: String,
    /// What is wrong.
    summary: String,
    /// What to do about it.
    remedy: String,
    /// When the event `alert.raised` was published, in milliseconds since 1970; null if it has not been yet.
    raised_ms: Option<i64>,
}

/// For `status`, which has found out already which nodes answer.
pub(crate) fn views(
    call: &Call<Ports>,
    metadata: &Metadata,
    asked: &[NodeAnswer],
    reports: BTreeMap<NodeId, HealthReport>,
) -> Vec<AlertView> {
    let silent = asked.iter().filter(|one| one.answer.is_err()).map(|one| one.record.member.node).collect();
    let facts = Facts { metadata, now: call.clock.now().wall, silent, reports };
    let view = |Alert { key, severity, summary, remedy, .. }| AlertView {
        raised_ms: metadata.alerts.get(&key).map(|record| record.raised.0),
        alert: key.kind,
        subject: key.subject,
        severity: severity.as_str().to_owned(),
        summary,
        remedy,
    };
    let mut alerts = facts.alerts();
    alerts.retain(|alert| is_visible(call, &alert.key));
    if !call.principal.may_everywhere(auth::Role::Viewer) {
        // The full remedy names the largest objects on the disk.
        for alert in alerts.iter_mut().filter(|alert| alert.key.kind == "disk_filling") {
            alert.remedy = alerts::DISK_REMEDY.to_owned();
        }
    }
    alerts.into_iter().map(view).collect()
}

/// A role that is limited to some names learns no others from alerts.
fn is_visible(call: &Call<Ports>, key: &metadata::AlertKey) -> bool {
    match key.kind.as_str() {
        "vm_down" => call.principal.sees(call.context.core.metadata().vm_owners().of(&key.subject)),
        "volume_lost" | "volume_stalled" | "volume_damaged" | "volume_degraded" | "beam_problem" => {
            call.principal.sees(&key.subject)
        }
        "certificate_expiring" if let Some(app) = key.subject.strip_prefix("app ") => call.principal.sees(app),
        "records_damaged" => crate::rights::sees_topic(call, key.subject.split('/').next().unwrap_or_default()),
        "node_unreachable"
        | "disk_filling"
        | "certificate_expiring"
        | "authority_expiring"
        | "clock_skew"
        | "backup_overdue" => true,
        _ => call.principal.may_everywhere(auth::Role::Viewer),
    }
}

/// An [`AlertView`] as a line of `status`.
pub(crate) fn text(alert: &AlertView) -> String {
    let [severity, summary, remedy] =
        [&alert.severity, &alert.summary, &alert.remedy].map(|text| human::one_line(text));
    format!("alert ({severity}): {summary}: {remedy}\n")
}
