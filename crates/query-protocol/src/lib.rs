//! The messages between a node and its query engine, and the decisions that both share
//! (docs/contribute/design/queries.md).
//!
//! Invariants: the engine is a process for one job. It learns of the cluster only by a [`Question`], so the node checks every
//! right. Both come from one build, but [`Job`] and [`Output`] also travel between nodes, and may only gain optional fields.

pub mod limits;
mod messages;
mod output;
pub mod parts;
pub mod text;

pub use messages::*;
pub use output::*;
