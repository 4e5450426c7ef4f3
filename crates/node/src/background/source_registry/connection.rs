//! Reads from another schema registry, as fast as it allows.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metadata::limits::SCHEMA_REGISTRY_BYTES_MAX;
use parking_lot::Mutex;
use reqwest::StatusCode;
use serde::de::DeserializeOwned;
use stream::mirror::source::{SourceError, SourceResult};
use tls::outgoing::{Cause, Client, Encryption, root_cause};
use tokio::time::Instant;

const SILENCE_MAX: Duration = Duration::from_secs(10);
const ANSWER_WITHIN: Duration = Duration::from_secs(120);
/// The longest pause that the registry can ask for.
const PAUSE_MAX: Duration = Duration::from_secs(120);
/// How long a request is repeated once the registry has answered another. Until then, a failure is reported quickly.
const PATIENCE: Duration = Duration::from_secs(15);
const PATIENCE_AT_FIRST: Duration = Duration::from_secs(2);
/// Subjects can share a schema, JSON's escapes make it longer, and the list is read twice.
const READ_BYTES_MAX: u64 = 8 * SCHEMA_REGISTRY_BYTES_MAX;
/// The interval between requests after the first refusal leaves a third of Confluent Cloud's 75 reads a second to its other clients.
const INTERVAL_MIN: Duration = Duration::from_millis(20);
const INTERVAL_MAX: Duration = Duration::from_millis(640);
/// Refusals within this time are about requests that were sent at the earlier pace.
const SLOW_DOWN_EVERY: Duration = Duration::from_secs(2);
const SPEED_UP_EVERY: Duration = Duration::from_secs(30);

/// Spaces requests, from the first time that the registry answers 429.
#[derive(Default)]
pub(super) struct Pace {
    interval: Duration,
    changed: Option<Instant>,
    next: Option<Instant>,
    /// The end of a pause that was too long to wait for.
    closed_until: Option<Instant>,
}

impl Pace {
    /// The time at which the caller may send its request.
    fn reserve(&mut self, now: Instant) -> Instant {
        if self.changed.is_some_and(|at| now >= at + SPEED_UP_EVERY) {
            self.interval = (self.interval / 2).max(INTERVAL_MIN);
            self.changed = Some(now);
        }
        let turn = self.next.map_or(now, |next| next.max(now));
        self.next = Some(turn + self.interval);
        turn
    }

    fn slow_down(&mut self, now: Instant) {
        if self.changed.is_none_or(|at| now >= at + SLOW_DOWN_EVERY) {
            self.interval = (2 * self.interval).clamp(INTERVAL_MIN, INTERVAL_MAX);
            self.changed = Some(now);
        }
    }
}

pub(super) enum Answer<T> {
    Found(T),
    /// The registry itself says that it has no such thing.
    Absent,
    /// Any other 404. It may come from a gateway that has lost the registry for a moment.
    NoRoute,
    TooLong,
}

pub(in crate::background) struct Connection {
    client: Client,
    url: String,
    /// It is `USER:PASSWORD`, or a bearer token.
    login: Option<String>,
    pace: Arc<Mutex<Pace>>,
    read_bytes: AtomicU64,
}

impl Connection {
    pub fn new(url: &str, login: Option<String>, encryption: Encryption, pace: super::SharedPace) -> Connection {
        let client =
            Client::with_encryption(encryption, |builder| builder.read_timeout(SILENCE_MAX).timeout(ANSWER_WITHIN));
        Connection { client, url: url.trim_end_matches('/').to_owned(), login, pace: pace.0, read_bytes: 0.into() }
    }

    pub(super) fn failure(&self, reason: impl std::fmt::Display) -> SourceError {
        SourceError(format!("the source's registry at {} {reason}", self.url))
    }

    /// Returns `None` if the registry has no such object.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> SourceResult<Option<T>> {
        match self.ask(path).await? {
            Answer::Found(value) => Ok(Some(value)),
            Answer::Absent => Ok(None),
            Answer::NoRoute => Err(self.failure("answers 404 Not Found, but not as a registry does")),
            Answer::TooLong => Err(self.failure("refuses a request as invalid or too large")),
        }
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, path: &str) -> SourceResult<Answer<T>> {
        if self.pace.lock().closed_until.is_some_and(|end| Instant::now() < end) {
            return Err(self.failure("has asked for a pause"));
        }
        let mut request = self.client.get(format!("{}{path}", self.url));
        if let Some(login) = &self.login {
            request = match login.split_once(':') {
                Some((user, password)) => request.basic_auth(user, Some(password)),
                None => request.bearer_auth(login),
            };
        }
        let turn = self.pace.lock().reserve(Instant::now());
        tokio::time::sleep_until(turn).await;
        let patience = if self.read_bytes.load(Ordering::Relaxed) > 0 { PATIENCE } else { PATIENCE_AT_FIRST };
        let on_trouble = |status| {
            if status == StatusCode::TOO_MANY_REQUESTS {
                self.pace.lock().slow_down(Instant::now());
            }
        };
        let mut response = self.client.send_patiently(request, patience, on_trouble).await.map_err(|why| match why
            .cause
        {
            Cause::ClassicCertificate => {
                self.failure(format!("cannot be reached: {}; accept that with `--classic-certificates`", why.problem()))
            }
            _ => self.failure(format!("cannot be reached: {why}")),
        })?;
        if let Some(pause) = rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok())
            && pause > PATIENCE_AT_FIRST
            && rpc::retry::is_transient(response.status().as_u16())
        {
            self.pace.lock().closed_until = Some(Instant::now() + pause.min(PAUSE_MAX));
        }
        let mut body = Vec::new();
        let broke_off = |error: reqwest::Error| self.failure(format!("broke off: {}", root_cause(&error)));
        while let Some(chunk) = response.chunk().await.map_err(broke_off)? {
            if self.read_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed) > READ_BYTES_MAX {
                return Err(self.failure("has more schemas than muster can keep"));
            }
            body.extend(chunk);
        }
        match response.status() {
            StatusCode::OK => serde_json::from_slice(&body)
                .map(Answer::Found)
                .map_err(|_| self.failure("does not answer like one; check `--registry`")),
            StatusCode::NOT_FOUND => {
                let error = serde_json::from_slice::<serde_json::Value>(&body).unwrap_or_default();
                Ok(if error["error_code"].is_number() { Answer::Absent } else { Answer::NoRoute })
            }
            StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY => Ok(Answer::TooLong),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(self.failure("refuses the login; check `--registry-secret`"))
            }
            status => Err(self.failure(format!("answers {status}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_follows_the_refusals() {
        let (mut pace, began) = (Pace::default(), Instant::now());
        let mut intervals_ms = Vec::new();
        for (second, refusals) in [(0, 0), (1, 8), (2, 1), (3, 1), (33, 0), (99, 0)] {
            let now = began + Duration::from_secs(second);
            (0..refusals).for_each(|_| pace.slow_down(now));
            let first = pace.reserve(now);
            intervals_ms.push((pace.reserve(now) - first).as_millis());
        }
        assert_eq!(intervals_ms, [0, 20, 20, 40, 20, 20]);
    }
}
