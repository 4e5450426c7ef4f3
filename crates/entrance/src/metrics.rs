//! The metrics of one app.

use std::time::Duration;

use hyper::StatusCode;
use runtime::{Counter, Histogram, LATENCY_BUCKETS_S, Registry};

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

pub(crate) struct Metrics {
    requests: [Counter; CLASSES.len()],
    seconds: Histogram,
}

impl Metrics {
    pub fn new(registry: &Registry, app: &str) -> Metrics {
        let help =
            "Requests at the HTTP entrance, by the class of their status. The app is empty for those without a route.";
        let requests =
            CLASSES.map(|class| registry.counter("muster_http_requests_total", help, &[("app", app), ("code", class)]));
        let help = "Time from a request at the HTTP entrance to the head of its answer.";
        Metrics {
            requests,
            seconds: registry.histogram("muster_http_request_seconds", help, &[("app", app)], LATENCY_BUCKETS_S),
        }
    }

    pub fn record(&self, status: StatusCode, took: Duration) {
        self.requests[usize::from(status.as_u16() / 100).min(CLASSES.len()) - 1].inc();
        self.seconds.observe(took.as_secs_f64());
    }
}

/// Makes all metrics of the entrance known to a registry.
pub fn register_metrics(registry: &Registry) {
    Metrics::new(registry, "");
}
