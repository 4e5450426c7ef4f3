//! Real Erlang nodes for tests, with a network that can be cut.
//!
//! A [`Lab`] answers as EPMD on a port of its own. It tells nodes the ports of its proxies, so that every connection
//! passes through it, and runs either a test command or a cluster. docs/contribute/design/erlang.md has the reasons.
//!
//! Invariants: it needs no privileges and no muster node, and signals only its own children.

mod cluster;
pub mod control;
mod directory;
pub mod doctor;
mod environment;
mod lab;
pub mod limits;
mod network;
mod process;

pub use cluster::ClusterPlan;
pub use directory::RunDirectory;
pub use environment::URL_VARIABLE;
pub use lab::{Lab, Settings};
pub use process::{guard, start_detached};

use rpc::OpError;

/// For `map_err`.
fn cannot<E: std::fmt::Display>(action: impl std::fmt::Display) -> impl FnOnce(E) -> OpError {
    move |error| OpError::failed_precondition(format!("cannot {action}: {error}"))
}

fn random_token() -> Result<String, OpError> {
    let mut bytes = [0; 20];
    getrandom::fill(&mut bytes).map_err(cannot("get random bytes"))?;
    Ok(data_encoding::BASE32_NOPAD.encode(&bytes))
}

/// The host part of short node names.
fn short_host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().split('.').next().unwrap_or_default().to_owned()
}
