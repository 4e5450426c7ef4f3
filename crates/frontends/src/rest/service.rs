//! HTTP interfaces that others have defined, such as the schema registry's. They have their own paths and error bodies, so
//! they are no operations. They share the listener and its limits.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Query, Request};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use futures::future::BoxFuture;
use rpc::{Credentials, OpError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::listener::Connection;
use crate::limits::{
    API_ANONYMOUS_BODY_BYTES_MAX, API_BODY_BYTES_MAX, API_BODY_TIMEOUT, API_HEAD_BYTES_MAX, SERVICE_BODIES_BYTES_MAX,
};

/// One such interface.
pub trait Service: Send + Sync {
    /// The content types that it reads and writes; the first is the default.
    fn media_types(&self) -> &'static [&'static str];
    /// Whether the caller may use it at all. Asked before a large body is read; `call` has to check in any case.
    fn admit<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<(), OpError>>;
    /// The status and body of the answer.
    fn call(&self, request: ServiceRequest) -> BoxFuture<'_, (u16, String)>;
    /// The body for a request that the listener refuses.
    fn refusal(&self, status: u16, message: &str) -> String;
}

/// A request that has arrived completely.
pub struct ServiceRequest {
    pub credentials: Credentials,
    pub method: String,
    /// Percent-encoded, without the prefix under which the service is mounted.
    pub path: String,
    pub query: Vec<(String, String)>,
    pub headers: HeaderMap,
    pub body: Bytes,
}

type Refusal = (u16, String);

/// A service on one listener.
#[derive(Clone)]
pub(super) struct Mounted {
    service: Arc<dyn Service>,
    /// One permit for each byte of a body in memory.
    memory: Arc<Semaphore>,
    /// See [`Credentials::open_port`].
    open_port: bool,
}

/// A body that counts against the listener's memory until it is dropped.
#[derive(Default)]
struct Counted {
    bytes: Vec<u8>,
    permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Mounted {
    pub fn new(service: Arc<dyn Service>, open_port: bool) -> Mounted {
        Mounted { service, open_port, memory: Arc::new(Semaphore::new(SERVICE_BODIES_BYTES_MAX)) }
    }

    pub async fn answer(self, request: Request) -> Response {
        let types = self.service.media_types();
        let accepted = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let kind = *types.iter().find(|kind| accepted.contains(**kind)).unwrap_or(&types[0]);
        let refused = |(status, message): Refusal| (status, self.service.refusal(status, &message).into());
        let (status, body) = self.call(request).await.unwrap_or_else(refused);
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(header::WWW_AUTHENTICATE, "Basic realm=\"muster\"")]);
        (status, challenge, [(header::CONTENT_TYPE, kind)], body).into_response()
    }

    async fn call(&self, request: Request) -> Result<(u16, Bytes), Refusal> {
        let (parts, body) = request.into_parts();
        let refused = |error: OpError| (super::status_of(error.code), error.message);
        let credentials =
            Credentials { open_port: self.open_port, ..super::caller::credentials(&parts).map_err(refused)? };
        if body.size_hint().upper().is_none_or(|length| length > API_ANONYMOUS_BODY_BYTES_MAX as u64) {
            self.service.admit(&credentials).await.map_err(refused)?;
        }
        let body = tokio::time::timeout(Duration::from_millis(API_BODY_TIMEOUT.0), self.read(body)).await;
        let body = body.map_err(|_| (408, format!("The request body did not arrive within {API_BODY_TIMEOUT}")))??;
        let _busy = Connection::of(&parts.extensions).activity.busy();
        // Browsers send it with everything that can change something, also after DNS rebinding. No page is served here.
        if parts.headers.contains_key(header::ORIGIN) {
            return Err((403, "Requests of web pages, which have an Origin header, are refused".into()));
        }
        let types = self.service.media_types();
        if let Some(kind) = parts.headers.get(header::CONTENT_TYPE).filter(|_| !body.is_empty()) {
            let kind = kind.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
            if !types.iter().any(|known| known.eq_ignore_ascii_case(kind)) {
                return Err((415, format!("The content type must be one of {}", types.join(", "))));
            }
        }
        let Query(query) = Query::try_from_uri(&parts.uri).map_err(|error| (400, error.to_string()))?;
        let (method, path) = (parts.method.to_string(), parts.uri.path().to_owned());
        let (status, text) =
            self.service.call(ServiceRequest { credentials, method, path, query, headers: parts.headers, body }).await;
        let mut answer = Counted { bytes: text.into(), permit: None };
        self.count(&mut answer)?;
        Ok((status, Bytes::from_owner(answer)))
    }

    async fn read(&self, body: Body) -> Result<Bytes, Refusal> {
        let (mut chunks, mut whole) = (body.into_data_stream(), Counted::default());
        while let Some(chunk) = chunks.next().await {
            whole
                .bytes
                .extend_from_slice(&chunk.map_err(|error| (400, format!("The request body ended early: {error}")))?);
            if whole.bytes.len() > API_BODY_BYTES_MAX {
                return Err((413, format!("The request body has more than {API_BODY_BYTES_MAX} bytes")));
            }
            self.count(&mut whole)?;
        }
        Ok(Bytes::from_owner(whole))
    }

    /// A body may be as large as a head without being counted, so that large ones cannot lock out the usual ones.
    fn count(&self, body: &mut Counted) -> Result<(), Refusal> {
        let bytes = u32::try_from(body.bytes.len().saturating_sub(API_HEAD_BYTES_MAX)).unwrap_or(u32::MAX);
        body.permit = None;
        let permit = self.memory.clone().try_acquire_many_owned(bytes);
        body.permit = Some(permit.map_err(|_| (503, "Too many large requests at once: try again later".into()))?);
        Ok(())
    }
}
