//! Connects the schema registry with the node's core and with the HTTP listeners.

use std::sync::Arc;

use auth::{AuditEntry, Principal};
use base::{ErrorCode, GroupId, Millis};
use engine::{Reply, Request, RequestError, Target};
use frontends::rest::{Service, ServiceRequest};
use futures::future::BoxFuture;
use metadata::{Command, CommandResult, Metadata};
use rpc::{Authenticator, Credentials, OpError};
use schemas::{Cluster, Code, Error, MEDIA_TYPES, Registry};

use crate::handle::NodeHandle;

/// Where the API's listener serves the registry.
pub(crate) const PREFIX: &str = "/schema-registry";

pub(crate) fn service(handle: NodeHandle) -> Arc<dyn Service> {
    Arc::new(OverHttp { registry: Registry::new(handle.clone()), handle })
}

struct OverHttp {
    registry: Registry,
    handle: NodeHandle,
}

/// Goes to the audit trail when it is dropped, so also if the client hangs up.
struct Pending<'a> {
    handle: &'a NodeHandle,
    entry: Option<AuditEntry>,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.entry.take() {
            self.handle.audit().record(entry);
        }
    }
}

fn entry(action: &str, who: Option<&str>, credentials: &Credentials) -> AuditEntry {
    AuditEntry { from: Some(credentials.source()), ..AuditEntry::new("schema-registry", action, who, None) }
}

impl OverHttp {
    async fn caller(&self, credentials: &Credentials) -> Result<Principal, OpError> {
        let record =
            |error: &OpError| self.handle.audit().record(entry("login", None, credentials).refused(&error.message));
        self.handle.authenticate(credentials).await.inspect_err(record)
    }

    async fn answer(&self, request: schemas::Request, credentials: &Credentials) -> Result<String, Error> {
        let entry = entry(&request.method, Some(&request.caller.name), credentials).object(&request.path);
        let changes = request.changes();
        let mut pending = Pending { handle: &self.handle, entry: changes.then(|| entry.clone().unknown("abandoned")) };
        let answer = self.registry.answer(request).await;
        pending.entry = match &answer {
            Err(error) if error.code == Code::Forbidden => Some(entry.refused(&error.message)),
            _ if !changes => None,
            Ok(_) => Some(entry),
            Err(error) if error.status() == 500 => Some(entry.unknown((error.code as u16).to_string())),
            Err(error) => Some(entry.failed((error.code as u16).to_string())),
        };
        answer
    }
}

impl Service for OverHttp {
    fn media_types(&self) -> &'static [&'static str] {
        MEDIA_TYPES
    }

    fn admit<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<(), OpError>> {
        Box::pin(async move { self.caller(credentials).await.map(drop) })
    }

    fn call(
        &self,
        ServiceRequest { credentials, method, path, query, headers, body }: ServiceRequest,
    ) -> BoxFuture<'_, (u16, String)> {
        let extended = headers.contains_key("confluent-accept-unknown-properties");
        Box::pin(async move {
            let caller = match self.caller(&credentials).await {
                Ok(caller) => caller,
                Err(error) => {
                    let status = frontends::rest::status_of(error.code);
                    return (status, self.refusal(status, &error.message));
                }
            };
            match self.answer(schemas::Request { method, path, query, body, extended, caller }, &credentials).await {
                Ok(body) => (200, body),
                Err(error) => (error.status(), Error::body(error.code as u16, &error.message).to_string()),
            }
        })
    }

    fn refusal(&self, status: u16, message: &str) -> String {
        Error::body(status, message).to_string()
    }
}

impl Cluster for NodeHandle {
    fn metadata(&self) -> Arc<Metadata> {
        NodeHandle::metadata(self)
    }

    fn barrier(&self, within: Millis) -> BoxFuture<'static, Result<(), Error>> {
        let reply = self.request_within(within, Target::Here, Request::Barrier);
        Box::pin(async move { reply.await.map(drop).map_err(failure) })
    }

    fn propose(&self, within: Millis, command: Command) -> BoxFuture<'static, Result<CommandResult, Error>> {
        let reply = self.request_within(within, Target::Leader(GroupId::META), Request::Command(command));
        Box::pin(async move {
            match reply.await {
                Ok(Reply::Command { result, .. }) => Ok(result),
                // The core reports a refused command as an error.
                Err(RequestError { code: code @ ErrorCode::StaleEpoch, message, .. }) => {
                    Ok(CommandResult::Refused { code, message })
                }
                Err(error) => Err(failure(error)),
                Ok(other) => Err(Error::of_cluster(ErrorCode::Internal, &format!("unexpected answer {other:?}"))),
            }
        })
    }
}

fn failure(error: RequestError) -> Error {
    Error::of_cluster(error.code, &error.message)
}

/// Lets operations decode records.
#[derive(Default)]
pub(crate) struct RecordDecoder(schemas::decoder::Decoder);

impl ports::Decoder for RecordDecoder {
    fn decode(
        &self,
        store: metadata::schemas::Store,
        items: Vec<(u32, bytes::Bytes)>,
    ) -> BoxFuture<'_, Vec<schemas::decoder::Outcome>> {
        Box::pin(self.0.decode(store, items))
    }
}
