//! Simulated twins of the workers' ports. Each takes virtual time, and fails in the ways of the real thing.

mod authority;
mod erlang;
mod files;
pub mod gauges;
mod guests;
pub mod programs;
pub mod queries;
mod receivers;
mod secrets;
pub mod source;
mod store;

use std::sync::Arc;

use ports::Core;
use workers::ports::Ports;

pub use self::erlang::ErlangNodes;
pub use self::files::{Host, Room, SparseFile};
pub use self::secrets::sealed;
pub use self::store::{ID_FILE, StoreFiles};
use super::outside::Shared;
use super::process::Port;

/// The ports of one process.
pub fn ports(process: &Arc<Port>, outside: &Shared) -> Ports {
    let host = Arc::new(files::HostFiles { node: process.me(), outside: outside.clone() });
    Ports {
        audit: Arc::default(),
        erlang: Arc::new(erlang::Distribution { node: process.me(), outside: outside.clone() }),
        authority: Arc::new(authority::Authority { outside: outside.clone(), process: process.clone() }),
        files: host.clone(),
        clients: Arc::default(),
        gates: Arc::default(),
        gauges: Arc::new(gauges::Gauges(outside.clone(), process.me())),
        guests: Arc::new(guests::Guests(outside.clone())),
        receivers: Arc::new(receivers::Receivers(outside.clone())),
        secrets: Arc::new(secrets::Secrets(process.clone())),
        sources: Arc::new(source::Source::new(outside.clone())),
        stores: Arc::new(store::Bucket(outside.clone(), process.me())),
        volumes: host,
    }
}
