//! The traffic of apps.
//!
//! ```text
//! published port ─┐               ┌─ this node ──────────┐
//! HTTP entrance ──┼─ Balancer ────┤                      ├─ LocalReplicas ── tunnel ── shim ── guest
//! another guest ──┘               └─ stream to its node ─┘
//! ```

mod balancer;
mod http;
mod local;
mod ports;
mod probe;
mod udp;

pub(crate) use self::balancer::Balancer;
pub(crate) use self::http::HttpEntrance;
pub(crate) use self::ports::publish;
