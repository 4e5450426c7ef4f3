//! Requests to the issuer: bounded in time and size, and never redirected.

use std::time::Duration;

use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tls::outgoing::{Cause, Client, Unreachable, root_cause};
use url::{Host, Url};

use crate::error::{SsoError, quoted};
use crate::limits::{SSO_ANSWER_BYTES_MAX, SSO_ANSWER_TIMEOUT};

/// How long a request that changes nothing is repeated. Somebody is waiting to log in.
const PATIENCE: Duration = Duration::from_millis(500);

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

pub(crate) fn client(ca: Option<&str>) -> Result<Client, SsoError> {
    let authorities = tls::Authorities::only(ca).ok().filter(|_| !ca.is_some_and(|pem| pem.contains("PRIVATE KEY")));
    let refusal = || SsoError::Settings("`ca` must contain certificates in PEM format, and no private key".into());
    // Requests are rare, and a code cannot be sent again if an idle connection turns out to be closed.
    Ok(Client::new(authorities.ok_or_else(refusal)?, |builder| {
        builder.timeout(Duration::from_millis(SSO_ANSWER_TIMEOUT.0)).pool_max_idle_per_host(0)
    }))
}

/// Sends a request to `url`, and reads the JSON of its answer.
pub(crate) async fn send<T: DeserializeOwned>(
    client: &Client,
    url: &str,
    request: RequestBuilder,
) -> Result<T, SsoError> {
    let failed = |reason: String| SsoError::Unreachable { url: quoted(url), reason };
    let is_form =
        request.try_clone().and_then(|copy| copy.build().ok()).is_some_and(|copy| copy.method() == Method::POST);
    let patience = if is_form { Duration::ZERO } else { PATIENCE };
    let answer = client.send_patiently(request.header("accept", "application/json"), patience, drop).await;
    let mut answer = answer.map_err(|failure| failed(explain(&failure)))?;
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(|error| failed(root_cause(&error)))? {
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

fn explain(failure: &Unreachable) -> String {
    match failure.cause {
        Cause::UnknownAuthority { .. } => {
            format!("{}; name it or its authority with `muster sso configure --ca FILE`", failure.problem())
        }
        _ => failure.to_string(),
    }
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
