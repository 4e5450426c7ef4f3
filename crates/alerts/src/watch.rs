//! Decides which alerts the leader raises and clears.

use std::collections::BTreeMap;

use base::{Millis, Mono, NodeId, Now};
use futures::future::join_all;
use metadata::{AlertChange, AlertKey, Metadata};
use ports::{GetHealth, HealthReport, Hosts};

use crate::Facts;

/// How long nodes have to answer.
const ANSWER_WITHIN: Millis = Millis(4_000);

/// Remembers since when each change has been due, so that a restart or a hiccup alerts nobody. A new leader starts afresh.
pub struct AlertWatch {
    delay: Millis,
    /// By alert, and whether it is to be raised.
    due: BTreeMap<(AlertKey, bool), Mono>,
}

impl AlertWatch {
    /// An alert must hold, or be gone, for `delay`.
    #[must_use]
    pub fn new(delay: Millis) -> AlertWatch {
        AlertWatch { delay, due: BTreeMap::new() }
    }

    /// Asks all nodes, and returns the changes to propose. One that is not applied is returned again.
    pub async fn check(&mut self, hosts: &(dyn Hosts + 'static), metadata: &Metadata, now: Now) -> Vec<AlertChange> {
        let members: Vec<_> = metadata.nodes.keys().copied().collect();
        let reports = ask(hosts, members.clone().into_iter(), now.mono.plus(ANSWER_WITHIN)).await;
        let silent = members.into_iter().filter(|node| !reports.contains_key(node)).collect();
        self.judge(&Facts { metadata, now: now.wall, silent, reports }, now.mono)
    }

    pub(crate) fn judge(&mut self, facts: &Facts<'_>, now: Mono) -> Vec<AlertChange> {
        let found = facts.alerts();
        let metadata = facts.metadata;
        let gone = metadata.alerts.keys().filter(|key| !found.iter().any(|alert| alert.key == **key));
        let cleared = gone.map(|key| ((key.clone(), false), AlertChange::Clear(key.clone())));
        let new = found.iter().filter(|alert| metadata.is_new_alert(alert));
        let raised = new.map(|alert| ((alert.key.clone(), true), AlertChange::Raise(Box::new(alert.clone()))));
        let before = std::mem::take(&mut self.due);
        let mut changes = Vec::new();
        for (id, change) in raised.chain(cleared) {
            let since = before.get(&id).copied().unwrap_or(now);
            self.due.insert(id, since);
            if now.since(since) >= self.delay {
                changes.push(change);
            }
        }
        changes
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
