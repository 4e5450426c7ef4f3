//! The registry over HTTP/1.1: one route per operation, failures as problem documents, streams as NDJSON.
//!
//! It also serves `GET /openapi.json`, `GET /healthz` (the process answers), `GET /readyz` (the node is a ready member) and
//! `GET /metrics[/cluster]` (Prometheus' text format, for callers with the permission `read`). Connections are reserved for the last
//! three, so that they work when calls have taken all others.
//!
//! A server that stops gives running calls some time to finish. Streams and waiting calls end at once with the code
//! `shutting_down`, in a last line or a problem document.
//!
//! Web pages in a browser on the same machine must not get access. So bodies must be `application/json`, for which browsers
//! send a preflight request; an empty body without that type must not come from a page of another origin; and the `Host`
//! header must be an address, `localhost` or a configured name.

mod body;
mod browser;
mod caller;
mod fixed;
mod handler;
mod listener;
mod origin;
mod problem;
mod server;
mod service;
mod waits;
mod websocket;

pub use browser::console::ConsoleFiles;
pub use handler::{DEADLINE_HEADER, IDEMPOTENCY_HEADER};
pub use listener::Listener;
pub(crate) use problem::{HEAD_TOO_LARGE, OF_OPERATIONS, head_too_large};
pub use problem::{refusals, status_of};
pub use server::{Served, ServerLimits, serve, serve_service};
pub use service::{Service, ServiceRequest};

use std::sync::Arc;

use futures::future::BoxFuture;
use rpc::Pipeline;

/// Whether the node is a member that can do its work.
pub enum Readiness {
    Ready,
    NotReady { reason: String },
}

/// What the frontend asks the node besides operations.
pub trait Probes: Send + Sync {
    /// The answer to `/readyz`.
    fn ready(&self) -> BoxFuture<'static, Readiness>;
    /// All metrics, in Prometheus' text format 0.0.4.
    fn metrics(&self) -> BoxFuture<'static, String>;
    /// The same of all nodes.
    fn cluster_metrics(&self) -> BoxFuture<'static, String>;
    /// A shorter form of those, for large clusters.
    fn summary_metrics(&self) -> BoxFuture<'static, String>;
}

/// Everything that the REST frontend serves from.
pub struct RestFrontend<C> {
    pub pipeline: Arc<Pipeline<C>>,
    pub probes: Arc<dyn Probes>,
    /// Shown in the OpenAPI document.
    pub version: String,
    /// Host names (without port) by which clients may call it, besides addresses and `localhost`.
    pub host_names: Vec<String>,
    /// Other interfaces by the prefix of their paths.
    pub services: Vec<(&'static str, Arc<dyn Service>)>,
    pub console: ConsoleFiles,
}
