//! Speaks ACME with a certificate authority, using the HTTP challenge.

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use base::{Millis, Wall};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, Response, StatusCode, header};
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType,
    Error, ExternalAccountKey, HttpClient, Identifier, NewAccount, NewOrder, OrderStatus, RetryPolicy,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tls::outgoing::Client;
use workers::ports::{self, IssuedCertificate, OrderError};

const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(1);
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// For an authority that limits requests without saying for how long.
const LIMITED_FOR: Duration = Duration::from_secs(3_600);

pub(super) struct Directory {
    pub url: String,
    pub authorities: Option<PathBuf>,
    pub email: Option<String>,
    pub eab_key_id: Option<String>,
    pub eab_key_file: Option<PathBuf>,
}

struct Order {
    order: instant_acme::Order,
    host: String,
    challenge: Option<String>,
    /// The certificate's key, once the authority has the request for it.
    key: Option<String>,
}

struct Http(Client);

fn other(error: impl ToString) -> OrderError {
    OrderError::Other(error.to_string())
}

/// RFC 8555, section 7.3.6, wants the status 401 for a deactivated account, but Let's Encrypt and Pebble send 403. A failed
/// challenge has that type and status too, and must not cost the account.
fn is_about_dead_account(problem: &instant_acme::Problem) -> bool {
    let is = |kind: &str| problem.r#type.as_ref().is_some_and(|known| known.ends_with(kind));
    let detail = problem.detail.as_deref().unwrap_or_default().to_lowercase();
    let says_so = detail.contains("account") && ["deactivated", "revoked"].iter().any(|word| detail.contains(word));
    is(":accountDoesNotExist") || is(":unauthorized") && (problem.status == Some(401) || says_so)
}

fn failed(error: Error) -> OrderError {
    match error {
        Error::Api(problem) if is_about_dead_account(&problem) => OrderError::UnknownAccount,
        Error::Api(problem) if problem.r#type.as_ref().is_some_and(|it| it.ends_with(":externalAccountRequired")) => {
            other(
                "the authority requires external account binding: set `acme_eab_key_id` and `acme_eab_key_file` on all nodes",
            )
        }
        Error::Api(problem) => other(problem.detail.as_ref().unwrap_or(&problem.to_string())),
        Error::Other(cause) => cause.downcast().map_or_else(other, |error| *error),
        Error::Json(_) => other("the authority's answer is not ACME; check `acme_directory`"),
        error => other(error),
    }
}

impl Directory {
    fn account(&self) -> Result<AccountBuilder, OrderError> {
        let pem = self.authorities.as_deref().map(crate::read_pem).transpose().map_err(other)?;
        let authorities =
            tls::Authorities::only(pem.as_deref()).map_err(|error| other(format!("`acme_ca`: {error}")))?;
        let client = Client::new(authorities, |builder| builder.timeout(ANSWER_WITHIN));
        Ok(Account::builder_with_http(Box::new(Http(client))))
    }

    async fn log_in(&self, credentials: &[u8]) -> Result<Account, OrderError> {
        let credentials = serde_json::from_slice(credentials).map_err(|_| OrderError::UnknownAccount)?;
        self.account()?.from_credentials(credentials).await.map_err(failed)
    }

    fn external_account(&self) -> Result<Option<ExternalAccountKey>, OrderError> {
        let (id, path) = match (&self.eab_key_id, &self.eab_key_file) {
            (None, None) => return Ok(None),
            (Some(id), Some(path)) => (id, path),
            _ => return Err(other("`acme_eab_key_id` and `acme_eab_key_file` must be set together")),
        };
        let text = crate::read_pem(path).map_err(other)?;
        // Authorities differ in padding and alphabet.
        let text = text
            .trim_matches(|c: char| c.is_whitespace() || c == '=' || c == '\u{feff}')
            .replace('+', "-")
            .replace('/', "_");
        let key = data_encoding::BASE64URL_NOPAD.decode(text.as_bytes());
        let key = key.map_err(|_| other(format!("{} has no key in base64url", path.display())))?;
        Ok(Some(ExternalAccountKey::new(id.clone(), &key)))
    }
}

/// The name of a chain's first certificate in RFC 9773.
fn identifier(chain: &str) -> Option<CertificateIdentifier<'static>> {
    CertificateIdentifier::try_from(&CertificateDer::from_pem_slice(chain.as_bytes()).ok()?)
        .ok()
        .map(CertificateIdentifier::into_owned)
}

#[async_trait]
impl ports::Authority for Directory {
    fn directory(&self) -> &str {
        &self.url
    }

    async fn register(&self) -> Result<Vec<u8>, OrderError> {
        // The library panics on a malformed URL.
        self.url.parse::<hyper::Uri>().map_err(|error| other(format!("`acme_directory` is no URL: {error}")))?;
        let contact = self.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = Vec::from_iter(contact.as_deref());
        let account = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let external = self.external_account()?;
        let (_, credentials) =
            self.account()?.create(&account, self.url.clone(), external.as_ref()).await.map_err(failed)?;
        serde_json::to_vec(&credentials).map_err(other)
    }

    async fn renewal_window(&self, credentials: &[u8], chain: &str) -> Option<ports::RenewalWindow> {
        let (info, pause) = self.log_in(credentials).await.ok()?.renewal_info(&identifier(chain)?).await.ok()?;
        let [start, end] =
            [info.suggested_window.start, info.suggested_window.end].map(|at| Wall(at.unix_timestamp() * 1_000));
        Some(ports::RenewalWindow { start, end, ask_again_in: Millis(pause.as_secs().saturating_mul(1_000)) })
    }

    async fn order(
        &self,
        credentials: &[u8],
        host: &str,
        replaces: Option<&str>,
    ) -> Result<Box<dyn ports::Order>, OrderError> {
        let account = self.log_in(credentials).await?;
        let names = [Identifier::Dns(host.to_owned())];
        let renewal = match replaces.and_then(identifier) {
            Some(old) => Some(account.new_order(&NewOrder::new(&names).replaces(old)).await.map_err(failed)),
            None => None,
        };
        let mut order = match renewal {
            Some(Ok(order)) => order,
            Some(Err(limited @ OrderError::Limited { .. })) => return Err(limited),
            // The authority may not know RFC 9773, or the certificate is another account's, or has been replaced before.
            _ => account.new_order(&NewOrder::new(&names)).await.map_err(failed)?,
        };
        let mut challenge = None;
        if let Some(mut authorization) = order.authorizations().next().await.transpose().map_err(failed)?
            && authorization.status != AuthorizationStatus::Valid
        {
            let offered = authorization
                .challenge(ChallengeType::Http01)
                .ok_or_else(|| other("the authority offers no HTTP challenge"))?;
            challenge = Some(offered.key_authorization().as_str().to_owned());
        }
        Ok(Box::new(Order { order, host: host.to_owned(), challenge, key: None }))
    }
}

#[async_trait]
impl ports::Order for Order {
    fn challenge(&self) -> Option<String> {
        self.challenge.clone()
    }

    fn is_finalized(&self) -> bool {
        self.key.is_some()
    }

    async fn finish(&mut self) -> Result<IssuedCertificate, OrderError> {
        let polling = RetryPolicy::new().timeout(3 * ANSWER_WITHIN);
        if self.key.is_none() {
            self.validate(&polling).await.map_err(failed)?;
            self.key = Some(self.order.finalize().await.map_err(failed)?);
        }
        let chain = match self.order.poll_certificate(&polling).await {
            Ok(chain) => chain,
            Err(error) => {
                // Only an order that the authority has given up is worthless.
                if self.order.state().status == OrderStatus::Invalid {
                    self.key = None;
                }
                return Err(failed(error));
            }
        };
        let key = self.key.take().expect("the order was finalized above");
        let identity = tls::Identity::from_pem(&chain, &key).map_err(other)?;
        if !identity.covers(&self.host) {
            return Err(other("the authority has issued a certificate for another name"));
        }
        let tls::Description { valid_from, expires, .. } = identity.description;
        Ok(IssuedCertificate { chain, key, valid_from, expires })
    }
}

impl Order {
    async fn validate(&mut self, polling: &RetryPolicy) -> Result<(), Error> {
        if self.challenge.is_some()
            && let Some(mut authorization) = self.order.authorizations().next().await.transpose()?
            && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
        {
            challenge.set_ready().await?;
        }
        if self.order.poll_ready(polling).await? == OrderStatus::Ready {
            return Ok(());
        }
        // Only the challenge says what went wrong.
        if let Some(mut authorization) = self.order.authorizations().next().await.transpose()?
            && let Some(problem) = authorization.refresh().await?.challenges.iter().find_map(|it| it.error.clone())
        {
            return Err(Error::Api(problem));
        }
        Err("the authority has refused the order".into())
    }
}

impl HttpClient for Http {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let exchange = exchange(self.0.clone(), request);
        Box::pin(async { exchange.await.map_err(|error| Error::Other(error.into())) })
    }
}

async fn exchange(client: Client, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, OrderError> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(other)?.to_bytes();
    // A signed request cannot be repeated, because its nonce works once. The whole order is repeated instead.
    let patience = if head.method.is_safe() { PATIENCE } else { Duration::ZERO };
    let request = client.request(head.method, head.uri.to_string()).headers(head.headers).body(body);
    let sent = client.send_patiently(request, patience, drop).await;
    let response = sent.map_err(|failure| other(format!("cannot reach {failure}")))?;
    let (parts, body) = Response::from(response).into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(other)?.to_bytes();
    let retry_after = parts.headers.get(header::RETRY_AFTER).and_then(|value| pause(value.to_str().ok()?));
    if parts.status == StatusCode::TOO_MANY_REQUESTS || parts.status.is_server_error() {
        let detail = serde_json::from_slice::<instant_acme::Problem>(&body).ok().and_then(|problem| problem.detail);
        let reason = detail.unwrap_or_else(|| format!("it answers {}", parts.status));
        return Err(match retry_after {
            None if parts.status.is_server_error() => other(format!("the authority fails: {reason}")),
            _ => OrderError::Limited { reason, retry_after: retry_after.unwrap_or(LIMITED_FOR) },
        });
    }
    Ok(BytesResponse { parts, body: Box::new(body) })
}

/// `Retry-After` is a number of seconds or a date.
fn pause(text: &str) -> Option<Duration> {
    let until =
        || jiff::fmt::rfc2822::parse(text).ok()?.timestamp().duration_since(jiff::Timestamp::now()).try_into().ok();
    text.parse().ok().map(Duration::from_secs).or_else(until)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_dead_account_is_replaced() {
        for (kind, status, detail, expected) in [
            ("accountDoesNotExist", 400, "", true),
            ("unauthorized", 401, "", true),
            ("unauthorized", 403, "Account is not valid, has status \"deactivated\"", true),
            ("unauthorized", 403, "Invalid response from http://account.example.org/.well-known: 404", false),
            ("malformed", 400, "the account is deactivated", false),
        ] {
            let kind = format!("urn:ietf:params:acme:error:{kind}");
            let problem = serde_json::json!({ "type": kind, "status": status, "detail": detail });
            assert_eq!(super::is_about_dead_account(&serde_json::from_value(problem).unwrap()), expected, "{detail}");
        }
    }
}
