//! The bodies of operations' requests, within bounds on time and memory.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderMap, header};
use futures::{Stream, StreamExt};
use rpc::{OpError, Spec};
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::origin;
use super::problem::{BODY_TOO_LARGE, BODY_TOO_SLOW, NOT_JSON, Problem};
use crate::limits::{
    API_ANONYMOUS_BODY_BYTES_MAX, API_BODIES_BYTES_MAX, API_BODY_BYTES_MAX, API_BODY_TIMEOUT, API_JSON_VALUES_MAX,
    API_RECORDS_BODY_BYTES_MAX,
};

/// How long the rest of a refused body is read and dropped. Most clients only look for an answer once they have sent it all.
const DISCARD_FOR: Duration = Duration::from_secs(2);
const SEND_LESS: &str = "send less in one request";

/// The memory for the bodies that are arriving at one listener: one permit for each byte.
#[derive(Clone)]
pub(super) struct Bodies(Arc<Semaphore>);

impl Bodies {
    pub fn new() -> Bodies {
        Bodies(Arc::new(Semaphore::new(API_BODIES_BYTES_MAX)))
    }

    /// Reads a whole body. A large one gets memory only if `logged_in` succeeds, so strangers cannot use it up.
    /// A body above the usual limit stays counted for as long as the caller keeps the permit.
    pub async fn read(
        &self,
        body: Body,
        limit: usize,
        logged_in: impl Future<Output = Result<(), OpError>>,
    ) -> Result<(Vec<u8>, Option<SemaphorePermit<'_>>), Problem> {
        let declared = body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let mut chunks = body.into_data_stream();
        let whole = async {
            if let Some(length) = declared.filter(|length| *length > limit) {
                return Err(too_large(&rpc::human::bytes(length), limit));
            }
            let mut bytes = Vec::new();
            if ends_within(API_ANONYMOUS_BODY_BYTES_MAX, &mut chunks, &mut bytes).await? {
                return Ok((bytes, None));
            }
            logged_in.await?;
            let length = declared.unwrap_or(limit);
            let memory = self.0.acquire_many(length as u32).await;
            bytes.reserve_exact(length.saturating_sub(bytes.len()));
            if !ends_within(length, &mut chunks, &mut bytes).await? {
                return Err(too_large("more", limit));
            }
            let kept = memory.ok().filter(|_| bytes.len() > API_BODY_BYTES_MAX);
            Ok((bytes, kept))
        };
        let Ok(whole) = tokio::time::timeout(Duration::from_millis(API_BODY_TIMEOUT.0), whole).await else {
            let message = format!("the request body did not arrive within {API_BODY_TIMEOUT}");
            return Err(BODY_TOO_SLOW.problem(message, "send the request again"));
        };
        if whole.is_err() {
            let _ = tokio::time::timeout(DISCARD_FOR, async { while let Some(Ok(_)) = chunks.next().await {} }).await;
        }
        whole
    }
}

pub(super) fn bytes_max(spec: &Spec) -> usize {
    if spec.carries_records { API_RECORDS_BODY_BYTES_MAX } else { API_BODY_BYTES_MAX }
}

/// Appends to `bytes` until the body ends or they exceed `limit`.
async fn ends_within(
    limit: usize,
    chunks: &mut (impl Stream<Item = Result<Bytes, axum::Error>> + Unpin),
    bytes: &mut Vec<u8>,
) -> Result<bool, OpError> {
    while bytes.len() <= limit {
        let Some(chunk) = chunks.next().await else { return Ok(true) };
        let early = |error| OpError::invalid_argument(format!("the request body ended early: {error}"));
        bytes.extend_from_slice(&chunk.map_err(early)?);
    }
    Ok(false)
}

fn too_large(size: &str, limit: usize) -> Problem {
    let message = format!("the request body has {size}, the limit is {}", rpc::human::bytes(limit));
    BODY_TOO_LARGE.problem(message, SEND_LESS)
}

/// The JSON value in the body; `None` if it is empty.
pub(super) fn parse(spec: &Spec, headers: &HeaderMap, bytes: &[u8]) -> Result<Option<Value>, Problem> {
    if !spec.route.method.has_body() {
        if bytes.is_empty() {
            return Ok(None);
        }
        let message = format!("{} takes no request body: pass its input in the path and the query", spec.name);
        return Err(OpError::invalid_argument(message).into());
    }
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let is_json = kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json");
    match (bytes.is_empty(), is_json) {
        (true, true) => Ok(None),
        // Browsers ask before they send JSON to another site, but not before they send nothing.
        (true, false) => origin::check(headers).map(|()| None).map_err(Problem::from),
        (false, false) => {
            let message = match kind {
                "" => "the request has a body but no content type".to_owned(),
                kind => format!("the body must be application/json, the content type is {kind:?}"),
            };
            Err(NOT_JSON.problem(message, "send JSON with the header `content-type: application/json`"))
        }
        (false, true) if bytes.len() > API_JSON_VALUES_MAX && count_values(bytes) > API_JSON_VALUES_MAX => {
            Err(BODY_TOO_LARGE
                .problem(format!("the request body has more than {API_JSON_VALUES_MAX} values"), SEND_LESS))
        }
        // A file that `curl --data-binary` sends may begin with a byte order mark.
        (false, true) => serde_json::from_slice(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes))
            .map(Some)
            .map_err(|error| OpError::invalid_argument(format!("the body is not valid JSON: {error}")).into()),
    }
}

/// About how many values a JSON text has. Parsed, each can take a hundred times the memory of its text.
fn count_values(text: &[u8]) -> usize {
    let (mut count, mut in_string, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => _ = bytes.next(),
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}
