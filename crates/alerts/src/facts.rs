//! The facts from which alerts follow.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{NodeId, Wall};
use metadata::{Alert, Metadata};
use ports::HealthReport;

use crate::limits::ALERTS_OF_A_KIND_MAX;

/// The checks derive alerts from these facts.
pub struct Facts<'a> {
    pub metadata: &'a Metadata,
    pub now: Wall,
    /// The members that do not answer.
    pub silent: Vec<NodeId>,
    /// A node that is starting, or runs an earlier release, is neither silent nor here.
    pub reports: BTreeMap<NodeId, HealthReport>,
}

impl Facts<'_> {
    /// The alerts that hold, the critical ones first.
    #[must_use]
    pub fn alerts(&self) -> Vec<Alert> {
        let unknown = |node| self.metadata.nodes.contains_key(&node) && !self.reports.contains_key(&node);
        let raised = self.metadata.alerts.values().map(|record| &record.alert);
        let raised = raised.filter(|_| !planted(Plant::SilentNodeClearsAlert));
        let mut alerts: Vec<_> = raised.filter(|alert| alert.reported_by.is_some_and(unknown)).cloned().collect();
        alerts.extend(crate::kinds::CHECKS.iter().flat_map(|check| check(self).into_iter().take(ALERTS_OF_A_KIND_MAX)));
        alerts.sort_by_key(|alert| Reverse(alert.severity));
        alerts
    }
}
