//! What an issuer publishes: its endpoints (OpenID Connect Discovery 1.0) and its keys.

use openidconnect::core::CoreJsonWebKeySet;
use serde::Deserialize;
use tls::outgoing::Client;

use crate::error::{SsoError, quoted};
use crate::http::{is_loopback, secure_url, send};

/// Issuers of tokens for machines, such as CI systems, publish keys only.
#[derive(Deserialize)]
pub(crate) struct Discovery {
    pub issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: Option<String>,
    pub device_authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
    pub scopes_supported: Option<Vec<String>>,
    pub token_endpoint_auth_methods_supported: Option<Vec<String>>,
    #[serde(skip)]
    pub keys: CoreJsonWebKeySet,
}

impl Discovery {
    pub async fn fetch(client: &Client, issuer: &str) -> Result<Discovery, SsoError> {
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let found: Discovery = send(client, &url, client.get(&url)).await?;
        found.check(issuer)?;
        let keys = send(client, &found.jwks_uri, client.get(&found.jwks_uri)).await?;
        Ok(Discovery { keys, ..found })
    }

    fn check(&self, issuer: &str) -> Result<(), SsoError> {
        if self.issuer != issuer {
            let (own, given) = (quoted(&self.issuer), quoted(issuer));
            return Err(SsoError::Settings(format!(
                "the issuer calls itself {own}, not {given}: use exactly that URL"
            )));
        }
        let local = is_loopback(&secure_url("the issuer", issuer)?);
        let logins = [&self.authorization_endpoint, &self.device_authorization_endpoint];
        let endpoints = logins.into_iter().chain([&self.token_endpoint, &self.userinfo_endpoint]).flatten();
        for endpoint in endpoints.chain([&self.jwks_uri]) {
            // Services on a node's loopback interface may trust whoever connects.
            if is_loopback(&secure_url("an endpoint of the issuer", endpoint)?) && !local {
                return Err(SsoError::Settings(format!("the issuer names the local endpoint {}", quoted(endpoint))));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_must_be_the_issuers_and_name_secure_endpoints() {
        let accepted = |issuer: &str, tokens: &str| {
            let json =
                serde_json::json!({ "issuer": issuer, "jwks_uri": "https://k.example", "token_endpoint": tokens });
            Discovery::deserialize(json).unwrap().check("https://id.example").is_ok()
        };
        assert!(accepted("https://id.example", "https://id.example/token"));
        assert!(!accepted("https://other.example", "https://id.example/token"));
        assert!(!accepted("https://id.example", "http://id.example/token"));
        assert!(!accepted("https://id.example", "http://127.0.0.1/token"));
    }
}
