//! What the operations' pipeline is given: clocks, and an observer that writes the audit trail and the metrics.

use std::time::Duration;

use auth::{AuditEntry, AuditPartition};
use base::{ErrorCode, Mono, Now};
use futures::future::BoxFuture;
use rpc::{Ended, Observer, Record, Stage};
use runtime::{Counter, Histogram, LATENCY_BUCKETS_S, Registry};

use crate::audit::Audit;

/// Beginnings of the names of the operations that programs call all the time, or even viewers can call:
/// [`AuditPartition::Data`].
const DATA_OPERATIONS: &[&str] = &[
    "kv.",
    "lease.",
    "lock.",
    "topic.produce",
    "topic.consume",
    "command.input",
    "command.output",
    "command.resize",
    "console.write",
    "image.upload",
    "access.log",
    "sso.finish",
];

pub(crate) struct Clock;

impl rpc::Clock for Clock {
    fn now(&self) -> Now {
        runtime::Clock.now()
    }

    fn sleep_until(&self, deadline: Mono) -> BoxFuture<'static, ()> {
        let wait = deadline.since(runtime::Clock.now().mono);
        Box::pin(tokio::time::sleep(Duration::from_millis(wait.0)))
    }
}

/// Reports calls to the audit trail, the log and the metrics.
pub(crate) struct Watcher {
    pub audit: Audit,
    pub registry: Registry,
}

impl Observer for Watcher {
    fn audit(&self, record: &Record) {
        if record.always_audited && record.stage == Stage::Run {
            self.audit.switch_on();
        }
        let audited = self.audit.is_on();
        if audited && let Some(entry) = entry(record) {
            let data = DATA_OPERATIONS.iter().any(|start| record.operation.starts_with(start));
            self.audit.record_in(AuditPartition::of(&entry, data), entry);
        }
        let principal = record.principal.as_deref().unwrap_or("-");
        let (operation, door, ended) = (&record.operation, record.frontend, record.ended.as_str());
        let took_ms = record.took.0;
        // The errors of a query quote its text and the values of records, which must not outlive their erasure.
        let message = record.message.as_deref().filter(|_| operation != "sql.query");
        if record.panicked || record.undeclared {
            let message = message.unwrap_or_default();
            tracing::error!(target: "audit", operation, door, principal, ended, took_ms, message, "a defect");
        } else if record.ended == Ended::Ok || (audited && record.ended != Ended::Failed(ErrorCode::Internal)) {
            // Unlike the trail, the log has no bound on what strangers can cause.
            tracing::debug!(target: "audit", operation, door, principal, ended, took_ms);
        } else {
            // Complaints about the input quote it, and it may be a secret.
            let message = message.filter(|_| record.stage != Stage::Validate).unwrap_or_default();
            tracing::info!(target: "audit", operation, door, principal, ended, took_ms, message);
        }
    }

    fn metrics(&self, record: &Record) {
        let operation = if record.known { record.operation.as_str() } else { "unknown" };
        let (calls, seconds) = of_operation(&self.registry, operation, record.ended.as_str());
        calls.inc();
        seconds.observe(record.took_ns as f64 / 1e9);
    }
}

/// `None` for a call that neither was refused nor could change anything.
fn entry(record: &Record) -> Option<AuditEntry> {
    let object = |(field, value): &(&str, String)| match *field {
        "name" | "key" => value.clone(),
        _ => format!("{field}={value}"),
    };
    let entry = || AuditEntry {
        from: Some(record.source.clone()),
        objects: record.input.iter().map(object).collect(),
        ..AuditEntry::new(record.frontend, &record.operation, record.principal.as_deref(), None)
    };
    let refusal = |code| {
        record.stage == Stage::Authenticate || matches!(code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied)
    };
    let ended = record.ended.as_str();
    match record.ended {
        // Further lines quote a query, with its values.
        Ended::Failed(code) if refusal(code) => {
            Some(entry().refused(record.message.as_deref().and_then(|it| it.lines().next()).unwrap_or(ended)))
        }
        _ if !(record.changes || record.always_audited) => None,
        Ended::Ok => Some(entry()),
        Ended::Abandoned
        | Ended::Failed(ErrorCode::DeadlineExceeded | ErrorCode::LeaderChanged | ErrorCode::ShuttingDown) => {
            (record.stage == Stage::Run).then(|| entry().unknown(ended))
        }
        // Without a caller it is a login that is not complete yet.
        Ended::Failed(_) => record.principal.is_some().then(|| entry().failed(ended)),
        Ended::Replayed => None,
    }
}

fn of_operation(registry: &Registry, operation: &str, code: &str) -> (Counter, Histogram) {
    let help = "Calls of an operation, through any interface, by result.";
    let calls = registry.counter("muster_operations_total", help, &[("operation", operation), ("code", code)]);
    let help = "Duration of calls of an operation; for a stream, until it ends.";
    let labels = [("operation", operation)];
    (calls, registry.histogram("muster_operation_seconds", help, &labels, LATENCY_BUCKETS_S))
}

/// Makes all metrics of operations known to a registry.
pub(crate) fn register_metrics(registry: &Registry) {
    of_operation(registry, "status", "ok");
}
