//! Encryption of what operations store as a secret.

use auth::Sealed;
use base::{ErrorCode, Mono};
use engine::RequestError;
use futures::future::BoxFuture;
use metadata::SealedFor;

/// The cluster's keys, as far as this node has them. What was sealed for one `purpose` opens for no other.
pub trait Vault: Send + Sync {
    /// Encrypts. If the cluster has no suitable key, one is committed first.
    fn seal<'a>(
        &'a self,
        purpose: &'a str,
        plain: &'a [u8],
        deadline: Mono,
    ) -> BoxFuture<'a, Result<Sealed, RequestError>>;

    /// Decrypts.
    ///
    /// # Errors
    /// `busy` while a new member waits for its keys; `failed_precondition` without the right key file.
    fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Vec<u8>, RequestError>;

    /// Adds a key for all that is sealed from now on, and returns its number.
    fn rotate(&self, deadline: Mono) -> BoxFuture<'_, Result<u32, RequestError>>;
}

/// For a core that runs without keys, as in the simulator.
pub struct NoVault;

fn no_keys<T>() -> Result<T, RequestError> {
    Err(RequestError {
        code: ErrorCode::FailedPrecondition,
        message: "this node keeps no secrets".into(),
        leader: None,
    })
}

impl Vault for NoVault {
    fn seal<'a>(&'a self, _: &'a str, _: &'a [u8], _: Mono) -> BoxFuture<'a, Result<Sealed, RequestError>> {
        Box::pin(std::future::ready(no_keys()))
    }

    fn open(&self, _: &str, _: &Sealed) -> Result<Vec<u8>, RequestError> {
        no_keys()
    }

    fn rotate(&self, _: Mono) -> BoxFuture<'_, Result<u32, RequestError>> {
        Box::pin(std::future::ready(no_keys()))
    }
}

pub const AUTHORITY_KEY_PURPOSE: &str = "tls-authority";

/// What the client secret is sealed for.
pub const SSO_SECRET_PURPOSE: &str = "sso client secret";

/// The purpose for which cookies and TLS keys are sealed.
pub const BEAM_SECRET: &str = "beam";

/// The purpose with which a value of the cluster's state is sealed.
#[must_use]
pub fn sealed_purpose(value: SealedFor<'_>) -> String {
    match value {
        SealedFor::Secret(name) => metadata::secret_purpose(name),
        SealedFor::WebhookUrl => metadata::WEBHOOK_URL_PURPOSE.into(),
        SealedFor::Authority => AUTHORITY_KEY_PURPOSE.into(),
        SealedFor::SsoClient => SSO_SECRET_PURPOSE.into(),
        SealedFor::Beam => BEAM_SECRET.into(),
    }
}
