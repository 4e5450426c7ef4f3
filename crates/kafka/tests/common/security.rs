//! The node's side of logins, without TLS: it keeps the audit entries for tests to look at.

use std::net::IpAddr;
use std::sync::Mutex;

use auth::{AnonymousClients, AuditEntry, Identity, Throttle};
use futures::future::BoxFuture;
use metadata::Refusal;

#[derive(Default)]
pub struct Logins {
    acceptor: tls::Acceptor,
    throttle: Throttle,
    pub anonymous: AnonymousClients,
    audited: Mutex<Vec<AuditEntry>>,
}

impl Logins {
    /// The entries since the last call.
    pub fn audited(&self) -> Vec<AuditEntry> {
        std::mem::take(&mut self.audited.lock().unwrap())
    }
}

impl kafka::Security for Logins {
    fn acceptor(&self) -> &tls::Acceptor {
        &self.acceptor
    }

    fn throttle(&self) -> &Throttle {
        &self.throttle
    }

    fn anonymous(&self) -> &AnonymousClients {
        &self.anonymous
    }

    fn audit(&self, entry: AuditEntry) {
        self.audited.lock().unwrap().push(entry);
    }

    fn check_password<'a>(&'a self, _: IpAddr, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<Identity, Refusal>> {
        panic!("a password was accepted without TLS")
    }

    fn check_token<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Identity, Refusal>> {
        panic!("a token was accepted without TLS")
    }
}
