//! What a request and its connection say about the caller. The authenticator decides what that is worth.

use axum::http::request::Parts;
use axum::http::{HeaderName, header};
use rpc::{Credentials, OpError};

use super::browser::cookie::{SESSION, is_https};
use super::handler::text_header;
use super::listener::Connection;
use super::origin;

pub(super) fn credentials(parts: &Parts) -> Result<Credentials, OpError> {
    let (connection, headers) = (Connection::of(&parts.extensions), &parts.headers);
    Ok(Credentials {
        peer: connection.socket.is_none().then(|| connection.peer.ip()),
        socket: connection.socket,
        guest: connection.guest,
        tls: connection.tls.is_some(),
        certificate: connection.certificate.clone(),
        forwarded: headers.keys().any(is_added_by_proxies),
        foreign_origin: origin::is_foreign(headers),
        token: text_header(headers, header::AUTHORIZATION.as_str())?,
        cookie: SESSION.read(headers, is_https(connection.tls.is_some(), headers)),
        user_agent: text_header(headers, header::USER_AGENT.as_str()).unwrap_or_default(),
        ..Credentials::default()
    })
}

fn is_added_by_proxies(name: &HeaderName) -> bool {
    let known = ["via", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip"];
    name.as_str().contains("forwarded") || known.contains(&name.as_str())
}
