//! The client of a store in S3.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use parking_lot::Mutex;
use tls::outgoing::{Client, following_redirects};
use tokio::time::Instant;
use url::Url;

use super::{invalid, is_word};
use crate::Result;
use crate::limits::{STORE_CONTACT_MAX, STORE_REQUEST_TIMEOUT, STORE_RETRY_AFTER_MAX, STORE_RETRY_MAX};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const BACKOFF: BackoffConfig =
    BackoffConfig { init_backoff: Duration::from_millis(200), max_backoff: Duration::from_secs(4), base: 3.0 };

type Outcome = std::result::Result<HttpResponse, HttpError>;

/// The library does not repeat a request after this kind of error.
const FINAL: HttpErrorKind = HttpErrorKind::Unknown;
const ERROR_BYTES_MAX: usize = 64 << 10;
/// The codes of errors that go away by themselves begin like this.
const TRANSIENT_CODES: [&str; 5] =
    ["RequestTimeout", "PriorRequestNotComplete", "OperationAborted", "Throttl", "SlowDown"];

/// How S3 is reached. Not `Debug`, because of the key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct S3Options {
    /// `None`: Amazon's.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
    /// Temporary keys come with one.
    pub session_token: Option<String>,
    /// The bucket is a part of the host name, and not of the path.
    pub virtual_host: bool,
}

impl S3Options {
    /// The credentials, longest kind first.
    pub(super) fn secrets(&self) -> impl Iterator<Item = &String> {
        [&self.session_token, &self.secret_access_key, &self.access_key_id].into_iter().flatten()
    }
}

pub(super) fn builder(bucket: &str, options: &S3Options) -> Result<AmazonS3Builder> {
    // Without both, the library would ask the cloud's metadata service for the credentials of the host.
    let (Some(id), Some(secret)) = (&options.access_key_id, &options.secret_access_key) else {
        return invalid("a store in S3 needs `--access-key-id` and `--secret-access-key-file`");
    };
    if options.secrets().any(|key| key.is_empty() || !key.chars().all(|c| c.is_ascii_graphic())) {
        return invalid("an access key is one word of ASCII characters, and so is a session token");
    }
    let region = options.region.as_deref().unwrap_or("us-east-1");
    if !is_word(region) {
        return invalid("a region is a name such as eu-central-1");
    }
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_access_key_id(id)
        .with_secret_access_key(secret)
        .with_virtual_hosted_style_request(options.virtual_host)
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig { backoff: BACKOFF, max_retries: usize::MAX, retry_timeout: STORE_RETRY_MAX })
        .with_http_connector(Pacer::default());
    if let Some(token) = &options.session_token {
        builder = builder.with_token(token);
    }
    if let Some(given) = &options.endpoint {
        let url = endpoint(given, options.virtual_host.then_some(bucket))?;
        builder = builder.with_allow_http(url.scheme() == "http").with_endpoint(url.as_str().trim_end_matches('/'));
    }
    Ok(builder)
}

pub(super) fn endpoint(given: &str, subdomain: Option<&str>) -> Result<Url> {
    let plain =
        |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().or(url.fragment()).is_none();
    let Some(mut url) = Url::parse(given).ok().filter(|url| matches!(url.scheme(), "http" | "https") && plain(url))
    else {
        return invalid("an endpoint is a URL such as https://s3.example.org, without a user or a password");
    };
    if let Some(bucket) = subdomain {
        let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
        if url.set_host(host.as_deref()).is_err() {
            return invalid("`--virtual-host` needs an endpoint with a host name, not an IP address");
        }
    }
    Ok(url)
}

/// Whether the library's error stands for a status from 400 to 499, or for 501.
pub(super) fn is_refusal(error: &str) -> bool {
    error.split_once("status code: ").is_some_and(|(_, status)| status.starts_with('4') || status.starts_with("501"))
}

/// The remedy for an error of S3, as the end of a sentence.
pub(super) fn remedy(reason: &str) -> &'static str {
    let mentions = |words: &[&str]| words.iter().any(|word| reason.to_ascii_lowercase().contains(word));
    if mentions(&["expiredtoken", "invalidtoken"]) {
        "; give new keys, and their token with `--session-token-file`"
    } else if mentions(&["invalidaccesskeyid"]) {
        "; check `--access-key-id`; a temporary key also needs `--session-token-file`"
    } else if mentions(&["virtual host", "virtual-host", "virtualhost", "pathstyle"]) {
        "; add `--virtual-host`"
    } else if mentions(&["redirect without location"]) {
        "; name the bucket's region with `--region`"
    } else {
        ""
    }
}

/// Holds back all requests for as long as `Retry-After` asks. The library repeats requests, but ignores that header.
#[derive(Clone, Debug, Default)]
struct Pacer(Arc<Mutex<Pace>>);

#[derive(Debug, Default)]
struct Pace {
    not_before: Option<Instant>,
    has_answered: bool,
}

#[derive(Debug)]
struct PacedClient {
    client: Client,
    sender: HttpClient,
    pacer: Pacer,
    opened: Instant,
}

impl HttpConnector for Pacer {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = Client::new(tls::Authorities::of_host(), |builder| {
            following_redirects(builder).timeout(STORE_REQUEST_TIMEOUT).connect_timeout(CONNECT_WITHIN)
        });
        let sender = HttpClient::new(client.for_library());
        Ok(HttpClient::new(PacedClient { client, sender, pacer: self.clone(), opened: Instant::now() }))
    }
}

#[async_trait::async_trait]
impl HttpService for PacedClient {
    /// The library counts its patience from the start of a request, and so gives a slow one no second attempt.
    async fn call(&self, request: HttpRequest) -> Outcome {
        let began = Instant::now();
        let outcome = self.attempt(request.clone()).await;
        let is_transient = match &outcome {
            Ok(response) => rpc::retry::is_transient(response.status().as_u16()),
            Err(error) => error.kind() != FINAL,
        };
        if is_transient && began.elapsed() >= STORE_RETRY_MAX / 2 { self.attempt(request).await } else { outcome }
    }
}

impl PacedClient {
    async fn attempt(&self, request: HttpRequest) -> Outcome {
        let not_before = self.pacer.0.lock().not_before;
        if let Some(time) = not_before {
            tokio::time::sleep_until(time).await;
        }
        let url = Url::parse(&request.uri().to_string()).map_err(|error| HttpError::new(FINAL, error))?;
        let response = self.sender.execute(request).await.map_err(|error| {
            let failure = self.client.failed(&url, &error);
            // A mistyped endpoint is reported before the caller's deadline.
            let is_absent = !self.pacer.0.lock().has_answered && self.opened.elapsed() >= STORE_CONTACT_MAX;
            HttpError::new(if is_absent || failure.cause.is_lasting() { FINAL } else { error.kind() }, failure)
        })?;
        self.client.answered(&url, response.status()).map_err(|failure| HttpError::new(FINAL, failure))?;
        let asked = rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok());
        {
            let mut pace = self.pacer.0.lock();
            pace.has_answered = true;
            let until = asked.map(|pause| Instant::now() + pause.min(STORE_RETRY_AFTER_MAX));
            pace.not_before = pace.not_before.max(until);
        }
        if !url.query_pairs().any(|(key, _)| key == "list-type") || !response.status().is_success() {
            return mark_transient_error(response).await;
        }
        // The library does not repeat a listing that breaks off in its body.
        let (head, body) = response.into_parts();
        let broke_off = |error| HttpError::new(HttpErrorKind::Interrupted, self.client.failed(&url, &error));
        Ok(HttpResponse::from_parts(head, body.bytes().await.map_err(broke_off)?.into()))
    }
}

/// S3 gives some transient errors a status of 400 or 409. They get 503 here, so that the library repeats the request.
async fn mark_transient_error(response: HttpResponse) -> Outcome {
    if !matches!(response.status().as_u16(), 400 | 409) {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let (mut chunks, mut document) = (body.bytes_stream(), Vec::new());
    while document.len() < ERROR_BYTES_MAX
        && let Some(chunk) = chunks.try_next().await?
    {
        document.extend(chunk);
    }
    let text = String::from_utf8_lossy(&document);
    if TRANSIENT_CODES.iter().any(|code| text.contains(&format!("<Code>{code}"))) {
        head.status = 503.try_into().expect("that is a status");
    }
    Ok(HttpResponse::from_parts(head, document.into()))
}
