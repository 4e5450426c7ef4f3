//! What is counted of clients and their requests.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey;
use runtime::{Counter, Gauge, Histogram, LATENCY_BUCKETS_S, Registry};

use crate::versions::SUPPORTED;

/// Counters of one listener.
pub(crate) struct Metrics {
    pub connections: Gauge,
    pub accepted: Counter,
    /// Because there were too many.
    pub refused: Counter,
    /// By this side, for what the client did or did not do.
    pub closed: Counter,
    pub denied: Counter,
    pub throttled: Counter,
    /// Of requests, responses and fetch sessions.
    pub memory: [Gauge; 3],
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    requests: BTreeMap<i16, Histogram>,
}

/// Makes all metrics of a listener known to a registry.
#[doc(hidden)]
pub fn register_metrics(registry: &Registry) {
    Metrics::new(registry);
}

impl Metrics {
    pub fn new(registry: &Registry) -> Metrics {
        let counter = |name, help| registry.counter(name, help, &[]);
        let help = "Time from receiving a request to writing its response; includes the time that fetches wait for records and group members for each other.";
        let seconds = |api: ApiKey| {
            let name = format!("{api:?}");
            registry.histogram("muster_kafka_request_seconds", help, &[("api", &name)], LATENCY_BUCKETS_S)
        };
        Metrics {
            connections: registry.gauge("muster_kafka_connections", "Open connections of Kafka clients.", &[]),
            accepted: counter("muster_kafka_connections_accepted_total", "Connections of Kafka clients accepted."),
            refused: counter(
                "muster_kafka_connections_refused_total",
                "Connections of Kafka clients closed immediately because there were too many.",
            ),
            closed: counter(
                "muster_kafka_connections_closed_total",
                "Connections closed by this node because the client was idle, did not log in, sent a malformed request, or did not read its responses.",
            ),
            denied: counter(
                "muster_kafka_access_denied_total",
                "Failed logins of Kafka clients, and requests refused for lack of a login or a right.",
            ),
            throttled: counter(
                "muster_kafka_throttles_total",
                "Pauses imposed on connections of clients over a quota.",
            ),
            memory: ["requests", "responses", "sessions"].map(|pool| {
                let help = "Memory reserved for Kafka clients: for requests, responses and fetch sessions.";
                registry.gauge("muster_kafka_memory_bytes", help, &[("pool", pool)])
            }),
            bytes_in: counter("muster_kafka_received_bytes_total", "Bytes received from Kafka clients."),
            bytes_out: counter("muster_kafka_sent_bytes_total", "Bytes sent to Kafka clients."),
            requests: SUPPORTED.iter().map(|known| (known.api as i16, seconds(known.api))).collect(),
        }
    }

    /// A request was answered after that many seconds.
    pub fn answered(&self, api: ApiKey, seconds: f64) {
        if let Some(histogram) = self.requests.get(&(api as i16)) {
            histogram.observe(seconds);
        }
    }
}
