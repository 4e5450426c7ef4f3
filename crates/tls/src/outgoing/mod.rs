//! The one way in which a node calls other people's servers: registries, S3, the sources of links, webhooks, issuers and
//! certificate authorities. They share [`Authorities`](crate::Authorities), the [`proxy`], and an error that names the host.

mod failure;
mod http;
pub mod proxy;
mod recent;
mod socket;

pub use self::failure::{Cause, Unreachable, root_cause};
pub use self::http::{Client, USER_AGENT, following_redirects};
pub use self::recent::{forget_failure, still_failing};
pub use self::socket::{Encryption, Socket, connect};
