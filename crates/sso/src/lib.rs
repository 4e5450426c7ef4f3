//! Single sign-on with OpenID Connect: discovery, the issuer's keys, tokens, and the flows of a login.
//!
//! Invariants: this crate knows nothing of the cluster or of roles. It connects only to the configured issuer and to the
//! endpoints of its discovery document, never to anything that a token names. No error contains a token or a secret.

mod discovery;
mod error;
mod http;
mod issuer;
pub mod limits;
mod login;
mod negotiation;
mod token;

pub use error::SsoError;
pub use issuer::Issuer;
pub use token::looks_like_jwt;
