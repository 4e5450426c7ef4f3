//! What every part of a running node stands on: the supervision tree, the clocks, metrics, and threads that the
//! scheduler prefers.
//!
//! ```text
//!   Supervisor --- root token ---+--- task "transport/endpoint"   started first, stopped last
//!                                +--- task "transport/peer/2"
//!                                +--- task "engine" (critical)    started last, stopped first
//! ```
//!
//! Every long-lived task of a node is started through the [`Supervisor`], which restarts it when it fails, remembers
//! why, and ends the node (with the reason) when a critical task keeps failing. Stopping goes in the reverse order of
//! starting, within one deadline.
//!
//! Invariant: this crate has no domain knowledge. It never speaks of groups, topics or machines.

mod block_buffer;
mod boost;
mod clock;
mod error_chain;
mod exposition;
pub mod idle;
mod io_threads;
mod log_limiter;
mod metrics;
mod punctual;
mod ring;
pub mod roaming;
mod starvation;
mod supervisor;
mod sys;
mod thread;
mod ticker;
mod when_woken;

pub use block_buffer::BlockBuffer;
pub use clock::Clock;
pub use error_chain::error_chain;
pub use exposition::{Exposition, Family, Kind, Labels};
pub use io_threads::{IoThreads, adopt_socket};
pub use log_limiter::LogLimiter;
pub use metrics::{Counter, Gauge, Histogram, LATENCY_BUCKETS_S, Registry};
pub use punctual::{Pulse, spawn_punctual_thread};
pub use ring::Ring;
pub use starvation::{Entitlement, set_entitlement};
pub use supervisor::{
    Cause, HistoryEntry, NodeEnd, RestartPolicy, ShutdownReport, Supervisor, SupervisorError, TaskContext, TaskFailure,
    TaskResult, TaskSnapshot, TaskSpec, TaskState,
};
pub use sys::{clock_is_synchronized, may_run_in_real_time};
pub use thread::{PriorityRuntime, spawn_priority_thread, take_ready};
pub use ticker::Ticker;
pub use when_woken::WhenWoken;

pub use tokio_util::sync::CancellationToken;
