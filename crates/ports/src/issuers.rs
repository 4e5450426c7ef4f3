//! What operations need from an identity provider.

use auth::sso::{Callback, Challenge, Provider, Subject};
use base::ErrorCode;
use futures::future::BoxFuture;
use rpc::OpError;

/// muster as the client of a provider.
pub struct SsoClient {
    pub provider: Provider,
    pub secret: Option<String>,
}

/// Talks to identity providers.
pub trait Issuers: Send + Sync {
    /// Fetches the provider's endpoints and keys.
    fn check<'a>(&'a self, provider: &'a Provider) -> BoxFuture<'a, Result<(), OpError>>;
    /// Begins a login: by the device flow if there is no redirect URI.
    fn start(&self, client: SsoClient, redirect_uri: Option<String>) -> BoxFuture<'_, Result<Challenge, OpError>>;
    /// Ends the login that has this [`Challenge::secret`].
    fn finish(
        &self,
        client: SsoClient,
        secret: String,
        callback: Option<Callback>,
    ) -> BoxFuture<'_, Result<Subject, OpError>>;
}

/// For a core without a network, as in the simulator.
pub struct NoIssuers;

fn no_network<T: Send + 'static>() -> BoxFuture<'static, Result<T, OpError>> {
    Box::pin(std::future::ready(Err(OpError::new(ErrorCode::Unreachable, "this node reaches no issuer"))))
}

impl Issuers for NoIssuers {
    fn check<'a>(&'a self, _: &'a Provider) -> BoxFuture<'a, Result<(), OpError>> {
        no_network()
    }

    fn start(&self, _: SsoClient, _: Option<String>) -> BoxFuture<'_, Result<Challenge, OpError>> {
        no_network()
    }

    fn finish(&self, _: SsoClient, _: String, _: Option<Callback>) -> BoxFuture<'_, Result<Subject, OpError>> {
        no_network()
    }
}
