//! `GET /v1/calls`: many calls over one WebSocket.
//!
//! A browser opens six HTTP/1.1 connections to a host, for all its tabs together, and each stream occupies one. WebSockets
//! do not count. Every call passes the pipeline with the credentials of the handshake, so they are checked each time.

mod session;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rpc::{OpError, Pipeline};
use tokio::sync::Semaphore;

use self::session::Caller;
use super::caller::credentials;
use super::listener::Connection;
use super::problem::Problem;
use super::waits::Waits;
use crate::limits::API_WEBSOCKET_CALLS_MAX;

/// What a connection's task continues with after an upgrade. That way a WebSocket counts as a connection, and ends like one.
#[derive(Clone, Default)]
pub(super) struct AfterUpgrade(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl AfterUpgrade {
    pub async fn run(&self) {
        let session = self.0.lock().take();
        if let Some(session) = session {
            session.await;
        }
    }
}

pub(super) fn route<C: Send + Sync + 'static>(pipeline: Arc<Pipeline<C>>, waits: Waits) -> MethodRouter {
    let places = Arc::new(Semaphore::new(API_WEBSOCKET_CALLS_MAX));
    get(move |request| upgrade(pipeline, waits, places, request))
}

/// Pages of other origins have been refused by now, as on every path.
async fn upgrade<C: Send + Sync + 'static>(
    pipeline: Arc<Pipeline<C>>,
    waits: Waits,
    places: Arc<Semaphore>,
    mut request: Request,
) -> Result<Response, Problem> {
    let upgraded = hyper::upgrade::on(&mut request);
    let (parts, _) = request.into_parts();
    let credentials = credentials(&parts)?;
    pipeline.authorize(&credentials, "GET /v1/calls", None).await?;
    let accept = accept_key(&parts.headers).ok_or_else(|| {
        OpError::invalid_argument("this path is for WebSockets (version 13)")
            .hint("a proxy must pass the headers `Upgrade` and `Connection` on")
    })?;
    let connection = Connection::of(&parts.extensions);
    let (caller, activity) = (Caller { pipeline, credentials, waits, places }, connection.activity.clone());
    *connection.after_upgrade.0.lock() = Some(Box::pin(async move {
        if let Ok(stream) = upgraded.await {
            session::serve(TokioIo::new(stream), caller, activity).await;
        }
    }));
    let headers =
        [(header::CONNECTION, "upgrade"), (header::UPGRADE, "websocket"), (header::SEC_WEBSOCKET_ACCEPT, &accept)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// RFC 6455, section 4.2.
fn accept_key(headers: &HeaderMap) -> Option<String> {
    headers.get(header::UPGRADE).filter(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))?;
    headers.get(header::SEC_WEBSOCKET_VERSION).filter(|version| *version == "13")?;
    let key = [headers.get(header::SEC_WEBSOCKET_KEY)?.as_bytes(), b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"].concat();
    Some(data_encoding::BASE64.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &key).as_ref()))
}
