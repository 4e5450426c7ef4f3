//! The HTTP client with which a node calls other servers: issuers, registries, webhooks.

use std::error::Error;

use reqwest::ClientBuilder;
use reqwest::redirect::Policy;

/// The `User-Agent` header of muster's requests.
pub const USER_AGENT: &str = concat!("muster/", env!("CARGO_PKG_VERSION"));

/// Starts a client that trusts the system's authorities and uses the proxies of the environment.
///
/// It follows no redirects, which would take secrets to a place that no administrator has named.
#[expect(clippy::disallowed_methods, reason = "this is the one place that builds a client")]
pub fn client() -> ClientBuilder {
    install_crypto_provider();
    reqwest::Client::builder().user_agent(USER_AGENT).redirect(Policy::none())
}

/// Makes ring the process's default for TLS. Call this before a library builds a reqwest client of its own.
pub fn install_crypto_provider() {
    // This fails only if there is a default already.
    let _ = std::sync::Arc::unwrap_or_clone(crate::provider()).install_default();
}

/// The text of the innermost error. The errors around it only say that a request failed.
#[must_use]
pub fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
