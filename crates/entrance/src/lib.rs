//! The HTTP entrance: a reverse proxy from host names and paths to the ready replicas of apps.
//!
//! ```text
//! client ── server (TLS, HTTP/1 and 2) ── proxy ── routes ── backend (kept connections) ── Cluster::dial()
//! ```
//!
//! Invariants:
//! - A request is repeated only if none of it was sent, or if it is idempotent and its body is at hand.
//! - The entrance writes the length of each request itself, so a replica cannot read another one.
//! - Forwarding headers are always the entrance's own. Only those of a trusted proxy go into them.
//! - A replica that is retired keeps only the connections of running requests, so it can be drained.

mod backend;
mod body;
mod headers;
pub mod limits;
mod metrics;
mod proxy;
mod refusal;
mod routes;
mod server;
#[cfg(test)]
mod tests;
mod uploads;
mod upstream;
mod visitor;
mod watched;

pub use metrics::register_metrics;
pub use proxy::Entrance;
pub use routes::RouteConfig;
pub use server::serve;
pub use upstream::{Cluster, Connection};
