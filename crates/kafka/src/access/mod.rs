//! Who a client is, and what it may do.
//!
//! A connection keeps only the identity that it has proved. Its rights are looked up for each request.

mod caller;
pub(crate) mod changes;
mod login;
mod mechanisms;
mod needs;
mod pending;
mod report;
mod sasl;

use std::net::IpAddr;

use auth::{AccessMode, AnonymousClients, AuditEntry, Identity, Throttle};
use futures::future::BoxFuture;
use metadata::{Metadata, Refusal};

pub(crate) use self::caller::{Caller, Denied, NOT_AUTHORIZED};
pub(crate) use self::login::{CatchUp, Login, NotAdmitted};
pub(crate) use self::needs::needs;
pub(crate) use self::pending::{PendingLogin, PendingLogins};
pub(crate) use self::report::Reporter;
pub(crate) use self::sasl::Sasl;

/// Kafka's name for a client that has not logged in.
const ANONYMOUS: &str = "ANONYMOUS";
/// In the audit trail, and in the list of clients without a login.
const INTERFACE: &str = "kafka";

/// What the listener shares with the other interfaces of its node. Errors are shown to the client.
pub trait Security: Send + Sync {
    fn acceptor(&self) -> &tls::Acceptor;
    fn throttle(&self) -> &Throttle;
    fn anonymous(&self) -> &AnonymousClients;
    /// Must not block.
    fn audit(&self, entry: AuditEntry);
    /// Applies the throttle itself.
    fn check_password<'a>(
        &'a self,
        host: IpAddr,
        user: &'a str,
        password: &'a str,
    ) -> BoxFuture<'a, Result<Identity, Refusal>>;
    /// A token of the cluster or of its identity provider.
    fn check_token<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Identity, Refusal>>;
}

pub(crate) fn is_enforced(metadata: &Metadata) -> bool {
    metadata.access.mode == AccessMode::Enforced
}

/// What Kafka's tools are told of the listener.
pub(crate) fn listener_name(metadata: &Metadata) -> &'static str {
    if is_enforced(metadata) { "SASL_SSL" } else { "PLAINTEXT" }
}
