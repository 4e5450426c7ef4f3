//! Refusals go to the log and the audit trail, changes to the audit trail.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::AuditEntry;
use runtime::{Counter, LogLimiter};
use tracing::warn;

use super::{INTERFACE, Security};
use crate::limits::{KAFKA_LOGGED_REFUSALS_MAX, KAFKA_REFUSAL_LOG_WINDOW};

pub(crate) struct Reporter {
    security: Arc<dyn Security>,
    refusals: Counter,
    /// Clients repeat a refused request many times a second.
    log: LogLimiter<AuditEntry>,
}

impl Reporter {
    pub(crate) fn new(security: Arc<dyn Security>, refusals: Counter) -> Reporter {
        let log = LogLimiter::with_keys(Duration::from_millis(KAFKA_REFUSAL_LOG_WINDOW.0), KAFKA_LOGGED_REFUSALS_MAX);
        Reporter { security, refusals, log }
    }

    pub(crate) fn audit(&self, entry: AuditEntry) {
        self.security.audit(entry);
    }

    pub(crate) fn refused(&self, entry: AuditEntry) {
        self.refusals.inc();
        if self.log.allow(entry.clone()).is_some() {
            let (user, host) = (entry.who.as_deref(), &entry.from);
            warn!(user, host, request = entry.action, reason = entry.reason, "refused a Kafka client");
        }
        self.audit(entry);
    }

    pub(crate) fn connection_refused(&self, host: IpAddr, reason: String) {
        self.refused(AuditEntry::new(INTERFACE, "Connect", None, Some(host)).refused(reason));
    }
}

/// A name that a client has sent, shortened and with control characters escaped.
pub(crate) fn shown(name: &str) -> String {
    name.escape_debug().take(auth::limits::ACL_NAME_BYTES_MAX).collect()
}
