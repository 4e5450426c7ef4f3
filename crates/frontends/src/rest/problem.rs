//! Failures as problem documents (RFC 9457).

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base::ErrorCode;
use rpc::OpError;
use serde_json::json;

use crate::limits::API_HEAD_BYTES_MAX;

/// The HTTP status of a code.
#[must_use]
pub fn status_of(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::InvalidArgument | ErrorCode::OffsetOutOfRange | ErrorCode::UnsupportedVersion => 400,
        ErrorCode::Unauthenticated => 401,
        ErrorCode::PermissionDenied => 403,
        ErrorCode::NotFound => 404,
        ErrorCode::AlreadyExists
        | ErrorCode::FailedPrecondition
        | ErrorCode::UnknownSession
        | ErrorCode::StaleEpoch
        | ErrorCode::OutOfOrder => 409,
        ErrorCode::TooLarge => 413,
        ErrorCode::Compacted => 410,
        ErrorCode::Busy => 429,
        ErrorCode::Internal | ErrorCode::Corrupt => 500,
        ErrorCode::NotLeader
        | ErrorCode::NoLeader
        | ErrorCode::LeaderChanged
        | ErrorCode::Unreachable
        | ErrorCode::ShuttingDown
        | ErrorCode::Expelled => 503,
        ErrorCode::DeadlineExceeded => 504,
        ErrorCode::DiskFull => 507,
    }
}

/// A failure as a response. Its status is that of its code, or of the [`Refusal`] that it came from.
pub(crate) struct Problem {
    pub error: OpError,
    status: StatusCode,
}

impl From<OpError> for Problem {
    fn from(error: OpError) -> Self {
        let status = StatusCode::from_u16(status_of(error.code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Problem { error, status }
    }
}

/// What the listener refuses itself, with a status that says more than the code's own. The OpenAPI document lists these too.
pub(crate) struct Refusal {
    pub status: StatusCode,
    pub code: ErrorCode,
    /// When, as a sentence for the OpenAPI document.
    pub when: &'static str,
    /// Only operations whose input travels in a body can be refused so.
    pub of_bodies: bool,
}

impl Refusal {
    pub fn problem(&self, message: impl Into<String>, hint: &str) -> Problem {
        Problem { error: OpError::new(self.code, message).hint(hint), status: self.status }
    }
}

pub(crate) const BODY_TOO_SLOW: Refusal = Refusal {
    status: StatusCode::REQUEST_TIMEOUT,
    code: ErrorCode::DeadlineExceeded,
    when: "the body did not arrive in time",
    of_bodies: false,
};
pub(crate) const BODY_TOO_LARGE: Refusal = Refusal {
    status: StatusCode::PAYLOAD_TOO_LARGE,
    code: ErrorCode::TooLarge,
    when: "the body is too large",
    of_bodies: false,
};
pub(crate) const NOT_JSON: Refusal = Refusal {
    status: StatusCode::UNSUPPORTED_MEDIA_TYPE,
    code: ErrorCode::InvalidArgument,
    when: "the body is not `application/json`",
    of_bodies: true,
};
pub(crate) const NO_CONNECTION_LEFT: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    code: ErrorCode::Busy,
    when: "too many connections",
    of_bodies: false,
};
/// Of a path, not of an operation.
pub(crate) const NO_SUCH_METHOD: Refusal = Refusal {
    status: StatusCode::METHOD_NOT_ALLOWED,
    code: ErrorCode::InvalidArgument,
    when: "the path does not take this method",
    of_bodies: false,
};

/// What HTTP itself refuses, without a body: a head that is too large.
pub(crate) const HEAD_TOO_LARGE: [StatusCode; 2] =
    [StatusCode::URI_TOO_LONG, StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE];

/// Statuses that do not follow from an operation's error codes: status, code if there is a body, and when.
pub fn refusals() -> impl Iterator<Item = (u16, Option<ErrorCode>, String)> {
    let refusals = [&NO_SUCH_METHOD].into_iter().chain(OF_OPERATIONS);
    let refusals = refusals.map(|refusal| (refusal.status.as_u16(), Some(refusal.code), refusal.when.to_owned()));
    refusals.chain(HEAD_TOO_LARGE.map(|status| (status.as_u16(), None, head_too_large())))
}

pub(crate) fn head_too_large() -> String {
    format!(
        "the request head, which includes path and query, is larger than {}",
        rpc::human::limit(API_HEAD_BYTES_MAX as u64)
    )
}

/// What an operation's call can meet before it is one.
pub(crate) const OF_OPERATIONS: [&Refusal; 4] = [&BODY_TOO_SLOW, &BODY_TOO_LARGE, &NOT_JSON, &NO_CONNECTION_LEFT];

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Problem { error, status } = self;
        let code = error.code.as_str();
        let mut body = json!({
            "type": format!("urn:muster:error:{code}"),
            "title": code.replace('_', " "),
            "status": status.as_u16(),
            "detail": error.message,
            "code": code,
        });
        if let Some(hint) = error.hint {
            body["hint"] = hint.into();
        }
        if let Some(field) = error.field {
            body["field"] = field.into();
        }
        let retry = (error.code == ErrorCode::Busy).then_some([(header::RETRY_AFTER, "1")]);
        (status, [(header::CONTENT_TYPE, "application/problem+json")], retry, body.to_string()).into_response()
    }
}
