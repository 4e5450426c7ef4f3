//! Operations as tools of the Model Context Protocol, over standard input and output.
//!
//! Invariants: this crate knows no particular operation, and grants nothing: the node checks the caller's permissions.
//! An operation that changes something is neither listed nor called unless it is allowed. Every call ends.

mod catalog;
pub mod limits;
mod server;
mod stream;
mod tools;

use std::time::Duration;

use rpc::{OpError, Spec};
use serde_json::Value;

pub use server::serve;
pub use tools::{Selection, Tool, Tools};

/// Dropping it ends the stream.
pub type Items = Box<dyn Iterator<Item = Result<Value, OpError>>>;

/// Carries out operations whose input is valid. Its methods may block.
pub trait Backend: Send + Sync + 'static {
    /// # Errors
    /// Those of the operation.
    fn value(&self, spec: &Spec, input: &Value) -> Result<Value, OpError>;

    /// The stream must fail rather than block once it has been open for `limit`.
    ///
    /// # Errors
    /// Those of the operation.
    fn stream(&self, spec: &Spec, input: &Value, limit: Duration) -> Result<Items, OpError>;
}
