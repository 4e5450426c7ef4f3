//! The Kafka listener: turns Kafka's requests into engine requests, and the replies into Kafka's responses. The only crate
//! that uses Kafka's request types.
//!
//! ```text
//!  TLS or TCP -> frame -> shape check -> login check -> api::* --+--> Broker::request (the engine)
//!                                                                +--> PartitionReader (fetches)
//!  TLS or TCP <- encode <- answers in request order <------------+
//! ```
//!
//! One task per connection reads, starts requests, and writes answers in request order. What a request does
//! synchronously (produce: check and hand over to the engine) happens in arrival order, so that pipelined produce
//! requests to one partition are proposed in that order. Everything is bounded: connections, frames, requests under
//! way, bytes of their answers, elements in a request, time.
//!
//! Invariants: this crate keeps nothing beyond a connection but how much clients use; a version is
//! advertised only if it fully works; no failure is ever answered as a success; a leader is never guessed.

mod access;
mod api;
mod broker;
mod call;
mod client;
mod connection;
mod connection_table;
mod dispatch;
mod errors;
mod frame;
#[doc(hidden)]
pub mod fuzzing;
pub mod limits;
mod listener;
mod memory;
mod metrics;
mod offset_lookup;
mod order;
mod overcommit;
mod partition_reader;
mod parts;
mod quotas;
mod shape;
mod slow_checks;
pub mod source;
mod tier_reads;
mod topics;
mod versions;

pub use access::Security;
pub use broker::{Broker, PendingReply};
pub use connection_table::{ConnectionTable, ConnectionView};
pub use listener::{Listener, ListenerConfig};
#[doc(hidden)]
pub use metrics::register_metrics;
pub use offset_lookup::{FoundOffset, OffsetLookupError, find_offset};
pub use overcommit::{OvercommitError, check_overcommit};
pub use partition_reader::PartitionReader;
pub use tier_reads::read_tier;
pub use versions::{ServedRequest, served_requests};
