//! The bounds of secrets and webhooks.

/// Secrets in a cluster.
pub const SECRETS_MAX: usize = 1_000;
/// Size of a secret.
pub const SECRET_BYTES_MAX: usize = 32 << 10;
/// Secrets of one VM.
pub const VM_SECRETS_MAX: usize = 16;
/// Webhooks in a cluster.
pub const WEBHOOKS_MAX: usize = 32;
