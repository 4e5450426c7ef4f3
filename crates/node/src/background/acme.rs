//! Speaks ACME with a certificate authority, using the HTTP challenge.

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, Response, StatusCode, header};
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, HttpClient,
    Identifier, NewAccount, NewOrder, OrderStatus, RetryPolicy,
};
use workers::ports::{self, IssuedCertificate, OrderError};

const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// For an authority that limits requests without saying for how long.
const LIMITED_FOR: Duration = Duration::from_secs(3_600);

pub(super) struct Directory {
    pub url: String,
    pub authorities: Option<PathBuf>,
}

struct Order {
    order: instant_acme::Order,
    host: String,
    challenge: Option<String>,
}

struct Http(reqwest::Client);

fn other(error: impl ToString) -> OrderError {
    OrderError::Other(error.to_string())
}

fn failed(error: Error) -> OrderError {
    match error {
        Error::Api(problem) if problem.r#type.as_ref().is_some_and(|it| it.ends_with(":accountDoesNotExist")) => {
            OrderError::UnknownAccount
        }
        Error::Api(problem) => other(problem.detail.as_ref().unwrap_or(&problem.to_string())),
        Error::Other(cause) => cause.downcast().map_or_else(other, |error| *error),
        Error::Json(_) => other("the authority's answer is not ACME; check `acme_directory`"),
        error => other(error),
    }
}

impl Directory {
    fn account(&self) -> Result<AccountBuilder, OrderError> {
        let mut client = tls::http::client().timeout(ANSWER_WITHIN);
        if let Some(path) = &self.authorities {
            let pem = crate::read_pem(path).map_err(other)?;
            client = client.tls_certs_only(reqwest::Certificate::from_pem_bundle(pem.as_bytes()).map_err(other)?);
        }
        Ok(Account::builder_with_http(Box::new(Http(client.build().map_err(other)?))))
    }
}

#[async_trait]
impl ports::Authority for Directory {
    fn directory(&self) -> &str {
        &self.url
    }

    async fn register(&self) -> Result<Vec<u8>, OrderError> {
        // The library panics on a malformed URL.
        self.url.parse::<hyper::Uri>().map_err(|error| other(format!("`acme_directory` is no URL: {error}")))?;
        let account = NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
        let (_, credentials) = self.account()?.create(&account, self.url.clone(), None).await.map_err(failed)?;
        serde_json::to_vec(&credentials).map_err(other)
    }

    async fn order(&self, credentials: &[u8], host: &str) -> Result<Box<dyn ports::Order>, OrderError> {
        let credentials = serde_json::from_slice(credentials).map_err(|_| OrderError::UnknownAccount)?;
        let account = self.account()?.from_credentials(credentials).await.map_err(failed)?;
        let mut order = account.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await.map_err(failed)?;
        let mut challenge = None;
        if let Some(mut authorization) = order.authorizations().next().await.transpose().map_err(failed)?
            && authorization.status != AuthorizationStatus::Valid
        {
            let offered = authorization
                .challenge(ChallengeType::Http01)
                .ok_or_else(|| other("the authority offers no HTTP challenge"))?;
            challenge = Some(offered.key_authorization().as_str().to_owned());
        }
        Ok(Box::new(Order { order, host: host.to_owned(), challenge }))
    }
}

#[async_trait]
impl ports::Order for Order {
    fn challenge(&self) -> Option<String> {
        self.challenge.clone()
    }

    async fn finish(&mut self) -> Result<IssuedCertificate, OrderError> {
        let polling = RetryPolicy::new().timeout(3 * ANSWER_WITHIN);
        self.validate(&polling).await.map_err(failed)?;
        let key = self.order.finalize().await.map_err(failed)?;
        let chain = self.order.poll_certificate(&polling).await.map_err(failed)?;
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

async fn exchange(client: reqwest::Client, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, OrderError> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(other)?.to_bytes();
    let sent = client.request(head.method, head.uri.to_string()).headers(head.headers).body(body).send().await;
    let response =
        sent.map_err(|error| other(format!("cannot reach {}: {}", head.uri, tls::http::root_cause(&error))))?;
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
