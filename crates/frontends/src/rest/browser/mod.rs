//! Logging in with a browser: by password or through the issuer, to the same session cookie.
//!
//! The routes call the operations that `muster login` calls, so checks, limits and audit entries are the same. The cookie
//! holds the login's token, which is valid on every node.

pub(super) mod console;
pub(super) mod cookie;
mod page;

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::limits::BROWSER_LOGIN_LIFETIME;
use auth::sso::BROWSER_CALLBACK_PATH;
use axum::Router;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, header};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use base::ErrorCode;
use data_encoding::BASE64;
use rpc::{Credentials, Invocation, OpError, Output, Pipeline};
use runtime::idle::Busy;
use serde_json::{Value, json};

use self::cookie::{PENDING, SESSION, is_https};
use self::page::Next;
use super::body::Bodies;
use super::caller::credentials;
use super::listener::Connection;
use super::origin;
use super::problem::Problem;

pub(super) fn routes<C: Send + Sync + 'static>(pipeline: Arc<Pipeline<C>>) -> Router {
    Router::new()
        .route("/login", get(Visit::<C>::login).post(Visit::<C>::password))
        .route("/login/sso", get(Visit::<C>::start))
        .route(BROWSER_CALLBACK_PATH, get(Visit::<C>::callback))
        .route("/login/style.css", get(page::style))
        .route("/logout", post(Visit::<C>::logout))
        .with_state(pipeline)
}

/// One request of a browser.
struct Visit<C> {
    pipeline: Arc<Pipeline<C>>,
    credentials: Credentials,
    headers: HeaderMap,
    https: bool,
    /// Of the form, or else of the query.
    fields: BTreeMap<String, String>,
    _busy: Busy,
}

impl<C: Send + Sync + 'static> FromRequest<Arc<Pipeline<C>>> for Visit<C> {
    type Rejection = Problem;

    async fn from_request(request: Request, pipeline: &Arc<Pipeline<C>>) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let mut credentials = Credentials { token: None, ..credentials(&parts)? };
        let fields = if parts.method.is_safe() {
            parts.uri.query().unwrap_or_default().to_owned().into()
        } else {
            credentials.foreign_origin |= origin::check(&parts.headers).is_err();
            let too_large = OpError::new(ErrorCode::TooLarge, "the form is too large for a login");
            Bodies::new().read(body, crate::limits::API_BODY_BYTES_MAX, std::future::ready(Err(too_large))).await?.0
        };
        let fields = url::form_urlencoded::parse(&fields).into_owned().collect();
        let https = is_https(credentials.tls, &parts.headers);
        let _busy = Connection::of(&parts.extensions).activity.busy();
        Ok(Visit { pipeline: pipeline.clone(), credentials, headers: parts.headers, https, fields, _busy })
    }
}

impl<C: Send + Sync + 'static> Visit<C> {
    async fn login(self) -> Response {
        if self.credentials.cookie.is_some() && self.call("access.whoami", json!({})).await.is_ok() {
            return Redirect::to(self.next().as_str()).into_response();
        }
        self.form(None).await
    }

    async fn password(mut self) -> Response {
        let login = ["user", "password"].map(|name| self.field(name).unwrap_or_default()).join(":");
        self.credentials.token = Some(format!("Basic {}", BASE64.encode(login.as_bytes())));
        match self.call("access.login", json!({ "lifetime_ms": BROWSER_LOGIN_LIFETIME.0 })).await {
            Ok(login) => with_cookies([self.session(&login)], Redirect::to(self.next().as_str())),
            Err(error) => self.form(Some(error)).await,
        }
    }

    async fn start(self) -> Response {
        match self.call("sso.start", json!({ "redirect_uri": self.redirect_uri() })).await {
            Ok(started) => {
                let [secret, url] = ["secret", "url"].map(|field| started[field].as_str().unwrap_or_default());
                let pending = PENDING.set(&format!("{secret}:{}", self.next().as_str()), self.https);
                with_cookies([pending], Redirect::to(url))
            }
            Err(error) => self.form(Some(error)).await,
        }
    }

    async fn callback(self) -> Response {
        match self.finish().await {
            Ok((login, next)) => {
                with_cookies([self.session(&login), PENDING.clear(self.https)], page::continue_to(&next))
            }
            Err(error) => self.form(Some(error)).await,
        }
    }

    async fn finish(&self) -> Result<(Value, Next), OpError> {
        let failed = |message: String| Err(OpError::new(ErrorCode::Unauthenticated, message));
        let pending = PENDING.read(&self.headers, self.https).unwrap_or_default();
        let Some((secret, next)) = pending.split_once(':') else {
            return failed("this login took too long, or was not started in this browser: start again".into());
        };
        if let Some(error) = self.field("error") {
            let remedy = auth::sso::remedy(error);
            return failed(format!("the issuer refused the login: {}; {remedy}", rpc::human::shorten(error, 40)));
        }
        let (code, state) = (self.field("code"), self.field("state"));
        let input = json!({ "secret": secret, "code": code, "state": state, "redirect_uri": self.redirect_uri() });
        Ok((self.call("sso.finish", input).await?, Next::new(Some(next))))
    }

    async fn logout(self) -> Response {
        let over = |error: &OpError| error.code == ErrorCode::Unauthenticated && !self.credentials.foreign_origin;
        match self.call("access.logout", json!({})).await {
            Err(error) if !over(&error) => self.form(Some(error)).await,
            _ => with_cookies([SESSION.clear(self.https)], Redirect::to("/login")),
        }
    }

    async fn form(&self, error: Option<OpError>) -> Response {
        match self.call("sso.offer", json!({})).await {
            Ok(offer) => page::login(&offer, &self.next(), error.as_ref()),
            Err(error) => page::login(&Value::Null, &self.next(), Some(&error)),
        }
    }

    async fn call(&self, operation: &str, input: Value) -> Result<Value, OpError> {
        let (operation, credentials) = (operation.to_owned(), self.credentials.clone());
        let invocation = Invocation { frontend: "browser", operation, credentials, input, ..Invocation::default() };
        match self.pipeline.invoke(invocation).await? {
            Output::Value(value) => Ok(value),
            Output::Stream(_) => Err(OpError::new(ErrorCode::Internal, "a step of a login returned a stream")),
        }
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    fn next(&self) -> Next {
        Next::new(self.field("next"))
    }

    fn session(&self, login: &Value) -> String {
        SESSION.set(login["token"].as_str().unwrap_or_default(), self.https)
    }

    /// On the host that has the browser's cookies. The issuer accepts only URIs that are registered with it.
    fn redirect_uri(&self) -> String {
        let host = self.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        format!("{}://{host}{BROWSER_CALLBACK_PATH}", if self.https { "https" } else { "http" })
    }
}

fn with_cookies<const N: usize>(cookies: [String; N], response: impl IntoResponse) -> Response {
    let cookies = AppendHeaders(cookies.map(|cookie| (header::SET_COOKIE, cookie)));
    (cookies, [(header::CACHE_CONTROL, "no-store")], response).into_response()
}
