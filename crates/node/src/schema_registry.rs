//! Connects the schema registry with the node's core and with the HTTP listeners.

use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis};
use doors::rest::{Service, ServiceRequest};
use engine::{Reply, Request, RequestError, Target};
use futures::future::BoxFuture;
use metadata::{Command, CommandResult, Metadata};
use ops::{Authenticator, Credentials, OpError};
use schemas::{Cluster, Error, MEDIA_TYPES, Registry};

use crate::handle::NodeHandle;

/// Where the API's listener serves the registry.
pub(crate) const PREFIX: &str = "/schema-registry";

pub(crate) fn service(handle: NodeHandle) -> Arc<dyn Service> {
    Arc::new(OverHttp(Registry::new(handle.clone()), handle))
}

struct OverHttp(Registry, NodeHandle);

impl Service for OverHttp {
    fn media_types(&self) -> &'static [&'static str] {
        MEDIA_TYPES
    }

    fn admit<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<(), OpError>> {
        Box::pin(async move { ops::require(&self.1.authenticate(credentials).await?, auth::Role::Operator, "") })
    }

    fn call(
        &self,
        ServiceRequest { credentials, method, path, query, headers, body }: ServiceRequest,
    ) -> BoxFuture<'_, (u16, String)> {
        let extended = headers.contains_key("confluent-accept-unknown-properties");
        Box::pin(async move {
            if let Err(error) = self.admit(&credentials).await {
                let status = doors::rest::status_of(error.code);
                return (status, self.refusal(status, &error.message));
            }
            match self.0.answer(schemas::Request { method, path, query, body, extended }).await {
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
