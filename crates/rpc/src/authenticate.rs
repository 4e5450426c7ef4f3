//! Authentication: who is calling.

use std::fmt;
use std::net::IpAddr;

use auth::Principal;
use base::ErrorCode;
use futures::future::BoxFuture;

use crate::OpError;

/// What an interface knows about a caller. With neither `peer` nor `socket`, the call comes from inside the process.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The other end of a TCP connection.
    pub peer: Option<IpAddr>,
    /// The other end of the Unix socket.
    pub socket: Option<SocketPeer>,
    /// The VM from which the connection comes. `peer` is its address among VMs.
    pub guest: Option<base::StartId>,
    pub tls: bool,
    /// The listener admits other hosts without a login until logins are enforced, as the schema registry's does.
    pub open_port: bool,
    /// A client certificate that the TLS handshake has verified.
    pub certificate: Option<auth::CertificateProof>,
    /// The request has a header that proxies add.
    pub forwarded: bool,
    /// A browser sent it for a page of another origin.
    pub foreign_origin: bool,
    /// The `Authorization` header, unchecked.
    pub token: Option<String>,
    /// The value of the session cookie, unchecked.
    pub cookie: Option<String>,
    pub user_agent: Option<String>,
}

/// A process at the Unix socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketPeer {
    pub uid: u32,
    /// It runs as root, as the node's user, or in the group `muster`.
    pub trusted: bool,
}

impl Credentials {
    /// Where the call came from: an address, `unix:UID` or `internal`.
    #[must_use]
    pub fn source(&self) -> String {
        match (self.socket, self.peer) {
            (Some(socket), _) => format!("unix:{}", socket.uid),
            (None, Some(peer)) => peer.to_canonical().to_string(),
            (None, None) => "internal".to_owned(),
        }
    }

    /// Whether the call came from another host.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        self.peer.is_some_and(|peer| !peer.to_canonical().is_loopback())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("source", &self.source()).finish_non_exhaustive()
    }
}

/// Finds out who is calling.
pub trait Authenticator: Send + Sync {
    /// Fails with `unauthenticated`, or with `busy` after too many wrong passwords.
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>>;

    /// Whether public operations may be called over such a connection.
    ///
    /// # Errors
    /// `unauthenticated`, with what to do.
    fn admit_public(&self, credentials: &Credentials) -> Result<(), OpError> {
        LoopbackOnly::check(credentials).map(drop)
    }

    /// The name for which a caller needs a role to use the VM of this name. That of an app's replica is the app's.
    fn owner_of_vm<'a>(&self, vm: &'a str) -> &'a str {
        vm
    }

    /// Ready once the caller has lost their login or a role. It ends streams and calls that wait.
    fn revoked(&self, _: &Principal, _: &Credentials) -> BoxFuture<'static, OpError> {
        Box::pin(std::future::pending())
    }
}

/// Callers on the loopback interface are the principal `local` with every permission; all others are refused.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoopbackOnly;

impl Authenticator for LoopbackOnly {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>> {
        Box::pin(std::future::ready(LoopbackOnly::check(credentials)))
    }
}

impl LoopbackOnly {
    /// # Errors
    /// `unauthenticated` for a call from another host.
    pub fn check(credentials: &Credentials) -> Result<Principal, OpError> {
        match credentials.peer {
            Some(peer) if credentials.is_remote() => Err(OpError::new(
                ErrorCode::Unauthenticated,
                format!("calls from {peer} are refused: the API accepts calls through the loopback interface only"),
            )
            .hint("run `muster access enable` on the node to allow logins, or use `ssh -L 7400:127.0.0.1:7400 HOST`")),
            _ => Ok(Principal::local()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_is_local() {
        let from =
            |peer: &str| LoopbackOnly::check(&Credentials { peer: Some(peer.parse().unwrap()), ..Default::default() });
        for peer in ["127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(from(peer).map(|p| p.name), Ok("local".into()), "{peer}");
        }
        for peer in ["10.0.0.1", "0.0.0.0", "fe80::1", "::ffff:10.0.0.1"] {
            assert_eq!(from(peer).map_err(|e| e.code), Err(ErrorCode::Unauthenticated), "{peer}");
        }
    }
}
