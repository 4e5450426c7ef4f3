//! Passes the listeners' audit entries to the worker that writes them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::{AuditEntry, AuditPartition};
use runtime::Clock;

use crate::handle::NodeHandle;

/// How long a node that stops tries to write the rest.
const FLUSH_WITHIN: Duration = Duration::from_secs(4);

/// A node's way into the audit trail.
#[derive(Clone)]
pub(crate) struct Audit(NodeHandle);

impl NodeHandle {
    pub(crate) fn audit(&self) -> Audit {
        Audit(self.clone())
    }
}

impl Audit {
    /// Whether entries are kept.
    pub fn is_on(&self) -> bool {
        self.0.shared.audit_wanted.load(Ordering::Relaxed) || self.0.metadata.borrow().audit_started
    }

    /// Keeps entries from now on. The first one creates the topic.
    pub fn switch_on(&self) {
        self.0.shared.audit_wanted.store(true, Ordering::Relaxed);
    }

    /// Adds an entry, if the cluster has an audit trail. Does not block.
    pub fn record(&self, entry: AuditEntry) {
        self.record_in(AuditPartition::of(&entry, false), entry);
    }

    pub fn record_in(&self, partition: AuditPartition, entry: AuditEntry) {
        if self.is_on() {
            self.0.shared.audit.push(Clock.now(), partition, entry);
        }
    }

    /// Writes what is left. For a node that stops, once its clients are gone.
    pub async fn flush(&self) {
        let _ = tokio::time::timeout(FLUSH_WITHIN, self.0.shared.audit.flush()).await;
    }
}
