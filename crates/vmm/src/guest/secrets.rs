//! The values of a guest's secrets. They are fetched whenever the guest needs its set-up, and never written to a file.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use guest_protocol::{Secret, Setup};

use crate::error::SourceError;
use crate::launch::LaunchError;

/// Finds the value of a secret.
pub type SecretSource =
    Box<dyn Fn(Secret) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, SourceError>> + Send>> + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct Secrets(pub(crate) Arc<OnceLock<SecretSource>>);

impl Secrets {
    /// The set-up with the values.
    pub(crate) async fn fill(&self, mut setup: Setup) -> Result<Setup, LaunchError> {
        for secret in setup.secrets.iter_mut().flatten() {
            let source = self.0.get().ok_or(LaunchError::NoSecretSource)?;
            secret.value = source(secret.clone()).await.map_err(LaunchError::Secret)?;
        }
        Ok(setup)
    }
}
