//! Alerts: what an operator has to look after.
//!
//! [`Facts`] are collected from the cluster's state and from every node, and the checks in [`kinds`] judge them. `status`
//! shows the result at once, on any node. The leader of `__meta` does the same every few seconds ([`AlertWatch`]) and records
//! what lasts in the cluster's state, which publishes `alert.raised` and `alert.cleared` for webhooks.
//!
//! A new kind of alert is one more function in `kinds.rs`.

mod kinds;
#[cfg(test)]
mod tests;
mod watch;
mod workloads;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{GroupId, Mono, NodeId, Wall};
use futures::future::join_all;
use metadata::{Alert, Metadata};
use minicbor::{Decode, Encode};
use rpc::{Call, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::watch::AlertWatch;
use crate::common::NodeAnswer;
use crate::limits::ALERTS_OF_A_KIND_MAX;
use crate::{HostCall, Hosts, Ports, ServedCertificate};

/// Asks a node for what alerts need to know of it.
#[derive(Encode, Decode)]
pub struct GetHealth;

impl HostCall for GetHealth {
    const SERVICE: &'static str = "alert.health";
    const IS_QUESTION: bool = true;
    type Answer = HealthReport;
}

/// A node's answer.
#[derive(Clone, Default, Encode, Decode)]
pub struct HealthReport {
    /// Of the file system with the data directory.
    #[n(0)]
    pub disk_used_bytes: u64,
    #[n(1)]
    pub disk_free_bytes: u64,
    /// Whether the node refuses writes for lack of space.
    #[n(2)]
    pub disk_full: bool,
    #[n(3)]
    pub certificate: Option<ServedCertificate>,
    /// The time on its own clock, which it may have found wrong.
    #[n(4)]
    pub system_time: Option<Wall>,
    /// The partitions with damaged records that no other node has.
    #[n(5)]
    #[cbor(default)]
    pub damaged: Vec<GroupId>,
    /// Of the Erlang clusters that it samples.
    #[n(6)]
    #[cbor(default)]
    pub beam_problems: BTreeMap<String, Vec<String>>,
    #[n(7)]
    pub disk_full_in_ms: Option<u64>,
    /// The largest items on a disk that [is filling](Self::is_filling).
    #[n(8)]
    #[cbor(default)]
    pub largest: Vec<crate::DiskItem>,
    /// For each secret with an app's own certificate that is not valid for much longer: from when and until when it is.
    #[n(9)]
    #[cbor(default)]
    pub expiring_secrets: BTreeMap<String, (Wall, Wall)>,
}

impl HealthReport {
    /// Whether the disk may have an alert.
    #[must_use]
    pub fn is_filling(&self) -> bool {
        self.disk_full
            || crate::usage::disk::percent(self.disk_used_bytes, self.disk_free_bytes)
                >= crate::limits::DISK_ALERT_CLEARED_PERCENT
    }
}

/// What the checks judge.
pub(crate) struct Facts<'a> {
    pub metadata: &'a Metadata,
    pub now: Wall,
    /// The members that do not answer.
    pub silent: Vec<NodeId>,
    /// A node that is starting, or runs an earlier release, is neither silent nor here.
    pub reports: BTreeMap<NodeId, HealthReport>,
}

impl Facts<'_> {
    /// The alerts that hold, the critical ones first.
    fn alerts(&self) -> Vec<Alert> {
        let unknown = |node| self.metadata.nodes.contains_key(&node) && !self.reports.contains_key(&node);
        let raised = self.metadata.alerts.values().map(|record| &record.alert);
        let raised = raised.filter(|_| !planted(Plant::SilentNodeClearsAlert));
        let mut alerts: Vec<_> = raised.filter(|alert| alert.reported_by.is_some_and(unknown)).cloned().collect();
        alerts.extend(kinds::CHECKS.iter().flat_map(|check| check(self).into_iter().take(ALERTS_OF_A_KIND_MAX)));
        alerts.sort_by_key(|alert| Reverse(alert.severity));
        alerts
    }
}

/// The reports of those among `nodes` that answer by the deadline.
async fn ask(
    hosts: &(dyn Hosts + 'static),
    nodes: impl Iterator<Item = NodeId>,
    deadline: Mono,
) -> BTreeMap<NodeId, HealthReport> {
    let one = |node| async move { Some((node, hosts.call(node, deadline, GetHealth).await.ok()?)) };
    join_all(nodes.map(one)).await.into_iter().flatten().collect()
}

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
            alert.remedy = kinds::DISK_REMEDY.to_owned();
        }
    }
    alerts.into_iter().map(view).collect()
}

/// A role that is limited to some names learns no others from alerts.
fn is_visible(call: &Call<Ports>, key: &metadata::AlertKey) -> bool {
    match key.kind.as_str() {
        "vm_down" => call.principal.sees(call.context.core.metadata().vm_owners().of(&key.subject)),
        "volume_lost" | "beam_problem" => call.principal.sees(&key.subject),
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
