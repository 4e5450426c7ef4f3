//! The HTTP client.

use std::error::Error;
use std::time::{Duration, Instant};

use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, IntoUrl, Method, Proxy, Request, RequestBuilder, Response, StatusCode};
use url::Url;

use super::failure::address_of;
use super::recent::{self, Server};
use super::{Cause, Encryption, Unreachable, proxy};
use crate::Authorities;

/// The `User-Agent` header of muster's requests.
pub const USER_AGENT: &str = concat!("muster/", env!("CARGO_PKG_VERSION"));

const REDIRECTS_MAX: usize = 10;

/// By default it follows no redirects, which would take secrets to a place that no administrator has named.
#[derive(Clone, Debug)]
pub struct Client {
    inner: reqwest::Client,
    authorities: Authorities,
}

impl Client {
    /// `tune` sets the timeouts.
    #[must_use]
    pub fn new(authorities: Authorities, tune: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Client {
        Client::with_encryption(Encryption { authorities, identity: None }, tune)
    }

    /// The same with a certificate for servers that ask for one.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the one place that builds a client")]
    pub fn with_encryption(encryption: Encryption, tune: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Client {
        let Encryption { authorities, identity } = encryption;
        let mut tls = authorities.client_config(identity.as_ref());
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let builder = reqwest::Client::builder()
            .user_agent(USER_AGENT)
            .redirect(Policy::none())
            .tls_backend_preconfigured(tls)
            .proxy(Proxy::custom(|url| proxy::current().for_url(url).cloned()));
        Client { inner: tune(builder).build().expect("with TLS set up, nothing is left that can fail"), authorities }
    }

    /// Begins a request, which [`Client::send`] takes.
    pub fn request(&self, method: Method, url: impl IntoUrl) -> RequestBuilder {
        self.inner.request(method, url)
    }

    pub fn get(&self, url: impl IntoUrl) -> RequestBuilder {
        self.request(Method::GET, url)
    }

    pub fn post(&self, url: impl IntoUrl) -> RequestBuilder {
        self.request(Method::POST, url)
    }

    /// For a library that sends requests itself. Pass its outcomes to [`Client::failed`] and [`Client::answered`].
    #[must_use]
    pub fn for_library(&self) -> reqwest::Client {
        self.inner.clone()
    }

    /// # Errors
    /// If no response comes, whatever its status.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, Unreachable> {
        self.execute(built(request)?).await
    }

    /// # Errors
    /// As [`Client::send`].
    pub async fn execute(&self, request: Request) -> Result<Response, Unreachable> {
        let url = request.url().clone();
        let response = self.inner.execute(request).await.map_err(|error| self.failed(&url, &error.without_url()))?;
        self.answered(&url, response.status()).map(|()| response)
    }

    /// Repeats a request for as long as `patience`, while the connection or the server is in trouble. `on_trouble` sees each
    /// response that is the reason for a repetition.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn send_patiently(
        &self,
        request: RequestBuilder,
        patience: Duration,
        on_trouble: impl Fn(StatusCode),
    ) -> Result<Response, Unreachable> {
        let (request, began) = (built(request)?, Instant::now());
        loop {
            let outcome = self.execute(request.try_clone().expect("no body is a stream")).await;
            let asked = match &outcome {
                Ok(response) if rpc::retry::is_transient(response.status().as_u16()) => {
                    on_trouble(response.status());
                    rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok())
                }
                Err(failure) if !failure.cause.is_lasting() => None,
                _ => return outcome,
            };
            let Some(pause) = rpc::retry::pause(began.elapsed(), patience, asked) else { return outcome };
            tokio::time::sleep(pause).await;
        }
    }

    /// Explains why a request got no response, and notes that for the doctor.
    pub fn failed(&self, url: &Url, error: &(dyn Error + 'static)) -> Unreachable {
        self.note(url, Cause::of(error, Some(&self.authorities)))
    }

    /// # Errors
    /// If the response is not the server's, but a proxy's refusal.
    pub fn answered(&self, url: &Url, status: StatusCode) -> Result<(), Unreachable> {
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(self.note(url, Cause::ProxyLogin));
        }
        recent::forget_failure(&address_of(url));
        Ok(())
    }

    fn note(&self, url: &Url, cause: Cause) -> Unreachable {
        let address = address_of(url);
        let origin = url.origin().ascii_serialization();
        recent::note_failure(&address, Server::Http { origin, authorities: self.authorities.clone() });
        Unreachable { address, proxy: proxy::current().for_url(url).map(address_of), cause }
    }
}

/// For [`Client::new`], if the server is one that an administrator has chosen and that may send its clients on. The header
/// `Authorization` stays with the first host, and no redirect leads from HTTPS to HTTP.
pub fn following_redirects(builder: ClientBuilder) -> ClientBuilder {
    builder.redirect(Policy::custom(|attempt| {
        let loses_tls =
            attempt.url().scheme() != "https" && attempt.previous().iter().any(|url| url.scheme() == "https");
        if loses_tls || attempt.previous().len() > REDIRECTS_MAX { attempt.stop() } else { attempt.follow() }
    }))
}

fn built(request: RequestBuilder) -> Result<Request, Unreachable> {
    request.build().map_err(|error| Unreachable {
        address: error.url().map_or("the request".to_owned(), address_of),
        proxy: None,
        cause: Cause::Other(super::root_cause(&error.without_url())),
    })
}
