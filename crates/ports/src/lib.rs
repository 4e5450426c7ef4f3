//! The interfaces through which operations and workers reach a node, and the calls between hosts.
//!
//! `node` implements the ports for real hosts, and `sim` for simulated ones. An operation sends a [`HostCall`] through
//! [`Hosts`], and a worker or the node answers it.
//!
//! Invariant: this crate knows no operation and no worker, and performs no I/O.

mod calls;
mod console;
mod decoder;
mod errors;
#[cfg(test)]
#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;
mod hosts;
mod images;
mod issuers;
pub mod limits;
mod node;
mod tasks;
mod vault;

pub use self::calls::*;
pub use self::console::{ConsoleFrom, ConsoleLine, ConsoleLog, LineStream};
pub use self::decoder::{Decoder, NoDecoder};
pub use self::errors::{failure, unexpected};
pub use self::hosts::{HostCall, Hosts, NoHosts, decode_message};
pub use self::images::{ImageImport, ImageOrigin, Images, ImportStep};
pub use self::issuers::{Issuers, NoIssuers, SsoClient};
pub use self::node::{Core, Ports, Random, node_name};
pub use self::tasks::{TaskView, Tasks};
pub use self::vault::{AUTHORITY_KEY_PURPOSE, BEAM_SECRET, NoVault, SSO_SECRET_PURPOSE, Vault, sealed_purpose};
