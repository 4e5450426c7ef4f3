//! Encryption of what operations store as a secret.

use auth::Sealed;
use base::{ErrorCode, Mono};
use engine::RequestError;
use futures::future::BoxFuture;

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

/// For tests of operations: it checks the purpose, and hides nothing.
#[cfg(test)]
pub(crate) struct PlainVault;

#[cfg(test)]
impl Vault for PlainVault {
    fn seal<'a>(&'a self, purpose: &'a str, plain: &'a [u8], _: Mono) -> BoxFuture<'a, Result<Sealed, RequestError>> {
        Box::pin(std::future::ready(Ok(Sealed { key: 0, bytes: [purpose.as_bytes(), plain].concat() })))
    }

    fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Vec<u8>, RequestError> {
        sealed.bytes.strip_prefix(purpose.as_bytes()).map_or_else(no_keys, |plain| Ok(plain.to_vec()))
    }

    fn rotate(&self, _: Mono) -> BoxFuture<'_, Result<u32, RequestError>> {
        Box::pin(std::future::ready(Ok(0)))
    }
}
