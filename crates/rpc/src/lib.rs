//! What an operation is, and the one way in which all of them are carried out.
//!
//! An [`Operation`] is defined once: name, summary, docs, examples, input and output (serde and JSON Schema), the
//! errors it declares, permission, scope, idempotency, limits and an async handler. The [`Registry`] holds them; frontends
//! (REST, OpenAPI, command line) are drawn from it. Every frontend hands its calls to one [`Pipeline`]:
//!
//! ```text
//! authenticate -> authorize -> validate -> rate-limit -> deadline -> run -> audit -> metrics
//! ```
//!
//! Invariants: this crate knows no operation, no socket and no clock (the [`Clock`] is handed in); it is generic over
//! the context `C` that handlers get. A handler that panics ends as `internal`, and disturbs no other call. What a
//! [`Spec`] declares (limits, permission, schema) is enforced here and nowhere else.

mod admission;
mod authenticate;
mod authorize;
mod decode;
mod error;
pub mod human;
mod idempotency;
mod limit;
pub mod limits;
mod nearest;
mod observe;
mod once;
mod operation;
mod pipeline;
mod quantity;
mod registry;
mod render;
pub mod retry;
mod schema;
mod sizes;
mod spec;
mod text;
mod validate;

pub use admission::Proof;
pub use auth::{Principal, Role};
pub use authenticate::{Authenticator, Credentials, LoopbackOnly, SocketPeer};
pub use authorize::{Guard, require, require_still};
pub use decode::decode_output;
pub use error::{OpError, READ_ERRORS, WRITE_ERRORS, remedy};
pub use nearest::nearest;
pub use observe::{Clock, Ended, Observer, Record, Stage};
pub use once::Once;
pub use operation::{Call, ItemStream, Operation, Output, Typed};
pub use pipeline::{Invocation, Pipeline};
pub use quantity::{Measure, parse_size, parse_time, plain_setting};
pub use registry::{Registry, RegistryError};
pub use schema::schema_of;
pub use spec::{
    Cell, Column, Example, FollowUp, Human, Idempotency, Limits, Local, Method, Pages, Permission, Route, Scope, Spec,
};
pub use text::{decode_text, plain_pem};
pub use validate::validate;

/// The input of operations that need none.
#[derive(Clone, Debug, Default, serde::Deserialize, serde::Serialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NoInput {}
