//! The schema registry, with the REST interface of Confluent's (docs/reference/schema-registry.md).
//!
//! [`plan`] decides from a request and the replicated tables what to answer and what to change. [`Registry`] reads the
//! tables, proposes the change, and plans again if another change came first.
//!
//! Invariants: schemas are parsed only in a [`worker`], [`decoder`] or query process, never in the node, and no `GET` needs one.
//! Nothing that a schema names is read from disk or fetched from the network.

mod api;
pub mod decoder;
mod error;
mod formats;
mod import;
pub mod limits;
mod registry;
mod request;
pub mod worker;

pub use api::{Checker, Plan, plan};
pub use error::{Code, Error};
pub use formats::{Check, Checked, DataError, FieldType, Reader, Resolved, Source, TYPE_DEPTH_MAX};
pub use import::{ForeignSettings, ForeignVersion, Import};
pub use registry::{Cluster, Registry};
pub use request::{MEDIA_TYPES, Request};
