//! A request, without the HTTP server that received it.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::{Code, Error};

/// The content types of bodies, the preferred one first.
pub const MEDIA_TYPES: &[&str] = &[
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
    "application/octet-stream",
];

#[derive(Clone, Debug)]
pub struct Request {
    /// In upper case.
    pub method: String,
    /// Percent-encoded.
    pub path: String,
    /// Decoded.
    pub query: Vec<(String, String)>,
    pub body: Bytes,
    /// The client tolerates fields that older registries do not send: it says `Confluent-Accept-Unknown-Properties`.
    pub extended: bool,
    pub caller: auth::Principal,
}

impl Request {
    /// Whether it asks for a change. Look-ups and compatibility tests are POSTs too.
    #[must_use]
    pub fn changes(&self) -> bool {
        match self.method.as_str() {
            "POST" => self.segments().is_ok_and(|path| path.len() == 3),
            method => !matches!(method, "GET" | "HEAD"),
        }
    }

    pub(crate) fn segments(&self) -> Result<Vec<String>, Error> {
        let segments = self.path.trim_matches('/').split('/').map(percent_decoded);
        segments.collect::<Option<_>>().ok_or_else(|| Code::BadRequest.because("The path is not percent-encoded UTF-8"))
    }

    pub(crate) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).next()
    }

    /// Python writes `True`.
    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The rows that `offset` and `limit` select. A negative limit is none.
    pub(crate) fn page<I: IntoIterator>(&self, rows: I) -> Result<impl Iterator<Item = I::Item>, Error> {
        let number = |name| match self.parameter(name).map(str::parse::<i64>).transpose() {
            Ok(number) => Ok(number.and_then(|number| usize::try_from(number).ok())),
            Err(_) => Err(Code::BadRequest.because(format!("The parameter {name} must be an integer"))),
        };
        Ok(rows.into_iter().skip(number("offset")?.unwrap_or(0)).take(number("limit")?.unwrap_or(usize::MAX)))
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        serde_json::from_slice(body).map_err(|error| Code::BadRequest.because(format!("Invalid request body: {error}")))
    }
}

pub(crate) fn percent_decoded(text: &str) -> Option<String> {
    percent_encoding::percent_decode_str(text).decode_utf8().ok().map(Into::into)
}
