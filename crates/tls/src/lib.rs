//! TLS for clients: the cluster's certificate authority, and both ends of a connection.
//!
//! - [`Authority`] issues certificates to nodes and users.
//! - [`Acceptor`] tells TLS from plain text on one port. Its certificates can be replaced while it runs.
//! - [`Trust`] is how the command line recognises its cluster.
//! - [`outgoing`] is how a node calls other servers.
//!
//! Nothing here knows the cluster's state, or decides who may do what.

mod acceptor;
mod authority;
mod certificate;
mod client_authorities;
mod error;
mod fingerprint;
pub mod limits;
pub mod outgoing;
mod stream;
#[cfg(test)]
mod tests;
mod trust;
mod verifier;

pub use acceptor::{AcceptError, Acceptor, Certificates};
pub use authority::{Authority, Issued, is_valid_name};
pub use certificate::{Description, Identity, certificate_pem};
pub use client_authorities::ClientAuthorities;
pub use error::Error;
pub use fingerprint::Fingerprint;
pub use stream::{ClientCertificate, Duplex, GuestConnection, Issuer, ReadHalf, Stream, WriteHalf};
pub use trust::{ClientStream, ConnectError, Trust, offered_authorities};
pub use verifier::{Authorities, host_authorities_pem};

/// Offered through ALPN by clients that pin the cluster's authority. They get its certificate even from a node that has
/// one of its own.
const PINNED_PROTOCOL: &[u8] = b"muster-pinned";

/// The cryptography of listeners and clients.
#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange; see docs/contribute/dependencies.md")]
pub fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}
