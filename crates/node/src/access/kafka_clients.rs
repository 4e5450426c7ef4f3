//! Gives the Kafka listener the certificates, password checks and audit trail that the API uses.

use std::net::IpAddr;

use auth::{AnonymousClients, AuditEntry, Identity, Throttle};
use futures::TryFutureExt;
use futures::future::BoxFuture;
use metadata::Refusal;

use crate::handle::NodeHandle;

fn refusal(error: rpc::OpError) -> Refusal {
    Refusal { code: error.code, message: error.message }
}

impl kafka::Security for NodeHandle {
    fn acceptor(&self) -> &tls::Acceptor {
        &self.shared.acceptor
    }

    fn throttle(&self) -> &Throttle {
        &self.shared.logins.throttle
    }

    fn anonymous(&self) -> &AnonymousClients {
        &self.shared.logins.anonymous
    }

    fn audit(&self, entry: AuditEntry) {
        NodeHandle::audit(self).record(entry);
    }

    fn check_password<'a>(
        &'a self,
        host: IpAddr,
        user: &'a str,
        password: &'a str,
    ) -> BoxFuture<'a, Result<Identity, Refusal>> {
        Box::pin(NodeHandle::check_password(self, host, user, password).map_err(refusal))
    }

    fn check_token<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Identity, Refusal>> {
        Box::pin(NodeHandle::check_token(self, token).map_err(refusal))
    }
}
