//! Requests to one registry: bounded in time and size, and repeated while it is in trouble.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use base::ErrorCode;
use oci_client::Reference;
use reqwest::header::{AUTHORIZATION, LOCATION};
use reqwest::{Request, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use tls::outgoing::{Client, Unreachable, root_cause};
use tokio::runtime::Runtime;

use super::login::Authorization;
use crate::error::{Error, Result, quoted};
use crate::job::Job;
use crate::limits::{DOCUMENT_BYTES_MAX, REGISTRY_CONTACT_MAX, REGISTRY_RETRY_MAX};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// For a whole manifest, or the next bytes of a layer.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Between looks at whether the job was cancelled.
const CANCEL_CHECK: Duration = Duration::from_millis(500);
/// Redirects that one request follows.
const REDIRECTS_MAX: usize = 10;
/// The library would name `index.docker.io`, which Docker's list for firewalls lacks.
const DOCKER_HUB: &str = "registry-1.docker.io";

/// A failed attempt.
pub(super) struct Failure {
    error: Error,
    retry_after: Option<Duration>,
    /// Why there was no response.
    unreachable: Option<Box<Unreachable>>,
}

impl Failure {
    pub fn is_transient(&self) -> bool {
        self.error.code() == ErrorCode::Unreachable
            && !self.unreachable.as_ref().is_some_and(|why| why.cause.is_lasting())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure { error, retry_after: None, unreachable: None }
    }
}

pub(super) type Attempt<T> = std::result::Result<T, Failure>;

pub(super) struct Session<'a> {
    pub client: Client,
    /// Its own, so that a download takes no time from the node's tasks.
    runtime: Runtime,
    /// The URL of the registry's API, up to `/v2/`.
    root: String,
    pub reference: Reference,
    pub login: Option<(String, String)>,
    /// Whether the user has allowed plain HTTP.
    pub insecure: bool,
    pub authorization: RefCell<Authorization>,
    /// The anonymous tokens of the hosts to which the registry redirects, by their origins.
    pub foreign_tokens: RefCell<BTreeMap<String, String>>,
    pub job: &'a Job,
}

impl<'a> Session<'a> {
    pub fn open(reference: Reference, login: Option<(String, String)>, insecure: bool, job: &'a Job) -> Result<Self> {
        let host = reference.registry().split(':').next().unwrap_or_default();
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|address: Ipv4Addr| address.is_loopback());
        let client = Client::new(tls::Authorities::of_host(), |builder| builder.connect_timeout(CONNECT_WITHIN));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let authorization = RefCell::new(Authorization::Anonymous);
        let (root, foreign_tokens) = Default::default();
        let mut session =
            Session { client, runtime, root, reference, login, insecure, authorization, foreign_tokens, job };
        let (root, greeting) = session.retry(REGISTRY_CONTACT_MAX, || match session.greet("https") {
            Err(failure) if insecure || is_loopback => session.greet_without_tls(failure),
            greeted => greeted,
        })?;
        session.root = root;
        let mut greeting = Some(greeting);
        session.retry(REGISTRY_RETRY_MAX, || {
            let greeting =
                greeting.take().map_or_else(|| session.exchange(session.client.get(&session.root), ""), Ok)?;
            session.log_in(&session.unless_in_trouble(greeting, "")?)
        })?;
        Ok(session)
    }

    /// A port with TLS answers plain HTTP with an error, or not at all. Then the certificate is what the user has to know of.
    fn greet_without_tls(&self, with_tls: Failure) -> Attempt<(String, Response)> {
        let Some(why) = &with_tls.unreachable else { return self.greet("http") };
        match self.greet("http") {
            Ok((root, response)) if response.status() != StatusCode::BAD_REQUEST => {
                tls::outgoing::forget_failure(&why.address);
                Ok((root, response))
            }
            // This attempt notes the failure for the doctor again.
            _ if why.cause.is_about_certificate() => self.greet("https"),
            plain => plain,
        }
    }

    fn greet(&self, scheme: &str) -> Attempt<(String, Response)> {
        let root = format!("{scheme}://{}/v2/", host_of(&self.reference));
        let response = self.exchange(self.client.get(&root), "")?;
        Ok((root, response))
    }

    /// Repeats `attempt` until it has failed for as long as `patience`.
    pub fn retry<T>(&self, patience: Duration, mut attempt: impl FnMut() -> Attempt<T>) -> Result<T> {
        let mut first_failure = None;
        loop {
            let Failure { error, retry_after, .. } = match attempt() {
                Err(failure) if failure.is_transient() => failure,
                outcome => return outcome.map_err(|failure| failure.error),
            };
            let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
            let Some(pause) = rpc::retry::pause(failing_for, patience, retry_after) else { return Err(error) };
            tracing::warn!(%error, ?pause, "a request to a registry failed and is repeated");
            let began = Instant::now();
            while let Some(left) = pause.checked_sub(began.elapsed()) {
                self.job.advance(0)?;
                // The runtime has to run, or it would not notice that idle connections are closed.
                self.runtime.block_on(async { tokio::time::sleep(left.min(CANCEL_CHECK)).await });
            }
        }
    }

    /// Gets a path below the repository. A token that has expired meanwhile is renewed.
    pub fn get(&self, path: &str, header: Option<(&str, &str)>) -> Attempt<Response> {
        let url = format!("{}{}/{path}", self.root, self.reference.repository());
        let send = || {
            let request = header.iter().fold(self.client.get(&url), |it, (name, value)| it.header(*name, *value));
            self.send(self.authorized(request), "")
        };
        let mut response = send()?;
        if response.status() == StatusCode::UNAUTHORIZED {
            if self.is_own(&response) { self.log_in(&response) } else { self.visit_anonymously(&response) }?;
            response = send()?;
        }
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response).into()) }
    }

    /// Whether the response is the registry's, and not that of a host to which it has redirected.
    pub fn is_own(&self, response: &Response) -> bool {
        url::Url::parse(&self.root).is_ok_and(|root| root.origin() == response.url().origin())
    }

    /// Continues "the registry NAME" with the host that has answered in its place, if one has.
    fn other_host(&self, response: &Response) -> String {
        match self.is_own(response) {
            true => String::new(),
            false => {
                format!("redirects to {}, which ", response.url().authority().rsplit('@').next().unwrap_or_default())
            }
        }
    }

    /// Fails if the server does not answer or is in trouble. `subject` continues "the registry NAME" in errors.
    pub fn send(&self, request: RequestBuilder, subject: &str) -> Attempt<Response> {
        self.unless_in_trouble(self.exchange(request, subject)?, subject)
    }

    /// Follows redirects itself: the library would send a form with an identity token on to any host.
    fn exchange(&self, request: RequestBuilder, subject: &str) -> Attempt<Response> {
        let unusable =
            |error| self.failed(ErrorCode::FailedPrecondition, &format!("{subject}cannot be asked: {error}"));
        let mut request = request.build().map_err(|error| unusable(root_cause(&error.without_url())))?;
        for redirects in 0..=REDIRECTS_MAX {
            let mut copy = request.try_clone().expect("no body is a stream");
            let token = self.foreign_tokens.borrow().get(&copy.url().origin().ascii_serialization()).cloned();
            if let Some(token) =
                token.filter(|_| redirects > 0).and_then(|token| format!("Bearer {token}").parse().ok())
            {
                copy.headers_mut().insert(AUTHORIZATION, token);
            }
            let subject = if redirects > 0 { "redirects to a host that " } else { subject };
            let unreachable = |why: Unreachable| Failure {
                error: self.failed(ErrorCode::Unreachable, &format!("{subject}cannot be reached from the node: {why}")),
                retry_after: None,
                unreachable: Some(Box::new(why)),
            };
            let response = self.wait(copy.url().clone(), self.client.execute(copy))?.map_err(unreachable)?;
            let location = response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
            match location.and_then(|location| redirected(request, &String::from_utf8_lossy(location.as_bytes()))) {
                Some(next) => request = next,
                None => return Ok(response),
            }
        }
        let what = format!("{subject}redirects more than {REDIRECTS_MAX} times");
        Err(self.failed(ErrorCode::FailedPrecondition, &what).into())
    }

    fn unless_in_trouble(&self, response: Response, subject: &str) -> Attempt<Response> {
        let status = response.status();
        if !rpc::retry::is_transient(status.as_u16()) {
            return Ok(response);
        }
        let retry_after = rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok());
        let when = retry_after.map_or("later".to_owned(), |pause| format!("in {} s", pause.as_secs()));
        let subject = if subject.is_empty() { &self.other_host(&response) } else { subject };
        let (_, said) = self.complaint(response);
        let what = format!("{subject}answers with HTTP status {status}{said}; try again {when}");
        Err(Failure { error: self.failed(ErrorCode::Unreachable, &what), retry_after, unreachable: None })
    }

    /// Reads a manifest, a token or an error.
    pub fn body(&self, mut response: Response) -> Result<Vec<u8>> {
        self.wait(response.url().clone(), async {
            let mut body = Vec::new();
            while let Some(chunk) = response.chunk().await.map_err(|error| self.broke_off(&error))? {
                body.extend_from_slice(&chunk);
                if body.len() as u64 > DOCUMENT_BYTES_MAX {
                    return Err(self.failed(ErrorCode::TooLarge, "sends an answer that is too long"));
                }
            }
            Ok(body)
        })?
    }

    pub fn wait<T>(&self, from: url::Url, answer: impl Future<Output = T>) -> Result<T> {
        let mut answer = Box::pin(answer);
        let began = Instant::now();
        while began.elapsed() < ANSWER_WITHIN {
            if let Ok(answer) = self.runtime.block_on(async { tokio::time::timeout(CANCEL_CHECK, &mut answer).await }) {
                return Ok(answer);
            }
            self.job.advance(0)?;
        }
        let host = from.host_str().unwrap_or_default();
        Err(self
            .failed(ErrorCode::Unreachable, &format!("did not answer within {} s at {host}", ANSWER_WITHIN.as_secs())))
    }

    /// The code of the first error in a response, and its message as the end of a sentence.
    fn complaint(&self, response: Response) -> (String, String) {
        let body: Value = serde_json::from_slice(&self.body(response).unwrap_or_default()).unwrap_or_default();
        let error = &body["errors"][0];
        let said = error["message"].as_str().map(|message| format!(": {}", quoted(message)));
        (error["code"].as_str().unwrap_or_default().to_owned(), said.unwrap_or_default())
    }

    fn refusal(&self, response: Response) -> Error {
        let status = response.status();
        let other_host = self.other_host(&response);
        let (code, said) = self.complaint(response);
        match (status.as_u16(), code.as_str()) {
            // A proxy or a firewall may have answered. A login would not be sent there.
            (401 | 403, _) if !other_host.is_empty() => {
                self.failed(ErrorCode::PermissionDenied, &format!("{other_host}denies access{said}"))
            }
            (401 | 403, _) | (_, "DENIED" | "UNAUTHORIZED") => self.denied(),
            (_, "BLOB_UNKNOWN") => {
                self.failed(ErrorCode::FailedPrecondition, "lacks a part of the image: push it again")
            }
            (404, _) | (_, "MANIFEST_UNKNOWN" | "NAME_UNKNOWN") => {
                self.failed(ErrorCode::NotFound, "has no such image: check the name and the tag")
            }
            _ => self
                .failed(ErrorCode::FailedPrecondition, &format!("{other_host}answers with HTTP status {status}{said}")),
        }
    }

    pub fn denied(&self) -> Error {
        let what = "denies access: check the name, and log in with `docker login` or `muster image pull --username`";
        self.failed(ErrorCode::PermissionDenied, what)
    }

    pub fn broke_off(&self, error: &reqwest::Error) -> Error {
        self.failed(ErrorCode::Unreachable, &format!("broke off: {}", root_cause(error)))
    }

    pub fn failed(&self, code: ErrorCode, what: &str) -> Error {
        Error::Registry { code, message: format!("the registry {} {what}", self.reference.registry()) }
    }
}

fn host_of(reference: &Reference) -> &str {
    if reference.registry() == "docker.io" { DOCKER_HUB } else { reference.registry() }
}

/// The request that follows a redirect. Another scheme, host or port gets no credentials.
fn redirected(mut request: Request, location: &str) -> Option<Request> {
    let target = request.url().join(location).ok()?;
    if target.origin() != request.url().origin() {
        request.headers_mut().remove(AUTHORIZATION);
        *request.body_mut() = None;
    }
    *request.url_mut() = target;
    Some(request)
}

#[cfg(test)]
mod tests {
    #[test]
    fn docker_hub_is_asked_where_docker_asks() {
        for name in ["nginx", "docker.io/library/nginx", "index.docker.io/nginx"] {
            assert_eq!(super::host_of(&name.parse().unwrap()), "registry-1.docker.io");
        }
        assert_eq!(super::host_of(&"ghcr.io/a/b".parse().unwrap()), "ghcr.io");
    }
}
