//! Requests to the issuer: bounded in time and size, and never redirected.

use std::time::Duration;

use reqwest::{Certificate, Client, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::{Host, Url};

use crate::error::{SsoError, quoted};
use crate::limits::{SSO_ANSWER_BYTES_MAX, SSO_ANSWER_TIMEOUT};

pub(crate) fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

/// A URL to which secrets can be sent.
pub(crate) fn secure_url(what: &str, text: &str) -> Result<Url, SsoError> {
    let problem = match Url::parse(text) {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => "must not contain a login".to_owned(),
        Ok(url) if url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url)) => return Ok(url),
        _ => format!("must be a URL with https:// (or http:// on loopback), but is {}", quoted(text)),
    };
    Err(SsoError::Settings(format!("{what} {problem}")))
}

pub(crate) fn client(issuer: &Url, ca: Option<&str>) -> Result<Client, SsoError> {
    let mut builder = tls::http::client()
        .timeout(Duration::from_millis(SSO_ANSWER_TIMEOUT.0))
        // Requests are rare, and a code cannot be sent again if an idle connection turns out to be closed.
        .pool_max_idle_per_host(0);
    if is_loopback(issuer) {
        builder = builder.no_proxy();
    }
    if let Some(pem) = ca {
        let authorities = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
        if authorities.is_empty() || pem.contains("PRIVATE KEY") {
            return Err(SsoError::Settings("`ca` must contain certificates in PEM format, and no private key".into()));
        }
        builder = builder.tls_certs_only(authorities);
    }
    builder.build().map_err(|error| SsoError::Settings(format!("cannot set up TLS: {}", cause(&error))))
}

/// Sends a request to `url`, and reads the JSON of its answer.
pub(crate) async fn send<T: DeserializeOwned>(url: &str, request: RequestBuilder) -> Result<T, SsoError> {
    let failed = |reason: String| SsoError::Unreachable { url: quoted(url), reason };
    let (client, request) = request.header("accept", "application/json").build_split();
    let request = request.map_err(|error| failed(cause(&error)))?;
    let is_form = request.body().is_some();
    let mut answer = client.execute(request).await.map_err(|error| failed(cause(&error)))?;
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(|error| failed(cause(&error)))? {
        body.extend_from_slice(&chunk);
        if body.len() > SSO_ANSWER_BYTES_MAX {
            return Err(failed(format!("it has more than {SSO_ANSWER_BYTES_MAX} bytes")));
        }
    }
    if !answer.status().is_success() {
        let refusal = oauth_error(&body).filter(|_| matches!(answer.status().as_u16(), 400 | 401 | 403 | 428 | 429));
        return Err(refusal.unwrap_or_else(|| match answer.status().as_u16() {
            400 if is_form => SsoError::Refused("invalid_request".into()),
            401 if is_form => SsoError::Refused("invalid_client".into()),
            _ => failed(format!("status {}", answer.status())),
        }));
    }
    // The parser's message could quote a token.
    serde_json::from_slice(&body).map_err(|_| failed("it is not the JSON that OpenID Connect specifies".into()))
}

/// RFC 6749, section 5.2, and RFC 8628, section 3.5.
fn oauth_error(body: &[u8]) -> Option<SsoError> {
    let body: Value = serde_json::from_slice(body).ok()?;
    // The description is left out: some issuers repeat the code or the secret in it.
    Some(match body["error"].as_str()? {
        "authorization_pending" => SsoError::Pending,
        "slow_down" => SsoError::SlowDown,
        other => SsoError::Refused(other.to_owned()),
    })
}

fn cause(error: &reqwest::Error) -> String {
    let cause = tls::http::root_cause(error);
    if cause.contains("UnknownIssuer") {
        return "its certificate is from an unknown authority; name that with `muster sso configure --ca FILE`".into();
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_for_loopback_only() {
        for url in ["https://id.example/realm", "http://127.0.0.1:1", "http://[::1]/", "http://localhost:8080"] {
            assert!(secure_url("it", url).is_ok(), "{url}");
        }
        for url in ["", "id.example", "http://id.example", "http://localhost.example", "javascript:1", "file:///a"] {
            assert!(secure_url("it", url).is_err(), "{url}");
        }
        assert!(!secure_url("it", "https://a:hunter2@id.example").unwrap_err().to_string().contains("hunter2"));
    }
}
