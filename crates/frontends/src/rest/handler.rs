//! From HTTP requests to calls of the pipeline, and back.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Query, RawPathParams, Request};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, any, get, on};
use base::{ErrorCode, Millis};
use futures::{Stream, StreamExt};
use rpc::{Invocation, Method, OpError, Output, Permission};
use runtime::idle::Busy;
use serde_json::{Value, json};

use super::body::{self, Bodies};
use super::caller::credentials;
use super::fixed::Fixed;
use super::listener::Connection;
use super::origin;
use super::problem::{NO_CONNECTION_LEFT, NO_SUCH_METHOD, Problem};
use super::service::Mounted;
use super::waits::Waits;
use super::{Readiness, RestFrontend};
use crate::http::input_from;

/// How long the caller will wait, in milliseconds.
pub const DEADLINE_HEADER: &str = "muster-deadline-ms";
/// Names a request, so that a retry of it is told apart from another.
pub const IDEMPOTENCY_HEADER: &str = "idempotency-key";

/// What a probe asks for.
const PROBES: [&str; 5] = ["/healthz", "/readyz", "/metrics", "/metrics/cluster", "/metrics/summary"];

/// Gets the metrics of this node, or of all.
type Scrape = fn(&dyn super::Probes) -> futures::future::BoxFuture<'static, String>;

/// On a request whose connection has a place in reserve: it may be a probe.
#[derive(Clone, Copy)]
pub(super) struct ProbesOnly;

/// All routes. Streams, and calls that may wait for long, are among `waits`.
pub(super) fn router<C: Send + Sync + 'static>(frontend: Arc<RestFrontend<C>>, waits: &Waits) -> Router {
    let (mut router, bodies) = (Router::new(), Bodies::new());
    for spec in frontend.pipeline.registry().specs() {
        let (method, path, name) = (filter(spec.route.method), spec.route.path, spec.name);
        let (frontend, waits, bodies) = (Arc::clone(&frontend), waits.clone(), bodies.clone());
        let handler = move |path: RawPathParams, request: Request| call(frontend, name, waits, bodies, path, request);
        router = router.route(path, on(method, handler));
    }
    for (prefix, service) in frontend.services.clone() {
        let mounted = Mounted::new(service, false);
        router = router.nest_service(prefix, any(move |request| mounted.answer(request)));
    }
    let (registry, version) = (Arc::clone(frontend.pipeline.registry()), frontend.version.clone());
    let document = Fixed::new("application/json", move || crate::openapi::text(&registry, &version).into());
    let ready = Arc::clone(&frontend);
    let metrics = |scrape: Scrape| {
        let frontend = Arc::clone(&frontend);
        get(move |request| exposition(frontend, request, scrape))
    };
    router
        .route("/openapi.json", get(move |request| document.answer(request)))
        .route("/v1/calls", super::websocket::route(Arc::clone(&frontend.pipeline), waits.clone()))
        .route("/healthz", get(|| std::future::ready("ok\n")))
        .route("/readyz", get(move || async move { readiness(ready.probes.ready().await) }))
        .route("/metrics", metrics(|probes| probes.metrics()))
        .route("/metrics/cluster", metrics(|probes| probes.cluster_metrics()))
        .route("/metrics/summary", metrics(|probes| probes.summary_metrics()))
        .merge(super::browser::routes(Arc::clone(&frontend.pipeline)))
        .merge(frontend.console.routes())
        .fallback(no_such_route)
        .method_not_allowed_fallback(no_such_method)
        .layer(axum::middleware::from_fn(move |request: Request, next: axum::middleware::Next| {
            let admitted = admit(&frontend, request);
            async move { Ok::<_, Problem>(next.run(admitted?).await) }
        }))
}

/// The checks of every request, whatever its path.
fn admit<C: Send + Sync + 'static>(frontend: &RestFrontend<C>, request: Request) -> Result<Request, Problem> {
    check_reserve(&request)?;
    let checked = check_host(&request, &frontend.host_names).and_then(|()| origin::check_upgrade(request.headers()));
    let Err(error) = checked else { return Ok(request) };
    let (parts, _) = request.into_parts();
    frontend.pipeline.report_refusal(credentials(&parts)?, &format!("{} {}", parts.method, parts.uri.path()), &error);
    Err(error.into())
}

fn filter(method: Method) -> MethodFilter {
    match method {
        Method::Get => MethodFilter::GET,
        Method::Post => MethodFilter::POST,
        Method::Put => MethodFilter::PUT,
        Method::Delete => MethodFilter::DELETE,
    }
}

async fn call<C: Send + Sync + 'static>(
    frontend: Arc<RestFrontend<C>>,
    name: &'static str,
    waits: Waits,
    bodies: Bodies,
    path: RawPathParams,
    request: Request,
) -> Result<Response, Problem> {
    let Some(operation) = frontend.pipeline.registry().get(name) else {
        return Err(OpError::new(ErrorCode::Internal, "this route has no operation").into());
    };
    let spec = operation.spec();
    let (parts, body) = request.into_parts();
    let invocation = Invocation {
        frontend: "rest",
        operation: name.into(),
        credentials: credentials(&parts)?,
        deadline: deadline(&parts.headers)?,
        idempotency_key: text_header(&parts.headers, IDEMPOTENCY_HEADER)?,
        input: Value::Null,
    };
    let logged_in = async { frontend.pipeline.authorize(&invocation.credentials, name, None).await.map(drop) };
    let (bytes, _memory) = bodies.read(body, body::bytes_max(spec), logged_in).await?;
    let body = body::parse(spec, &parts.headers, &bytes).inspect_err(|problem| {
        if problem.error.code == ErrorCode::PermissionDenied {
            frontend.pipeline.report_refusal(invocation.credentials.clone(), name, &problem.error);
        }
    })?;
    drop(bytes);
    let busy = Connection::of(&parts.extensions).activity.busy();
    let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let input = input_from(spec, path, query(&parts.uri)?, body)?;
    match waits.invoke(&frontend.pipeline, Invocation { input, ..invocation }).await? {
        Output::Value(value) => Ok(json_response(StatusCode::OK, &value)),
        Output::Stream(items) => Ok(ndjson(items, busy)),
    }
}

pub(super) fn text_header(headers: &HeaderMap, name: &str) -> Result<Option<String>, OpError> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    match value.to_str() {
        Ok(text) => Ok(Some(text.to_owned())),
        Err(_) => Err(OpError::invalid_argument(format!("the header {name} contains characters other than ASCII"))),
    }
}

fn deadline(headers: &HeaderMap) -> Result<Option<Millis>, OpError> {
    let Some(text) = text_header(headers, DEADLINE_HEADER)? else { return Ok(None) };
    match text.parse() {
        Ok(ms) if ms > 0 => Ok(Some(Millis(ms))),
        _ => Err(OpError::invalid_argument(format!(
            "the header {DEADLINE_HEADER} must be a positive number of milliseconds, is {text:?}"
        ))),
    }
}

fn query(uri: &Uri) -> Result<Vec<(String, String)>, OpError> {
    let Query(pairs) = Query::try_from_uri(uri)
        .map_err(|error| OpError::invalid_argument(format!("the query cannot be read: {error}")))?;
    Ok(pairs)
}

fn json_response(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))], body.to_string()).into_response()
}

/// One line per item. A failure is the last line: `{"error": ...}`.
fn ndjson(items: impl Stream<Item = Result<Value, OpError>> + Send + 'static, busy: Busy) -> Response {
    let lines = items.map(move |item| {
        let _while_the_stream_lasts = &busy;
        let mut line = item.unwrap_or_else(|error| json!({ "error": error })).to_string();
        line.push('\n');
        Ok::<_, std::convert::Infallible>(Bytes::from(line))
    });
    let kind = HeaderValue::from_static("application/x-ndjson");
    (StatusCode::OK, [(header::CONTENT_TYPE, kind)], Body::from_stream(lines)).into_response()
}

fn readiness(ready: Readiness) -> Response {
    match ready {
        Readiness::Ready => json_response(StatusCode::OK, &json!({ "ready": true })),
        Readiness::NotReady { reason } => {
            json_response(StatusCode::SERVICE_UNAVAILABLE, &json!({ "ready": false, "reason": reason }))
        }
    }
}

/// Metrics contain names of topics and nodes, so they require the permission to read these.
async fn exposition<C: Send + Sync + 'static>(
    frontend: Arc<RestFrontend<C>>,
    request: Request,
    scrape: Scrape,
) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    frontend.pipeline.authorize(&credentials(&parts)?, "GET /metrics", Permission::Read).await?;
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    Ok(([(header::CONTENT_TYPE, kind)], scrape(&*frontend.probes).await).into_response())
}

async fn no_such_route(request: Request) -> Response {
    let path: String = request.uri().path().chars().take(200).collect();
    let error = OpError::not_found(format!("there is nothing at {path}"));
    Problem::from(error.hint("`GET /openapi.json` lists all paths and methods")).into_response()
}

async fn no_such_method(request: Request) -> Response {
    let path: String = request.uri().path().chars().take(200).collect();
    let message = format!("{path} does not support {}", request.method());
    NO_SUCH_METHOD.problem(message, "`GET /openapi.json` lists all paths and methods").into_response()
}

/// Connections in reserve are for probes: other calls must not take these as well.
fn check_reserve(request: &Request) -> Result<(), Problem> {
    if request.extensions().get::<ProbesOnly>().is_none() || PROBES.contains(&request.uri().path()) {
        return Ok(());
    }
    Err(NO_CONNECTION_LEFT.problem("too many connections", "ask another node, or try again later"))
}

/// A web page can make its own host name resolve to this machine (DNS rebinding); its requests then carry that name.
fn check_host(request: &Request, own: &[String]) -> Result<(), OpError> {
    let Some(host) = request.headers().get(header::HOST) else { return Ok(()) };
    let host = host.to_str().unwrap_or("?");
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.chars().all(|c| c.is_ascii_digit()) => name,
        _ => host,
    };
    let bare = name.trim_start_matches('[').trim_end_matches(']');
    let known = bare.parse::<IpAddr>().is_ok()
        || bare.eq_ignore_ascii_case("localhost")
        || own.iter().any(|own| own.eq_ignore_ascii_case(bare));
    // Other hosts have to log in, and a browser has no login under the page's name. They may use any name that leads here.
    let Connection { tls, peer, .. } = Connection::of(request.extensions());
    if known || tls.as_ref().is_some_and(|tls| !peer.ip().to_canonical().is_loopback() || tls.covers(bare)) {
        return Ok(());
    }
    let shown: String = bare.chars().take(100).collect();
    Err(OpError::new(ErrorCode::PermissionDenied, format!("the host name {shown:?} is not one of this API's"))
        .hint("use its IP address, or start the node with `--api-advertise` and this name"))
}
