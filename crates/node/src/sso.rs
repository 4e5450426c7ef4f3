//! Connects the cluster's identity provider with operations and listeners.

use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use auth::sso::{Callback, Challenge, Provider, Subject};
use base::ErrorCode;
use futures::future::BoxFuture;
use ports::{Issuers, SsoClient};
use rpc::OpError;
use runtime::{Clock, TaskFailure, TaskResult};
use sso::limits::SSO_KEYS_REFRESH;
use sso::{Issuer, SsoError};

use crate::handle::NodeHandle;

/// After the keys could not be fetched.
const RETRY: Duration = Duration::from_secs(30);

impl NodeHandle {
    /// Checks a bearer token of the identity provider, for the API and for Kafka's OAUTHBEARER.
    pub(crate) async fn verify_sso_token(&self, token: &str) -> Result<Identity, OpError> {
        let current =
            || self.metadata().require_sso().cloned().map_err(|why| OpError::new(ErrorCode::Unauthenticated, why));
        if current().is_err() {
            self.catch_up().await;
        }
        let issuer = self.shared.issuer(&current()?.settings.provider).map_err(failure)?;
        let subject = issuer.verify(token, Clock.now().wall).await;
        let subject = subject.map_err(|error| OpError::new(ErrorCode::Unauthenticated, error.to_string()))?;
        if current()?.admit(&subject).is_err() {
            self.catch_up().await;
        }
        let Subject { name, expires, .. } = operations::admit_subject(&*current()?, &subject)?;
        Ok(Identity::External { issuer: issuer.provider().issuer.clone(), name, groups: subject.groups, expires })
    }
}

/// Fetches the keys ahead of their use, so that every node has them when the issuer goes down, and drops withdrawn ones.
pub(crate) async fn refresh_keys(handle: NodeHandle) -> TaskResult {
    let mut states = handle.metadata.clone();
    loop {
        let provider = handle.metadata().sso.as_ref().map(|sso| sso.settings.provider.clone());
        let mut pause = Duration::from_millis(SSO_KEYS_REFRESH.0);
        if let Some(provider) = &provider
            && let Err(error) = handle.check(provider).await
        {
            tracing::warn!(%error, "the keys for single sign-on cannot be fetched");
            pause = RETRY;
        }
        let changed = states.wait_for(|now| now.sso.as_ref().map(|sso| &sso.settings.provider) != provider.as_ref());
        if tokio::time::timeout(pause, changed).await.is_ok_and(|changed| changed.is_err()) {
            return Err(TaskFailure::new("the core has ended"));
        }
    }
}

impl Issuers for NodeHandle {
    fn check<'a>(&'a self, provider: &'a Provider) -> BoxFuture<'a, Result<(), OpError>> {
        Box::pin(async move {
            // Settings that are only being tried must not displace the keys in use.
            let issuer = if self.metadata().sso.as_ref().is_some_and(|sso| sso.settings.provider == *provider) {
                self.shared.issuer(provider)
            } else {
                Issuer::new(provider.clone()).map(Arc::new)
            };
            issuer.map_err(failure)?.refresh().await.map_err(failure)
        })
    }

    fn start(&self, client: SsoClient, redirect_uri: Option<String>) -> BoxFuture<'_, Result<Challenge, OpError>> {
        Box::pin(async move {
            let issuer = self.shared.issuer(&client.provider).map_err(failure)?;
            match redirect_uri {
                Some(uri) => issuer.start(&uri).await.map_err(failure),
                None => issuer.start_device(client.secret.as_deref()).await.map_err(failure),
            }
        })
    }

    fn finish(
        &self,
        client: SsoClient,
        secret: String,
        callback: Option<Callback>,
    ) -> BoxFuture<'_, Result<Subject, OpError>> {
        Box::pin(async move {
            let issuer = self.shared.issuer(&client.provider).map_err(failure)?;
            issuer.finish(client.secret.as_deref(), &secret, callback.as_ref(), Clock.now().wall).await.map_err(failure)
        })
    }
}

fn failure(error: SsoError) -> OpError {
    let failed = OpError::new(error.code(), error.to_string());
    match error {
        SsoError::Unreachable { .. } => failed.hint("check the issuer's URL, and that the nodes can reach it"),
        _ => failed,
    }
}
