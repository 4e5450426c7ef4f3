//! Refusals go to the log and the audit trail, changes to the audit trail.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use auth::AuditEntry;
use base::Mono;
use parking_lot::Mutex;
use runtime::{Clock, Counter};
use tracing::warn;

use super::{INTERFACE, Security};
use crate::limits::{KAFKA_LOGGED_REFUSALS_MAX, KAFKA_REFUSAL_LOG_WINDOW};

pub(crate) struct Reporter {
    security: Arc<dyn Security>,
    refusals: Counter,
    /// What was logged, and since when. Clients repeat a refused request many times a second.
    logged: Mutex<(BTreeSet<AuditEntry>, Mono)>,
}

impl Reporter {
    pub(crate) fn new(security: Arc<dyn Security>, refusals: Counter) -> Reporter {
        Reporter { security, refusals, logged: Mutex::default() }
    }

    pub(crate) fn audit(&self, entry: AuditEntry) {
        self.security.audit(entry);
    }

    pub(crate) fn refused(&self, entry: AuditEntry) {
        self.refusals.inc();
        if self.is_news(&entry) {
            let (user, host) = (entry.who.as_deref(), &entry.from);
            warn!(user, host, request = entry.action, reason = entry.reason, "refused a Kafka client");
        }
        self.audit(entry);
    }

    pub(crate) fn connection_refused(&self, host: IpAddr, reason: String) {
        self.refused(AuditEntry::new(INTERFACE, "Connect", None, Some(host)).refused(reason));
    }

    fn is_news(&self, entry: &AuditEntry) -> bool {
        let (logged, since) = &mut *self.logged.lock();
        let now = Clock.now().mono;
        if now.since(*since) > KAFKA_REFUSAL_LOG_WINDOW {
            (*logged, *since) = (BTreeSet::new(), now);
        }
        logged.len() < KAFKA_LOGGED_REFUSALS_MAX && logged.insert(entry.clone())
    }
}

/// A name that a client has sent, shortened and with control characters escaped.
pub(crate) fn shown(name: &str) -> String {
    name.escape_debug().take(auth::limits::ACL_NAME_BYTES_MAX).collect()
}
